/* Handles OffsetForLeaderEpoch. The partitions are searched one after the other, because one read can take
 * more memory than the entire response. */
#include "node/frontend/kafka/data/handlers.h"
#include "node/frontend/kafka/data/partitions.h"
#include "node/service/data/positions.h"

struct kafka_epochs {
    struct epoch_end_call call;
    struct kafka_offset_for_leader_epoch_response response;
    int32_t topic, partition; /* Indexes of the request entry that is being searched. */
    bool has_failed;
};

static void search_next(struct request *r);

static void on_found(struct epoch_end_call *call, int status)
{
    struct request *r = call->data;
    struct kafka_epochs *epochs = r->state;
    struct kafka_offset_for_leader_epoch_response_partition *p =
        &epochs->response.topics.items[epochs->topic].partitions.items[epochs->partition++];
    p->partition = (int32_t)call->partition.id.index;
    p->error_code = kafka_partition_error(status, &call->partition.route, call->partition.expected_epoch);
    p->leader_epoch = status == 0 ? call->epoch : -1;
    p->end_offset = status == 0 ? call->end_offset : -1;
    epochs->has_failed |= status != 0;
    if (status == ERR_REMOTE_UNAVAILABLE)
        call->bucket_wait_ms = POSITION_SHORT_WAIT_MS;
    search_next(r);
}

static void search_next(struct request *r)
{
    const struct kafka_offset_for_leader_epoch_request *m = r->message;
    struct kafka_epochs *epochs = r->state;
    while (epochs->topic < m->topics.count &&
           epochs->partition >= m->topics.items[epochs->topic].partitions.count) {
        epochs->topic++;
        epochs->partition = 0;
    }
    if (epochs->topic >= m->topics.count || r->connection == NULL) {
        kafka_respond(r, &epochs->response);
        return;
    }
    const struct kafka_offset_for_leader_epoch_request_topic *topic = &m->topics.items[epochs->topic];
    const struct kafka_offset_for_leader_epoch_request_partition *requested =
        &topic->partitions.items[epochs->partition];
    struct epoch_end_call *call = &epochs->call;
    partition_call_init(&call->partition,
                        kafka_partition_id(r, ACL_DESCRIBE, topic->topic, requested->partition));
    call->partition.expected_epoch = requested->current_leader_epoch;
    /* After one failure, later partitions do not wait for a leader, so the delays cannot add up. */
    call->partition.may_wait = !epochs->has_failed;
    call->data = r;
    call->wanted_epoch = requested->leader_epoch;
    service_find_epoch_end(request_session(r), call, on_found);
}

/* Allocates the arrays of the response. Returns false if the arena is full. */
static bool allocate_response(struct request *r, struct kafka_offset_for_leader_epoch_response *response)
{
    const struct kafka_offset_for_leader_epoch_request *m = r->message;
    *response = kafka_offset_for_leader_epoch_response_default;
    response->topics.items =
        KAFKA_NEW(&r->arena, offset_for_leader_epoch_response_topic, (size_t)m->topics.count);
    if (response->topics.items == NULL)
        return false;
    response->topics.count = m->topics.count;
    for (int32_t i = 0; i < m->topics.count; i++) {
        struct kafka_offset_for_leader_epoch_response_topic *t = &response->topics.items[i];
        int32_t count = m->topics.items[i].partitions.count;
        t->topic = m->topics.items[i].topic;
        t->partitions.items = KAFKA_NEW(&r->arena, offset_for_leader_epoch_response_partition, (size_t)count);
        if (t->partitions.items == NULL)
            return false;
        t->partitions.count = count;
    }
    return true;
}

static void cancel(struct request *r)
{
    struct kafka_epochs *epochs = r->state;
    async_cancel(&epochs->call.async);
}

void kafka_offset_for_leader_epoch(struct request *r)
{
    struct kafka_epochs *epochs = request_state(r, sizeof(*epochs));
    if (!allocate_response(r, &epochs->response)) {
        kafka_reject_too_large(r);
        return;
    }
    r->cancel = cancel;
    search_next(r);
}
