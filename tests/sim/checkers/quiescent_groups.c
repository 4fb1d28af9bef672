/* Compares each quiescent replica with the replicas that it relies on. */
#include "tests/sim/checkers/quiescent_groups.h"
#include "node/partition/partition.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <uthash.h>

enum {
    CHECK_INTERVAL_MS = 10,
    /* A replica wakes after one election timeout of silence. Heartbeats that a cut link has delayed may
     * arrive just before that, and clocks drift. */
    WAKE_TIMEOUTS = 3,
    WAKE_MARGIN_MS = 200,
};

struct outdated_replica {
    uint64_t raft_group_id;
    uint64_t last_check; /* The last check that found a false assumption. */
    uint64_t since_ms;   /* Start of the unbroken series of such checks. */
    UT_hash_handle hh;
};

void quiescent_groups_init(struct quiescent_groups *q, struct sim_cluster *cluster, struct history *history)
{
    *q = (struct quiescent_groups){.cluster = cluster, .history = history};
}

/* Returns the node's replica of `g` if it is running in the same term, otherwise NULL. */
static const struct raft_group *replica_in_same_term(const struct sim_node *n, const struct raft_group *g)
{
    struct partition *p = cluster_node_is_up(n) ? broker_partition(n->node->broker, raft_group_id(g)) : NULL;
    const struct raft_group *other = p != NULL ? partition_group(p) : NULL;
    if (other == NULL || raft_group_role(other) == RAFT_GROUP_FAILED)
        return NULL;
    return raft_group_term(other) == raft_group_term(g) ? other : NULL;
}

/* Records that the quiescent replica on `n` wrongly relies on node `other`. */
static void note_outdated(struct quiescent_groups *q, const struct sim_node *n, const struct partition *p,
                          const struct raft_group *g, const struct sim_node *other)
{
    const bool leads = raft_group_is_ready_leader(g);
    uint64_t id = raft_group_id(g);
    struct outdated_replica *r;
    if (other->stopping)
        return; /* Its replicas may still be running, but cannot be inspected. */
    HASH_FIND(hh, q->outdated[n->slot], &id, sizeof id, r);
    if (r == NULL) {
        r = memory_zalloc(sizeof *r);
        r->raft_group_id = id;
        HASH_ADD(hh, q->outdated[n->slot], raft_group_id, sizeof id, r);
    }
    if (r->last_check + 1 < q->checks) {
        r->since_ms = q->checked_ms;
        counters_add(q->history->counters, leads ? "quiescent_followers_lost" : "quiescent_leaders_lost", 1);
    }
    r->last_check = q->checks;
    if (q->checked_ms - r->since_ms > WAKE_TIMEOUTS * n->config.election_timeout_ms + WAKE_MARGIN_MS)
        history_fail(q->history,
                     "%s/%u: node %u is still quiescent %" PRIu64 " ms after it lost its %s, node %u",
                     partition_topic(p), partition_index(p), n->id, q->checked_ms - r->since_ms,
                     leads ? "follower" : "leader", other->id);
}

static void check_follower(struct quiescent_groups *q, const struct sim_node *n, const struct partition *p,
                           const struct raft_group *g)
{
    const struct sim_node *leader_node = cluster_node(q->cluster, raft_group_leader(g));
    const struct raft_group *leader = replica_in_same_term(leader_node, g);
    if (leader == NULL || !raft_group_is_ready_leader(leader))
        note_outdated(q, n, p, g, leader_node);
}

static void check_leader(struct quiescent_groups *q, const struct sim_node *n, const struct partition *p,
                         const struct raft_group *g)
{
    unsigned count;
    const uint32_t *replicas = raft_group_replicas(g, &count);
    counters_add(q->history->counters, "quiescent_under_replicated", raft_group_under_replicated(g));
    for (unsigned i = 0; i < count; i++) {
        const struct sim_node *other = cluster_node(q->cluster, replicas[i]);
        if (other == n || !consensus_in_sync(n->node->consensus, raft_group_id(g), other->id))
            continue;
        const struct raft_group *follower = replica_in_same_term(other, g);
        if (follower == NULL || raft_group_leader(follower) != n->id || raft_group_catching_up(follower))
            note_outdated(q, n, p, g, other);
        else if (raft_group_applied_index(follower) < raft_group_applied_index(g))
            history_fail(q->history,
                         "%s/%u: leader %u is quiescent at index %" PRIu64
                         ", but node %u has applied only %" PRIu64,
                         partition_topic(p), partition_index(p), n->id, raft_group_applied_index(g),
                         other->id, raft_group_applied_index(follower));
    }
}

static void check_replica(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct quiescent_groups *q = data;
    if (!raft_group_is_quiescent(g) || raft_group_role(g) == RAFT_GROUP_FAILED)
        return;
    if (p == NULL)
        history_fail(q->history, "the metadata log is quiescent on node %u", n->id);
    else if (log_writable(raft_group_log(g)) == ERR_NO_SPACE)
        history_fail(q->history, "%s/%u: node %u is quiescent although its log waits for space",
                     partition_topic(p), partition_index(p), n->id);
    else if (raft_group_is_ready_leader(g))
        check_leader(q, n, p, g);
    else
        check_follower(q, n, p, g);
}

void quiescent_groups_step(struct quiescent_groups *q)
{
    uint64_t now_ms = sim_now_ns(q->cluster->sim) / NS_PER_MS;
    if (now_ms < q->checked_ms + CHECK_INTERVAL_MS)
        return;
    q->checked_ms = now_ms;
    q->checks++;
    CLUSTER_FOR_EACH_NODE (n, q->cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, check_replica, q);
}
