/* Handles CreatePartitions, which adds partitions to existing topics. */
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/frontend/kafka/admin/handlers.h"
#include <inttypes.h>
#include <stdio.h>

enum { MESSAGE_SIZE = 160 };

static const char *format_too_few_partitions(struct request *r, const struct topic_meta *topic,
                                             int32_t wanted)
{
    char text[MESSAGE_SIZE];
    int size = snprintf(text, sizeof(text),
                        "the topic has %" PRIu32 " partitions; the new count must be higher, but is %" PRId32,
                        topic->partition_count, wanted);
    return arena_strndup(&r->arena, text, (size_t)size);
}

static void check(struct admin_item *item, const struct kafka_create_partitions_request_topic *requested)
{
    struct request *r = item->call->request;
    const struct topic_meta *topic = admin_item_find_topic(item, ACL_ALTER);
    if (topic == NULL)
        return;
    if (requested->count <= 0 || (uint32_t)requested->count <= topic->partition_count)
        admin_reject(item, KAFKA_ERR_INVALID_PARTITIONS,
                     format_too_few_partitions(r, topic, requested->count));
}

static void begin(struct admin_item *item, size_t index)
{
    struct request *r = item->call->request;
    const struct kafka_create_partitions_request *m = r->message;
    const struct kafka_create_partitions_request_topic *requested = &m->topics.items[index];
    size_t count = requested->assignments.count > 0 ? (size_t)requested->assignments.count : 0;
    struct replica_list *lists = arena_alloc(&r->arena, count * sizeof(*lists));
    if (lists == NULL) {
        admin_reject(item, KAFKA_ERR_INVALID_REQUEST, "too many replica assignments in one request");
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const struct kafka_create_partitions_request_assignment *a = &requested->assignments.items[i];
        lists[i] = admin_replica_list(a->broker_ids.items, a->broker_ids.count);
    }
    const struct topic_spec spec = {.name = item->name,
                                    .partitions = (uint32_t)requested->count,
                                    .assignment = lists,
                                    .assignment_count = count};
    item->req.validate_only = m->validate_only;
    item->req.timeout_ms = admin_time_left_ms(item->call, m->timeout_ms);
    admin_alter_topic(&item->call->session, &item->req, &spec, admin_item_assigned);
}

static void respond(struct admin_call *call)
{
    struct request *r = call->request;
    const struct kafka_create_partitions_request *m = r->message;
    struct kafka_create_partitions_response response = kafka_create_partitions_response_default;
    response.results.items = KAFKA_NEW(&r->arena, create_partitions_response_result, call->count);
    if (response.results.items == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    for (size_t i = 0; i < call->count; i++) {
        if (call->items[i].is_repeat)
            continue;
        struct kafka_create_partitions_response_result *result =
            &response.results.items[response.results.count++];
        result->name = m->topics.items[i].name;
        result->error_code = call->items[i].error;
        result->error_message = kafka_string_of(call->items[i].message);
    }
    kafka_respond(r, &response);
}

void kafka_create_partitions(struct request *r)
{
    const struct kafka_create_partitions_request *m = r->message;
    struct admin_call *call = admin_call_create(r, (size_t)m->topics.count);
    if (call == NULL)
        return;
    for (size_t i = 0; i < call->count; i++) {
        admin_item_set_topic(&call->items[i], m->topics.items[i].name, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
        if (call->items[i].error == KAFKA_ERR_NONE)
            check(&call->items[i], &m->topics.items[i]);
    }
    admin_reject_duplicates(call);
    admin_call_run(call, begin, respond);
}
