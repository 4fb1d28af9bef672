/* Checks the verdicts on stops; see stop_checks.h. */
#include "tests/sim/membership/stop_checks.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/nodes/stop_check.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

enum {
    CHECK_INTERVAL_MS = 50,
    /* A node that receives nothing from a leader keeps its last in-sync set until their link times out. */
    LEARN_MS = 4000,
};

void stop_checks_init(struct stop_checks *s, struct sim_cluster *cluster, struct history *history)
{
    *s = (struct stop_checks){.cluster = cluster, .history = history};
}

static bool can_vote(const struct sim_node *n, uint64_t raft_group_id)
{
    const struct raft_group *g = cluster_node_is_up(n) ? cluster_replica_on(n, raft_group_id) : NULL;
    struct raft_group_position position;
    return g != NULL && raft_group_position(g, &position) && position.is_intact;
}

static void add_needed(void *needed, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    unsigned count;
    uint32_t all = 0, able = 0;
    (void)p;
    if (!raft_group_is_ready_leader(g))
        return;
    const uint32_t *voters = raft_group_voters(g, &count);
    for (unsigned i = 0; i < count; i++) {
        const struct sim_node *voter = cluster_node(n->cluster, voters[i]);
        all |= cluster_node_bit(voter);
        if (can_vote(voter, raft_group_id(g)))
            able |= cluster_node_bit(voter);
    }
    for (unsigned i = 0; i < count && __builtin_popcount(hosts_of_mask(all)) >= 3; i++)
        if ((unsigned)__builtin_popcount(able & ~cores_mask_of(voters[i])) <= count / 2)
            *(uint32_t *)needed |= hosts_of_mask(able & cores_mask_of(voters[i]));
}

uint32_t stop_checks_needed_nodes(struct sim_cluster *cluster)
{
    uint32_t needed = 0;
    CLUSTER_FOR_EACH_NODE (n, cluster)
        if (cluster_node_is_up(n))
            cluster_each_group(n, add_needed, &needed);
    return needed;
}

bool stop_checks_is_allowed(const struct sim_node *asked, const struct sim_node *n)
{
    struct stop_check check;
    return cluster_node_is_up(asked) && asked->node->cluster != NULL && !asked->node->cluster->is_opening &&
           cluster_check_stop(asked->node->cluster, n->id, &check) == 0 && check.blocking == 0;
}

static void check_verdict(struct stop_checks *s, const struct sim_node *asked, const struct sim_node *n,
                          bool is_needed)
{
    uint64_t *since_ms = &s->wrong_since_ms[asked->slot][n->slot];
    if (!is_needed || !stop_checks_is_allowed(asked, n))
        *since_ms = 0;
    else if (*since_ms == 0)
        *since_ms = s->checked_ms;
    else if (s->checked_ms - *since_ms > LEARN_MS)
        history_fail(s->history,
                     "for %" PRIu64 " ms, node %u has allowed a stop of node %u that costs a majority",
                     s->checked_ms - *since_ms, asked->id, n->id);
    if (is_needed && *since_ms == 0)
        counters_add(s->history->counters, "stops_rejected", 1);
}

void stop_checks_step(struct stop_checks *s)
{
    const struct sim_node *nodes = s->cluster->nodes, *end = nodes + s->cluster->count;
    uint64_t now_ms = sim_now_ns(s->cluster->sim) / NS_PER_MS;
    if (now_ms < s->checked_ms + CHECK_INTERVAL_MS)
        return;
    s->checked_ms = now_ms;
    uint32_t needed = stop_checks_needed_nodes(s->cluster);
    for (const struct sim_node *asked = nodes; asked < end; asked++)
        for (const struct sim_node *n = nodes; n < end; n++)
            check_verdict(s, asked, n, cluster_node_is_up(asked) && (needed & cluster_node_bit(n)) != 0);
}

bool stop_checks_allow_all(const struct stop_checks *s, char *why, size_t why_size)
{
    const struct sim_node *nodes = s->cluster->nodes, *end = nodes + s->cluster->count;
    for (const struct sim_node *asked = nodes; asked < end; asked++) {
        for (const struct sim_node *n = nodes; n < end; n++) {
            if (cluster_node_is_member(asked) && cluster_node_is_member(n) &&
                !stop_checks_is_allowed(asked, n)) {
                snprintf(why, why_size, "node %u does not allow the stop of node %u", asked->id, n->id);
                return false;
            }
        }
    }
    return true;
}
