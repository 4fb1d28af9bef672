/* Collects the replicas' progress and proposes COMPACT commands (see leader.h). */
#include "node/partition/cleaner/leader.h"

#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "node/partition/cleaner/erasure.h"
#include "node/partition/cleaner/policy.h"
#include "node/partition/cleaner/reclaim.h"
#include "node/partition/cleaner_access.h"
#include "node/partition/transactions.h"
#include "node/storage/log/log_rewrite.h"
#include "proto/schema/peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

/* Both messages have at most one varint and one boolean per partition. */
enum { QUERY_TIMEOUT_MS = 2000, MESSAGE_BYTES_MAX = 16 + 11 * CLUSTER_PARTITIONS_MAX };

/* The request to one node. */
struct query {
    struct list node;
    struct rpc_request request;
    uint32_t node_id;
    uint64_t session; /* The node's process at the time of the request. */
    uint64_t *raft_group_ids;
    size_t count;
    size_t capacity;
    Flotilla__CleanerProgressResponse *response; /* NULL if there is none. */
};

/* ---- reporting ---- */

static int64_t cleaned_in_files(const struct partition *p)
{
    const struct log *log = raft_group_log(partition_group(p));
    int64_t cleaned = log_cleaning(log).cleaned_offset;
    return cleaned < log_end_offset(log) ? cleaned : log_end_offset(log);
}

/* Entries that are still in memory do not count as cleaned: this replica could refill another one with them.
 * `p` is NULL if this node has no running replica. */
static struct cleaner_report report_of(const struct partition *p)
{
    if (p == NULL || raft_group_failure(partition_group(p), NULL) != 0 ||
        raft_group_catching_up(partition_group(p)))
        return (struct cleaner_report){0};
    int64_t cleaned = cleaned_in_files(p), in_memory = raft_group_memory_start_offset(partition_group(p));
    int64_t rewritable = log_rewritable_offset(raft_group_log(partition_group(p)),
                                               raft_group_snapshot_index(partition_group(p)));
    return (struct cleaner_report){
        .cleaned_offset = cleaned < in_memory ? cleaned : in_memory,
        .lacks_snapshot = in_memory < cleaned || rewritable < partition_cleaner(p)->state.target_offset ||
                          reclaim_lacks_snapshot(p),
    };
}

static void on_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    const struct cleaner_leader *l = data;
    Flotilla__CleanerProgressRequest *m =
        request->header_size <= MESSAGE_BYTES_MAX
            ? flotilla__cleaner_progress_request__unpack(NULL, request->header_size, request->header)
            : NULL;
    if (m == NULL) {
        rpc_respond(call, ERR_PROTOCOL, NULL);
        return;
    }
    Flotilla__CleanerProgressResponse response = FLOTILLA__CLEANER_PROGRESS_RESPONSE__INIT;
    response.n_cleaned_offsets = response.n_lacks_snapshot = m->n_raft_group_ids;
    response.cleaned_offsets = memory_alloc((m->n_raft_group_ids + 1) * sizeof *response.cleaned_offsets);
    response.lacks_snapshot = memory_alloc((m->n_raft_group_ids + 1) * sizeof *response.lacks_snapshot);
    for (size_t i = 0; i < m->n_raft_group_ids; i++) {
        struct cleaner_report report = report_of(broker_partition(l->broker, m->raft_group_ids[i]));
        response.cleaned_offsets[i] = report.cleaned_offset;
        response.lacks_snapshot[i] = report.lacks_snapshot;
    }
    rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
    free(response.lacks_snapshot);
    free(response.cleaned_offsets);
    flotilla__cleaner_progress_request__free_unpacked(m, NULL);
}

/* ---- deciding ---- */

static bool leads_compacted(const struct partition *p)
{
    return topic_config_compacts(partition_config(p)) && !partition_config(p)->is_migrating &&
           !partition_has_remote_log(p) && raft_group_is_ready_leader(partition_group(p));
}

/* An erased record can stay on disk after the log start offset has passed it, such as beside a kept entry. */
static bool leads_with_removals(const struct partition *p)
{
    return ((partition_has_removals(p) && !partition_has_remote_log(p)) ||
            partition_removals(p)->state.erased.runs > 0) &&
           raft_group_is_ready_leader(partition_group(p));
}

