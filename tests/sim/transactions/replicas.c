/* Inspects the transaction state of the replicas; see replicas.h. */
#include "node/cluster/cluster.h"
#include "node/partition/internal.h"
#include "node/storage/log/log_aborts.h"
#include "node/transaction/internal.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "tests/sim/transactions/replicas.h"
#include <inttypes.h>
#include <stdlib.h>

/* Returns the node's replica of the partition, or NULL if it runs none. */
static struct partition *replica_of(struct txn_replicas *r, const struct sim_node *n, unsigned partition)
{
    uint64_t *id = &r->partitions[partition].raft_group_id;
    if (!cluster_node_is_up(n))
        return NULL;
    if (*id == 0) {
        const struct topic_meta *topic = metadata_topic(cluster_metadata(n->node->cluster),
                                                        txn_topic_names[txn_partitions[partition].topic]);
        if (topic == NULL)
            return NULL;
        *id = topic->partitions[txn_partitions[partition].index].raft_group_id;
    }
    return broker_partition(n->node->broker, *id);
}

static struct partition *leader_of(struct txn_replicas *r, const struct sim_node *n, unsigned partition)
{
    struct partition *p = replica_of(r, n, partition);
    return p != NULL && raft_group_is_ready_leader(partition_group(p)) ? p : NULL;
}

/* ---- leaders ---- */

/* Compares a producer's last marker with each coordinator that must have its decision. A simulated cluster
 * has one partition of __transaction_state. */
static void check_decision(void *data, const struct producer_record *producer)
{
    struct txn_replicas *r = data;
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        const struct topic_meta *topic =
            cluster_node_is_up(n) ? transaction_runtime_topic(n->node->service.transaction_runtime) : NULL;
        struct partition *p =
            topic != NULL ? broker_partition(n->node->broker, topic->partitions[0].raft_group_id) : NULL;
        if (p != NULL && raft_group_is_ready_leader(partition_group(p)) &&
            (int64_t)raft_group_term(partition_group(p)) >= producer->coordinator_epoch &&
            partition_high_watermark(p) <= producer->decision)
            history_fail(r->history,
                         "a marker of producer %" PRId64 " is committed, but its decision at offset %" PRId64
                         " is not committed on node %u",
                         producer->id, producer->decision, n->id);
    }
}

static void check_leader(struct txn_replicas *r, const struct sim_node *n, struct txn_leader_view *view,
                         struct partition *p)
{
    uint64_t term = raft_group_term(partition_group(p));
    int64_t stable = partition_last_stable_offset(p);
    if (term < view->term)
        return; /* This leader is deposed but has not learned it yet. */
    if (stable < view->stable_offset)
        history_fail(r->history,
                     "the last stable offset of %s/%u decreased from %" PRId64 " to %" PRId64
                     " on node %u, ready leader of term %" PRIu64,
                     partition_topic(p), partition_index(p), view->stable_offset, stable, n->id, term);
    if (partition_high_watermark(p) != view->high_watermark)
        producer_table_each(p->producers, check_decision, r);
    view->term = term;
    view->stable_offset = stable;
    view->high_watermark = partition_high_watermark(p);
}

void txn_replicas_step(struct txn_replicas *r)
{
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        for (unsigned i = 0; i < TXN_PARTITIONS && n->has_run; i++) {
            struct partition *p = leader_of(r, n, i);
            if (p != NULL)
                check_leader(r, n, &r->partitions[i], p);
        }
    }
}

/* ---- markers ---- */

struct sim_node *txn_replicas_marker_sender(struct sim_cluster *cluster)
{
    CLUSTER_FOR_EACH_NODE (n, cluster)
        if (cluster_node_is_up(n) && n->node->service.transaction_runtime->markers.pending > 0)
            return n;
    return NULL;
}

static void on_marker_written(struct marker_req *req, int status)
{
    (void)status;
    free(req);
}

void txn_replicas_repeat_marker(struct txn_replicas *r, unsigned partition, const struct marker *marker)
{
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        struct partition *p = leader_of(r, n, partition);
        if (p == NULL)
            continue;
        counters_add(r->history->counters, "txn_markers_delayed", 1);
        partition_write_marker(p, memory_zalloc(sizeof(struct marker_req)), marker, on_marker_written);
    }
}

/* ---- the end of a run ---- */

struct search {
    char *why;
    size_t why_size;
    bool is_found;
};

static void find_open_transaction(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct search *s = data;
    (void)g;
    if (p == NULL || partition_last_stable_offset(p) == partition_high_watermark(p))
        return;
    s->is_found = true;
    snprintf(s->why, s->why_size, "a transaction is open at offset %" PRId64 " of %s/%u on node %u",
             partition_last_stable_offset(p), partition_topic(p), partition_index(p), n->id);
}

bool txn_replicas_are_stable(struct txn_replicas *r, char *why, size_t why_size)
{
    struct search s = {.why = why, .why_size = why_size};
    CLUSTER_FOR_EACH_NODE (n, r->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, find_open_transaction, &s);
    return !s.is_found;
}

struct abort_digest {
    unsigned count;
    uint32_t crc;
};

static void add_abort(void *data, const struct log_abort *abort)
{
    struct abort_digest *d = data;
    const int64_t fields[] = {abort->producer_id, abort->first_offset, abort->marker_offset};
    d->count++;
    d->crc = crc32c(d->crc, fields, sizeof(fields));
}

static void compare_aborts(struct txn_replicas *r, unsigned partition)
{
    const struct sim_node *first = NULL;
    struct abort_digest expected = {0};
    int64_t from_offset = 0; /* Replicas evict at different times. */
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        const struct partition *p = replica_of(r, n, partition);
        if (p != NULL && log_start_offset(raft_group_log(partition_group(p))) > from_offset)
            from_offset = log_start_offset(raft_group_log(partition_group(p)));
    }
    CLUSTER_FOR_EACH_NODE (n, r->cluster) {
        struct partition *p = replica_of(r, n, partition);
        struct abort_digest d = {0};
        if (p == NULL)
            continue;
        log_each_abort(raft_group_log(partition_group(p)), from_offset, INT64_MAX, add_abort, &d);
        if (first == NULL) {
            first = n;
            expected = d;
        } else if (d.count != expected.count || d.crc != expected.crc) {
            history_fail(r->history, "%s/%u: nodes %u and %u list different aborted transactions (%u and %u)",
                         partition_topic(p), partition_index(p), first->id, n->id, expected.count, d.count);
        }
    }
    counters_add(r->history->counters, "txn_aborts_compared", expected.count);
}

void txn_replicas_compare(struct txn_replicas *r)
{
    for (unsigned i = 0; i < TXN_PARTITIONS; i++)
        compare_aborts(r, i);
}
