/* Handles OffsetCommit and TxnOffsetCommit. The valid offsets are written as one batch to the coordinator's
 * log, and each invalid one gets its own error. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "node/frontend/kafka/groups/offset_results.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <string.h>

enum { OLDEST_WITH_ABORTABLE = 4, OLDEST_THAT_ADDS_PARTITION = 5 }; /* Of TxnOffsetCommit (KIP-890). */

/* About 139 years. A larger number would not fit into the size that the table allows for an entry. */
#define RETENTION_MAX_MS ((UINT64_C(1) << 42) - 1)

struct commit_call {
    struct group_commit_req req;
    struct request *request;
    struct classic_member_ref member;
    struct offset_results results;
    struct offset_commit *commits; /* Allocated in the arena. */
    uint64_t retention_ms;
};

static size_t count_partitions(const struct kafka_offset_commit_request *m)
{
    size_t count = 0;
    for (int32_t i = 0; i < m->topics.count; i++)
        count += (size_t)m->topics.items[i].partitions.count;
    return count;
}

static bool prepare(struct commit_call *call, const struct kafka_offset_commit_request *m)
{
    struct arena *arena = &call->request->arena;
    call->commits = arena_alloc(arena, count_partitions(m) * sizeof(*call->commits));
    if (call->commits == NULL || !offset_results_init(&call->results, arena, m->topics.count))
        return false;
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_offset_commit_request_topic *requested = &m->topics.items[i];
        struct kafka_offset_commit_response_partition *partitions =
            offset_results_add(&call->results, requested->name, requested->partitions.count);
        if (partitions == NULL)
            return false;
        for (int32_t k = 0; k < requested->partitions.count; k++)
            partitions[k].partition_index = requested->partitions.items[k].partition_index;
    }
    return true;
}

static int16_t commit_error(const struct commit_call *call, int status)
{
    if (status == ERR_TOO_LARGE)
        return KAFKA_ERR_INVALID_COMMIT_OFFSET_SIZE;
    /* Clients retry this error without looking for another coordinator. */
    if (status == ERR_TRANSACTION_UNVERIFIED || status == ERR_TOO_MANY_TRANSACTIONS)
        return KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
    /* A producer survives this error with an abort, whereas INVALID_TXN_STATE is fatal. */
    if (status == ERR_INVALID_TRANSACTION_STATE && call->request->version >= OLDEST_WITH_ABORTABLE)
        return KAFKA_ERR_TRANSACTION_ABORTABLE;
    return status != 0 ? kafka_group_error(&call->req.base, status) : call->member.error;
}

static void respond(struct group_req *base, int status)
{
    struct commit_call *call = container_of(base, struct commit_call, req.base);
    if (!call->req.accepted) /* An error of the group or the member takes precedence. */
        offset_results_clear(&call->results);
    offset_results_set_error(&call->results, commit_error(call, status));
    const struct offset_results *results = &call->results;
    if (kafka_request_key(call->request) == KAFKA_API_TXN_OFFSET_COMMIT)
        kafka_respond(call->request, &(struct kafka_txn_offset_commit_response){
                                         .topics = {results->topics, results->count}});
    else
        kafka_respond(call->request,
                      &(struct kafka_offset_commit_response){.topics = {results->topics, results->count}});
}

/* Returns the error for an unknown partition. kafka_unknown_topic is unsuitable, because Java's consumer
 * treats LEADER_NOT_AVAILABLE in a commit as fatal. */
static int16_t unknown_partition(const struct server *s)
{
    return view_is_complete(s->service) ? KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION
                                        : KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
}

