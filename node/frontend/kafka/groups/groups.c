/* Error translation, call tracking and encoding helpers for Kafka's consumer group requests. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/error.h"
#include "proto/kafka/consumer_protocol.h"
#include <string.h>

int16_t kafka_group_error(const struct group_req *req, int status)
{
    if (status == ERR_LEADER_NOT_AVAILABLE && group_req_found_loading_coordinator(req))
        return KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
    return kafka_coordinator_error(status);
}

int16_t kafka_share_group_error(const struct group_req *req, int status)
{
    if (status == ERR_TOO_LARGE || status == ERR_INVALID_CONFIG)
        return KAFKA_ERR_INVALID_REQUEST;
    return kafka_group_error(req, status);
}

const char *kafka_group_error_message(int status, const char *description)
{
    switch (status) {
    case ERR_NOT_LEADER:
    case ERR_NOT_REPLICA:
        return "this node is not the group's coordinator; find the coordinator again";
    case ERR_LEADER_NOT_AVAILABLE:
        return "the group has no coordinator that is ready; try again";
    case ERR_FENCED_MEMBER:
        return "another member has joined with the same group.instance.id";
    default:
        return description;
    }
}

/* ---- requests about one group ---- */

static void cancel_call(struct request *r)
{
    struct group_req *req = r->state;
    async_cancel(&req->async);
}

static void end_wait(struct request *r)
{
    group_req_end_wait(r->state);
}

void *kafka_group_call(struct request *r, size_t size, struct kafka_string group_id)
{
    struct group_req *req = request_state(r, size);
    req->data = r;
    req->group = kafka_request_text(r, group_id);
    r->cancel = cancel_call;
    r->end_wait = end_wait; /* Allow ending the wait early, because a rebalance can take minutes. */
    return req;
}

/* ---- requests about several groups ---- */

static void cancel_batch(struct request *r)
{
    struct group_batch *batch = r->state;
    for (size_t i = 0; i < batch->count; i++)
        async_cancel(&batch->calls[i]->async);
}

void *group_batch_create(struct request *r, size_t size, size_t capacity,
                         void (*respond)(struct group_batch *batch))
{
    struct group_batch *batch = request_state(r, size);
    batch->request = r;
    batch->calls = arena_alloc(&r->arena, capacity * sizeof(batch->calls[0]));
    batch->full = batch->calls == NULL;
    batch->pending = 1;
    batch->respond = respond;
    r->cancel = cancel_batch;
    return batch;
}

void *group_batch_add(struct group_batch *batch, size_t size, struct kafka_string group_id)
{
    struct group_req *req = batch->full ? NULL : arena_alloc(&batch->request->arena, size);
    batch->full = req == NULL;
    if (req == NULL)
        return NULL;
    memset(req, 0, size);
    request_hold(batch->request, size);
    req->data = batch;
    req->group = kafka_request_text(batch->request, group_id);
    batch->calls[batch->count++] = req;
    batch->pending++;
    return req;
}

void group_batch_release(struct group_batch *batch)
{
    /* A small request can name a large group thousands of times. */
    enum { DESCRIBED_MEMBERS_MAX = 128 * 1024 };
    batch->full |= batch->request->arena.ran_out || batch->described_members > DESCRIBED_MEMBERS_MAX;
    if (batch->full && !batch->is_canceled) {
        batch->is_canceled = true;
        cancel_batch(batch->request);
    }
    if (--batch->pending > 0)
        return;
    if (batch->full)
        kafka_reject_too_large(batch->request);
    else
        batch->respond(batch);
}

/* ---- decoding and encoding ---- */

struct classic_member_ref kafka_member_ref(struct request *r, struct kafka_string member_id,
                                           struct kafka_string instance_id, int32_t generation)
{
    struct classic_member_ref ref = {.member_id = kafka_request_text(r, member_id), .generation = generation};
    if (!kafka_string_is_null(instance_id) && (ref.instance_id = kafka_request_text(r, instance_id)) == NULL)
        ref.member_id = NULL;
    return ref;
}

struct kafka_string kafka_copy_text(struct request *r, const char *text)
{
    return kafka_string_of(arena_strndup(&r->arena, text, strlen(text)));
}

static size_t partitions_of_topic(const struct partition_set *set, size_t first)
{
    size_t end = first + 1;
    while (end < set->count &&
           memcmp(set->items[end].topic_id, set->items[first].topic_id, TOPIC_ID_SIZE) == 0)
        end++;
    return end - first;
}

int32_t *kafka_copy_partitions(struct request *r, const struct partition_set *set, size_t first,
                               int32_t *count)
{
    *count = (int32_t)partitions_of_topic(set, first);
    int32_t *numbers = arena_alloc(&r->arena, (size_t)*count * sizeof(*numbers));
    for (size_t i = 0; numbers != NULL && i < (size_t)*count; i++)
        numbers[i] = (int32_t)set->items[first + i].partition;
    return numbers;
}

size_t kafka_count_topics(const struct partition_set *set)
{
    size_t count = 0;
    for (size_t i = 0; i < set->count; i += partitions_of_topic(set, i))
        count++;
    return count;
}

const char *kafka_group_state(enum group_phase phase)
{
    static const char *const states[] = {[GROUP_PHASE_EMPTY] = "Empty",
                                         [GROUP_PHASE_RECONCILING] = "Reconciling",
                                         [GROUP_PHASE_PREPARING] = "PreparingRebalance",
                                         [GROUP_PHASE_COMPLETING] = "CompletingRebalance",
                                         [GROUP_PHASE_STABLE] = "Stable"};
    return states[phase];
}

const char *kafka_group_protocol_type(const struct group_summary *group)
{
    return group->kind == GROUP_KIND_NATIVE ? CONSUMER_PROTOCOL_TYPE : group->protocol_type;
}