static void merge_report(struct cleaner_report *least, struct cleaner_report report)
{
    if (report.cleaned_offset < least->cleaned_offset)
        least->cleaned_offset = report.cleaned_offset;
    least->lacks_snapshot = least->lacks_snapshot || report.lacks_snapshot;
}

/* Undecided transactions and the unsettled messages of attached queues must stay as they are. */
static int64_t limit_offset(const struct partition *p)
{
    return min_i64(partition_last_stable_offset(p), erasure_held_offset(p));
}

static bool next_command(const struct partition *p, struct batch_compact *command)
{
    const struct compaction state =
        compaction_in_term(&partition_cleaner(p)->state, raft_group_term(partition_group(p)));
    struct cleaner_report least = report_of(p);
    if (!env_sabotaged(partition_env(p), SABOTAGE_HORIZON_BY_TIME))
        merge_report(&least, partition_cleaner(p)->least);
    struct topic_config config = *partition_config(p);
    if (env_sabotaged(partition_env(p), SABOTAGE_TOMBSTONE_REMOVED_EARLY))
        config.delete_retention_ms = 0;
    struct policy_input input = {
        .config = &config,
        .state = &state,
        .skips = partition_skips(p),
        .now_ms = partition_clock_trusted(p) ? partition_time_ms(p) : -1,
        .wall_ms = env_wall_ms(partition_env(p)),
        /* The dirty ratio is known only after this replica has reached the current target. */
        .limit_offset = cleaned_in_files(p) >= state.target_offset ? limit_offset(p) : 0,
        .cleaned_by_all = least.cleaned_offset,
        .erasure_offset = erasure_compaction_offset(p),
    };
    struct log_segment_summary *segments =
        log_summarize(raft_group_log(partition_group(p)), &input.segment_count);
    /* A timestamp from before a step back of the wall time can hide newer records, so it does not count. */
    const int64_t latest_ms = partition_timestamp_ms(p);
    for (struct log_segment_summary *s = segments; s < segments + input.segment_count; s++)
        s->max_timestamp_ms = partition_time_of(p, min_i64(s->max_timestamp_ms, latest_ms));
    input.segments = segments;
    bool changes = policy_decide(&input, command);
    free(segments);
    /* A command that changes nothing still makes every replica take a snapshot. */
    return changes || least.lacks_snapshot;
}

static void on_proposed(struct proposal *proposal, int status)
{
    (void)status; /* After a failure, the next check decides again. */
    container_of(proposal, struct cleaner_replica, proposal)->is_proposed = false;
}

static void decide(void *data, struct partition *p)
{
    struct cleaner_replica *r = partition_modify_cleaner(p);
    struct batch_compact command;
    (void)data;
    if (r->is_proposed || !(leads_compacted(p) || leads_with_removals(p)) ||
        !cluster_metadata_current(partition_cluster(p)) || !cluster_is_active(partition_cluster(p)))
        return;
    if (leads_compacted(p) && next_command(p, &command))
        r->is_proposed =
            raft_group_propose_compact(partition_group(p), &r->proposal, &command, on_proposed) == 0;
    else if (leads_with_removals(p) && (r->least.lacks_snapshot || reclaim_is_wanted(p)))
        r->is_proposed = raft_group_propose_command(partition_group(p), &r->proposal, BATCH_CONTROL_RECLAIM,
                                                    partition_high_watermark(p), on_proposed) == 0;
}

/* ---- collecting ---- */

static void take_reports(struct cleaner_leader *l, const struct query *q)
{
    const Flotilla__CleanerProgressResponse *m = q->response;
    bool is_valid = m != NULL && m->n_cleaned_offsets == q->count && m->n_lacks_snapshot == q->count &&
                    !rpc_session_has_ended(l->rpc, q->node_id, q->session);
    for (size_t i = 0; i < q->count; i++) {
        struct partition *p = broker_partition(l->broker, q->raft_group_ids[i]);
        if (p == NULL)
            continue;
        struct cleaner_report report = {0};
        if (is_valid)
            report = (struct cleaner_report){m->cleaned_offsets[i], m->lacks_snapshot[i]};
        const struct compaction *state = &partition_cleaner(p)->state;
        if (state->horizon_offset < state->target_offset && report.cleaned_offset < state->target_offset &&
            report.cleaned_offset < partition_cleaner(p)->least.cleaned_offset)
            partition_modify_cleaner(p)->held_by = q->node_id;
        merge_report(&partition_modify_cleaner(p)->least, report);
    }
}