static int16_t collect(struct commit_call *call, const struct topic_meta *topic,
                       const struct kafka_offset_commit_request_partition *requested)
{
    struct request *r = call->request;
    if (topic == NULL || requested->partition_index < 0 ||
        (uint32_t)requested->partition_index >= topic->partition_count)
        return unknown_partition(r->server);
    struct kafka_string metadata = requested->committed_metadata;
    size_t metadata_size = kafka_string_is_null(metadata) ? 0 : (size_t)metadata.size;
    if (!offsets_metadata_fits(metadata.data, metadata_size))
        return KAFKA_ERR_OFFSET_METADATA_TOO_LARGE;
    struct offset_commit *commit = &call->commits[call->req.count++];
    *commit = (struct offset_commit){.partition = (uint32_t)requested->partition_index,
                                     .offset = requested->committed_offset,
                                     .leader_epoch = requested->committed_leader_epoch,
                                     .metadata = metadata.data,
                                     .metadata_size = metadata_size,
                                     .retention_ms = call->retention_ms};
    memcpy(commit->topic_id, topic->id, TOPIC_ID_SIZE);
    return KAFKA_ERR_NONE;
}

static void collect_all(struct commit_call *call, const struct kafka_offset_commit_request *m)
{
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_offset_commit_request_topic *requested = &m->topics.items[i];
        const struct topic_meta *topic;
        int16_t denial = kafka_topic_by_name(call->request, ACL_READ, requested->name, &topic);
        for (int32_t k = 0; k < requested->partitions.count; k++)
            call->results.topics[i].partitions.items[k].error_code =
                denial != KAFKA_ERR_NONE ? denial : collect(call, topic, &requested->partitions.items[k]);
    }
}

static void start_commit(struct request *r, const struct kafka_offset_commit_request *m,
                         struct transaction_claim transaction)
{
    struct commit_call *call = kafka_group_call(r, sizeof(*call), m->group_id);
    call->request = r;
    call->retention_ms =
        m->retention_time_ms > 0 ? min_u64((uint64_t)m->retention_time_ms, RETENTION_MAX_MS) : 0;
    if (!prepare(call, m)) {
        kafka_reject_too_large(r);
        return;
    }
    collect_all(call, m);
    call->member = kafka_member_ref(r, m->member_id, m->group_instance_id, m->generation_id);
    call->req.classic_member = &call->member;
    call->req.offsets = call->commits;
    call->req.transaction = transaction;
    group_commit_offsets(request_session(r), &call->req, respond);
}

void kafka_offset_commit(struct request *r)
{
    start_commit(r, r->message, (struct transaction_claim){0});
}

/* ---- TxnOffsetCommit, whose offsets differ from OffsetCommit's only in their encoding ---- */

static void convert_topic(struct request *r, const struct kafka_txn_offset_commit_request_topic *from,
                          struct kafka_offset_commit_request_topic *to)
{
    to->name = from->name;
    to->partitions.count = from->partitions.count;
    to->partitions.items =
        KAFKA_NEW(&r->arena, offset_commit_request_partition, (size_t)from->partitions.count);
    for (int32_t i = 0; i < from->partitions.count && to->partitions.items != NULL; i++) {
        const struct kafka_txn_offset_commit_request_partition *p = &from->partitions.items[i];
        to->partitions.items[i] = (struct kafka_offset_commit_request_partition){
            p->partition_index, p->committed_offset, p->committed_leader_epoch, p->committed_metadata};
    }
}

void kafka_txn_offset_commit(struct request *r)
{
    const struct kafka_txn_offset_commit_request *m = r->message;
    const struct kafka_offset_commit_request offsets = {
        .group_id = m->group_id,
        .generation_id = m->generation_id,
        .member_id = m->member_id,
        .group_instance_id = m->group_instance_id,
        .topics = {KAFKA_NEW(&r->arena, offset_commit_request_topic, (size_t)m->topics.count),
                   m->topics.count},
    };
    const char *id = kafka_request_text(r, m->transactional_id);
    for (int32_t i = 0; i < m->topics.count && !r->arena.ran_out; i++)
        convert_topic(r, &m->topics.items[i], &offsets.topics.items[i]);
    if (r->arena.ran_out) {
        kafka_reject_too_large(r);
        return;
    }
    start_commit(r, &offsets,
                 (struct transaction_claim){.transactional_id = id != NULL ? id : "",
                                            .producer_id = m->producer_id,
                                            .producer_epoch = m->producer_epoch,
                                            .adds_partition = r->version >= OLDEST_THAT_ADDS_PARTITION});
}
