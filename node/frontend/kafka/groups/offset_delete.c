/* Handles OffsetDelete, which deletes committed offsets of topics that no member of the group subscribes to
 * (KIP-496). */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "node/frontend/kafka/groups/offset_results.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/util/memory.h"
#include <string.h>

struct delete_call {
    struct group_delete_req req;
    struct request *request;
    struct offset_results results;
    bool is_uncertain; /* True if a partition is missing from this node's possibly stale metadata. */
};

static bool prepare(struct delete_call *call, const struct kafka_offset_delete_request *m)
{
    if (!offset_results_init(&call->results, &call->request->arena, m->topics.count))
        return false;
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_offset_delete_request_topic *requested = &m->topics.items[i];
        struct kafka_offset_commit_response_partition *partitions =
            offset_results_add(&call->results, requested->name, requested->partitions.count);
        if (partitions == NULL)
            return false;
        for (int32_t k = 0; k < requested->partitions.count; k++)
            partitions[k].partition_index = requested->partitions.items[k].partition_index;
    }
    return true;
}

static void collect(struct delete_call *call)
{
    const struct server *s = call->request->server;
    for (int32_t i = 0; i < call->results.count; i++) {
        const struct kafka_offset_commit_response_topic *t = &call->results.topics[i];
        const struct topic_meta *topic;
        int16_t denial = kafka_topic_by_name(call->request, ACL_READ, t->name, &topic);
        for (int32_t k = 0; k < t->partitions.count; k++) {
            int32_t index = t->partitions.items[k].partition_index;
            if (denial != KAFKA_ERR_NONE)
                t->partitions.items[k].error_code = denial;
            else if (topic != NULL && index >= 0 && (uint32_t)index < topic->partition_count)
                partition_set_append(&call->req.partitions, topic->id, (uint32_t)index);
            else if (view_is_complete(s->service))
                t->partitions.items[k].error_code = KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
            else
                call->is_uncertain = true;
        }
    }
    partition_set_sort(&call->req.partitions);
}

static void mark_skipped(struct delete_call *call)
{
    for (int32_t i = 0; i < call->results.count; i++) {
        const struct kafka_offset_commit_response_topic *t = &call->results.topics[i];
        const struct topic_meta *topic = view_visible_topic(request_session(call->request), t->name.data,
                                                            t->name.size > 0 ? (size_t)t->name.size : 0);
        for (int32_t k = 0; topic != NULL && k < t->partitions.count; k++) {
            struct topic_partition partition = {.partition =
                                                    (uint32_t)t->partitions.items[k].partition_index};
            memcpy(partition.topic_id, topic->id, TOPIC_ID_SIZE);
            if (partition_set_has(&call->req.skipped, &partition))
                t->partitions.items[k].error_code = KAFKA_ERR_GROUP_SUBSCRIBED_TO_TOPIC;
        }
    }
}

static void respond(struct group_req *base, int status)
{
    struct delete_call *call = container_of(base, struct delete_call, req.base);
    struct kafka_offset_delete_response response = kafka_offset_delete_response_default;
    if (status != 0) {
        response.error_code = kafka_group_error(base, status);
    } else if (call->is_uncertain) {
        response.error_code = KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
    } else {
        /* Skip the metadata lookup if the connection has closed, because a stopping node may have freed its
         * metadata. */
        if (call->req.skipped.count > 0 && call->request->connection != NULL)
            mark_skipped(call);
        response.topics.items = call->results.topics;
        response.topics.count = call->results.count;
    }
    partition_set_close(&call->req.partitions);
    partition_set_close(&call->req.skipped);
    kafka_respond(call->request, &response);
}

void kafka_offset_delete(struct request *r)
{
    const struct kafka_offset_delete_request *m = r->message;
    struct delete_call *call = kafka_group_call(r, sizeof(*call), m->group_id);
    call->request = r;
    if (!prepare(call, m)) {
        kafka_reject_too_large(r);
        return;
    }
    collect(call);
    /* Delete nothing if stale metadata may be hiding a requested partition. The call still runs, to detect
     * whether the client must find another coordinator. */
    if (call->is_uncertain)
        partition_set_close(&call->req.partitions);
    call->req.skip_subscribed = true;
    group_delete_offsets(request_session(r), &call->req, respond);
}