static void free_query(struct query *q)
{
    list_remove(&q->node);
    if (q->response != NULL)
        flotilla__cleaner_progress_response__free_unpacked(q->response, NULL);
    free(q->raft_group_ids);
    free(q);
}

static void clear_held_by(void *data, struct partition *p)
{
    (void)data;
    partition_modify_cleaner(p)->held_by = 0;
}

static void end_check(struct cleaner_leader *l)
{
    if (l->broker != NULL) {
        broker_each_partition(l->broker, clear_held_by, NULL);
        LIST_FOR_EACH (node, &l->queries)
            take_reports(l, LIST_ITEM(node, struct query, node));
        broker_each_partition(l->broker, decide, NULL);
    }
    while (!list_empty(&l->queries))
        free_query(LIST_ITEM(list_first(&l->queries), struct query, node));
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct cleaner_leader *l = req->data;
    struct query *q = container_of(req, struct query, request);
    if (status == 0 && response->header_size <= MESSAGE_BYTES_MAX)
        q->response =
            flotilla__cleaner_progress_response__unpack(NULL, response->header_size, response->header);
    if (--l->pending == 0)
        end_check(l);
}

static void send_query(struct cleaner_leader *l, struct query *q)
{
    Flotilla__CleanerProgressRequest m = FLOTILLA__CLEANER_PROGRESS_REQUEST__INIT;
    m.raft_group_ids = q->raft_group_ids;
    m.n_raft_group_ids = q->count;
    q->request.data = l;
    q->session = rpc_peer_session(l->rpc, q->node_id);
    l->pending += rpc_request_send(l->rpc, &q->request, q->node_id, RPC_REQUEST_CLEANER_PROGRESS,
                                   &(struct rpc_body){.header = &m.base}, QUERY_TIMEOUT_MS, on_response) == 0;
}

static struct query *query_for(struct cleaner_leader *l, uint32_t node_id)
{
    LIST_FOR_EACH (node, &l->queries) {
        struct query *q = LIST_ITEM(node, struct query, node);
        if (q->node_id == node_id)
            return q;
    }
    struct query *q = memory_zalloc(sizeof *q);
    q->node_id = node_id;
    list_push(&l->queries, &q->node);
    return q;
}

static void query_add(struct query *q, uint64_t raft_group_id)
{
    if (q->count == q->capacity) {
        q->capacity = 2 * q->capacity + 16;
        q->raft_group_ids = memory_realloc(q->raft_group_ids, q->capacity * sizeof *q->raft_group_ids);
    }
    q->raft_group_ids[q->count++] = raft_group_id;
}

/* A partition that is not queried, or that opens or gets its leader during the check, has the progress 0. The
 * leader's own report comes first, because it could refill a follower from memory after that has reported. */
static void add_to_queries(void *data, struct partition *p)
{
    struct cleaner_leader *l = data;
    bool is_queried =
        (leads_compacted(p) && partition_cleaner(p)->state.target_offset > 0) || leads_with_removals(p);
    partition_modify_cleaner(p)->least = report_of(is_queried ? p : NULL);
    unsigned count;
    const uint32_t *replicas = raft_group_replicas(partition_group(p), &count);
    for (unsigned i = 0; i < count && is_queried; i++)
        if (replicas[i] != cluster_self(broker_cluster(l->broker)))
            query_add(query_for(l, replicas[i]), partition_group_id(p));
}

void cleaner_leader_check(struct cleaner_leader *l)
{
    if (l->pending > 0)
        return;
    broker_each_partition(l->broker, add_to_queries, l);
    LIST_FOR_EACH (node, &l->queries)
        send_query(l, LIST_ITEM(node, struct query, node));
    if (l->pending == 0)
        end_check(l);
}

void cleaner_leader_start(struct cleaner_leader *l, struct broker *b, struct rpc *rpc)
{
    *l = (struct cleaner_leader){.broker = b, .rpc = rpc};
    list_init(&l->queries);
    rpc_set_request_handler(rpc, RPC_REQUEST_CLEANER_PROGRESS, on_request, l);
}

void cleaner_leader_stop(struct cleaner_leader *l)
{
    rpc_set_request_handler(l->rpc, RPC_REQUEST_CLEANER_PROGRESS, NULL, NULL);
    l->broker = NULL;
}
