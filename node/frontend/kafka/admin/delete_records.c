/* Handles DeleteRecords, which advances the log start offset of partitions that this node leads. */
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/frontend/kafka/admin/handlers.h"

/* Returns one array per topic, in the order of the request. */
static struct record_deletion **deletions_of(const struct admin_call *call)
{
    return call->context;
}

static bool decode(struct admin_call *call, const struct kafka_delete_records_request *m)
{
    struct request *r = call->request;
    call->context = arena_alloc(&r->arena, call->count * sizeof(struct record_deletion *));
    for (size_t i = 0; i < call->count && call->context != NULL; i++) {
        const struct kafka_delete_records_request_topic *requested = &m->topics.items[i];
        struct record_deletion *deletions =
            arena_alloc(&r->arena, (size_t)requested->partitions.count * sizeof(*deletions));
        if (deletions == NULL)
            return false;
        for (int32_t k = 0; k < requested->partitions.count; k++)
            deletions[k] =
                (struct record_deletion){.partition = requested->partitions.items[k].partition_index,
                                         .offset = requested->partitions.items[k].offset};
        deletions_of(call)[i] = deletions;
        admin_item_set_topic(&call->items[i], requested->name, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    }
    return call->context != NULL;
}

static void begin(struct admin_item *item, size_t index)
{
    struct admin_call *call = item->call;
    const struct kafka_delete_records_request *m = call->request->message;
    item->req.timeout_ms = admin_time_left_ms(call, m->timeout_ms);
    admin_delete_records(&call->session, &item->req, item->name, deletions_of(call)[index],
                         (size_t)m->topics.items[index].partitions.count, admin_item_done);
}

static int16_t error_from(int status)
{
    /* The topic's cleanup.policy is compact alone. */
    return status == ERR_UNSUPPORTED ? KAFKA_ERR_POLICY_VIOLATION : kafka_error_from(status);
}

static bool encode_topic(const struct admin_call *call, size_t index,
                         struct kafka_delete_records_response_topic *t)
{
    const struct kafka_delete_records_request *m = call->request->message;
    int32_t count = m->topics.items[index].partitions.count;
    t->name = m->topics.items[index].name;
    t->partitions.items = KAFKA_NEW(&call->request->arena, delete_records_response_partition, (size_t)count);
    if (t->partitions.items == NULL)
        return false;
    t->partitions.count = count;
    for (int32_t i = 0; i < count; i++) {
        const struct record_deletion *deletion = &deletions_of(call)[index][i];
        struct kafka_delete_records_response_partition *p = &t->partitions.items[i];
        p->partition_index = deletion->partition;
        p->error_code = deletion->status != 0 ? error_from(deletion->status) : call->items[index].error;
        p->low_watermark = p->error_code == KAFKA_ERR_NONE ? deletion->start_offset : -1;
    }
    return true;
}

static void respond(struct admin_call *call)
{
    struct request *r = call->request;
    struct kafka_delete_records_response response = kafka_delete_records_response_default;
    response.topics.items = KAFKA_NEW(&r->arena, delete_records_response_topic, call->count);
    response.topics.count = (int32_t)call->count;
    bool fits = response.topics.items != NULL;
    for (size_t i = 0; i < call->count && fits; i++)
        fits = encode_topic(call, i, &response.topics.items[i]);
    if (fits)
        kafka_respond(r, &response);
    else
        kafka_reject_too_large(r);
}

void kafka_delete_records(struct request *r)
{
    const struct kafka_delete_records_request *m = r->message;
    struct admin_call *call = admin_call_create(r, (size_t)m->topics.count);
    if (call == NULL)
        return;
    if (decode(call, m))
        admin_call_run(call, begin, respond);
    else
        kafka_reject_too_large(r);
}
