/* Implements replica placement. Three greedy choices are made for each partition:
 *
 * - The replica set gets the nodes with the fewest replicas. Ties go to the node that shares the fewest
 *   partitions with the nodes chosen so far, which spreads each node's partitions over all other nodes.
 * - The preferred leader is the member that leads the fewest partitions.
 * - The successor, which is the second replica and takes over if the leader fails, is the member that is
 *   least often the successor of that leader.
 *
 * A final pass balances the preferred leaders. */
#include "node/cluster/controller/placement.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* The working state of placement_assign. Until its last step, the partitions' `replicas` arrays hold indexes
 * into `nodes` instead of node ids. */
struct spread {
    struct placement_node *nodes;
    unsigned node_count;
    unsigned replicas;
    uint32_t *together;   /* Entry [a][b] counts the partitions with replicas on both a and b. */
    uint32_t *successors; /* Entry [a][b] counts the partitions led by node a that fail over to node b. */
};

static bool has_node(const struct partition_meta *p, unsigned node)
{
    for (unsigned i = 0; i < p->replica_count; i++) {
        if (p->replicas[i] == node) {
            return true;
        }
    }
    return false;
}

static bool has_rack(const struct spread *s, const struct partition_meta *p, const char *rack)
{
    if (rack == NULL || rack[0] == '\0') {
        return false;
    }
    for (unsigned i = 0; i < p->replica_count; i++) {
        const char *other = s->nodes[p->replicas[i]].rack;
        if (other != NULL && strcmp(rack, other) == 0) {
            return true;
        }
    }
    return false;
}

static uint64_t shared_with(const struct spread *s, const struct partition_meta *p, unsigned node)
{
    uint64_t shared = 0;
    for (unsigned i = 0; i < p->replica_count; i++) {
        shared += s->together[p->replicas[i] * s->node_count + node];
    }
    return shared;
}

/* The cost of choosing a node. The parts are compared in order, and the lowest cost wins. */
struct cost {
    uint64_t parts[4];
};

static bool cheaper(const struct cost *a, const struct cost *b)
{
    for (unsigned i = 0; i < sizeof a->parts / sizeof a->parts[0]; i++) {
        if (a->parts[i] != b->parts[i]) {
            return a->parts[i] < b->parts[i];
        }
    }
    return false;
}

/* Capacity.
 *
 * A node holds at most one replica of a partition, so it can take min(free, count) replicas of `count`
 * partitions. The partitions fit if and only if the sum over all nodes is at least count * replicas. */

static uint32_t usable_capacity(const struct placement_node *n, uint32_t count)
{
    if (n->capacity == 0) {
        return count;
    }
    uint32_t free_replicas = n->capacity > n->replicas ? n->capacity - n->replicas : 0;
    return free_replicas < count ? free_replicas : count;
}

/* Returns the nodes' usable capacity minus the number of replicas to place. The result is negative if the
 * partitions do not fit. */
static int64_t surplus(const struct placement_node *nodes, unsigned node_count, unsigned replicas,
                       uint32_t count)
{
    int64_t total = 0;
    for (unsigned i = 0; i < node_count; i++) {
        total += usable_capacity(&nodes[i], count);
    }
    return total - (int64_t)count * replicas;
}

uint32_t placement_count_fitting(const struct placement_node *nodes, unsigned node_count, unsigned replicas,
                                 uint32_t count)
{
    while (count > 0 && surplus(nodes, node_count, replicas, count) < 0) {
        count--;
    }
    return count;
}

/* Returns how many replicas of the next partition must go to "large" nodes for the remaining partitions to
 * fit. A node is large if it has capacity for one replica of each of the `left` remaining partitions. Each
 * large node that is skipped lowers the spare capacity by one. */
static int64_t large_nodes_needed(const struct spread *s, uint32_t left)
{
    int64_t large = 0;
    for (unsigned i = 0; i < s->node_count; i++) {
        large += usable_capacity(&s->nodes[i], left) == left;
    }
    return large - surplus(s->nodes, s->node_count, s->replicas, left);
}

/* ---- choosing the replica set ---- */

static struct cost replica_cost(const struct spread *s, const struct partition_meta *p, unsigned node)
{
    const struct placement_node *n = &s->nodes[node];
    return (struct cost){{n->reserve, has_rack(s, p, n->rack), n->replicas, shared_with(s, p, node)}};
}

/* Adds the lowest-cost node that has capacity for `min_free` more replicas to the set. Returns its index. */
static unsigned choose_replica(struct spread *s, struct partition_meta *p, uint32_t min_free)
{
    unsigned best = 0;
    struct cost best_cost = {{UINT64_MAX}};
    for (unsigned i = 0; i < s->node_count; i++) {
        struct cost cost = replica_cost(s, p, i);
        if (!has_node(p, i) && usable_capacity(&s->nodes[i], min_free) == min_free &&
            cheaper(&cost, &best_cost)) {
            best = i;
            best_cost = cost;
        }
    }
    p->replicas[p->replica_count] = best;
    p->replica_count++;
    return best;
}

/* Chooses the replica set of `p`. `left` is the number of partitions still to place, including `p`. */
static void choose_set(struct spread *s, struct partition_meta *p, uint32_t left)
{
    int64_t needed = large_nodes_needed(s, left);
    p->replica_count = 0;
    while (p->replica_count < s->replicas) {
        bool must_be_large = needed >= s->replicas - p->replica_count;
        struct placement_node *chosen = &s->nodes[choose_replica(s, p, must_be_large ? left : 1)];
        needed -= usable_capacity(chosen, left) == left;
        chosen->replicas++;
    }
    for (unsigned i = 0; i < p->replica_count; i++) {
        for (unsigned j = 0; j < p->replica_count; j++) {
            s->together[p->replicas[i] * s->node_count + p->replicas[j]]++;
        }
    }
}

/* ---- ordering the replicas within a set ---- */

/* Counts how often each other member of the set is already the successor (second replica) of leader `node`,
 * and returns the lowest count. */
static uint32_t fewest_successions(const struct spread *s, const struct partition_meta *p, unsigned node)
{
    uint32_t fewest = UINT32_MAX;
    for (unsigned i = 0; i < p->replica_count; i++) {
        uint32_t successions = s->successors[node * s->node_count + p->replicas[i]];
        if (p->replicas[i] != node && successions < fewest) {
            fewest = successions;
        }
    }
    return fewest;
}

static struct cost leader_cost(const struct spread *s, const struct partition_meta *p, unsigned node)
{
    const struct placement_node *n = &s->nodes[node];
    return (struct cost){{n->reserve, n->leaders, fewest_successions(s, p, node), n->replicas}};
}

static struct cost successor_cost(const struct spread *s, const struct partition_meta *p, unsigned node)
{
    const struct placement_node *n = &s->nodes[node];
    return (struct cost){{n->reserve, s->successors[p->replicas[0] * s->node_count + node], n->leaders}};
}

static void swap_replicas(struct partition_meta *p, unsigned a, unsigned b)
{
    uint32_t node = p->replicas[a];
    p->replicas[a] = p->replicas[b];
    p->replicas[b] = node;
}

/* Moves the lowest-cost replica at or after `position` to that position. */
static void choose_for_position(const struct spread *s, struct partition_meta *p, unsigned position,
                                struct cost (*cost_of)(const struct spread *s, const struct partition_meta *p,
                                                       unsigned node))
{
    unsigned best = position;
    struct cost best_cost = {{UINT64_MAX}};
    for (unsigned i = position; i < p->replica_count; i++) {
        struct cost cost = cost_of(s, p, p->replicas[i]);
        if (cheaper(&cost, &best_cost)) {
            best = i;
            best_cost = cost;
        }
    }
    swap_replicas(p, position, best);
}

static void choose_leader(struct spread *s, struct partition_meta *p)
{
    choose_for_position(s, p, 0, leader_cost);
    s->nodes[p->replicas[0]].leaders++;
}

static void choose_successor(struct spread *s, struct partition_meta *p)
{
    if (p->replica_count > 1) {
        choose_for_position(s, p, 1, successor_cost);
        s->successors[p->replicas[0] * s->node_count + p->replicas[1]]++;
    }
}

/* Makes another member the preferred leader if it leads at least two partitions fewer than the current one.
 * Returns true if it did. */
static bool balance_leader(struct spread *s, struct partition_meta *p)
{
    struct placement_node *leader = &s->nodes[p->replicas[0]];
    for (unsigned i = 1; i < p->replica_count; i++) {
        struct placement_node *other = &s->nodes[p->replicas[i]];
        if (other->leaders + 1 < leader->leaders && other->reserve <= leader->reserve) {
            leader->leaders--;
            other->leaders++;
            swap_replicas(p, 0, i);
            return true;
        }
    }
    return false;
}

/* Balances the preferred leaders. The loop terminates because each move lowers the sum of the squared leader
 * counts. */
static void balance_leaders(struct spread *s, struct partition_meta *partitions, uint32_t count)
{
    bool moved = true;
    while (moved) {
        moved = false;
        for (uint32_t i = 0; i < count; i++) {
            moved = balance_leader(s, &partitions[i]) || moved;
        }
    }
}

static void positions_to_ids(const struct spread *s, struct partition_meta *p)
{
    for (unsigned i = 0; i < p->replica_count; i++) {
        p->replicas[i] = s->nodes[p->replicas[i]].id;
    }
}

static void assign(struct spread *s, struct partition_meta *partitions, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        choose_set(s, &partitions[i], count - i);
        choose_leader(s, &partitions[i]);
        choose_successor(s, &partitions[i]);
    }
    balance_leaders(s, partitions, count);
    for (uint32_t i = 0; i < count; i++) {
        positions_to_ids(s, &partitions[i]);
    }
}

int placement_assign(struct placement_node *nodes, unsigned node_count, unsigned replicas,
                     struct partition_meta *partitions, uint32_t count)
{
    if (replicas < 1 || replicas > node_count || replicas > PARTITION_REPLICAS_MAX) {
        return ERR_INVALID_REPLICATION;
    }
    if (surplus(nodes, node_count, replicas, count) < 0) {
        return ERR_INVALID_PARTITIONS;
    }
    size_t pairs = (size_t)node_count * node_count;
    struct spread spread = {
        .nodes = nodes,
        .node_count = node_count,
        .replicas = replicas,
        .together = memory_zalloc(pairs * sizeof(uint32_t)),
        .successors = memory_zalloc(pairs * sizeof(uint32_t)),
    };
    assign(&spread, partitions, count);
    free(spread.together);
    free(spread.successors);
    return 0;
}

bool placement_extend(const struct placement_node *nodes, unsigned node_count, struct node_set *target,
                      unsigned replicas)
{
    const struct spread s = {.nodes = (struct placement_node *)nodes, .node_count = node_count};
    struct partition_meta chosen = {0};
    for (unsigned i = 0; i < node_count; i++) {
        if (node_set_has(target, nodes[i].id)) {
            chosen.replicas[chosen.replica_count++] = i;
        }
    }
    while (target->count < replicas) {
        unsigned best = node_count;
        struct cost best_cost = {{UINT64_MAX}};
        for (unsigned i = 0; i < node_count; i++) {
            struct cost cost = {{nodes[i].reserve, has_rack(&s, &chosen, nodes[i].rack), nodes[i].replicas}};
            if (!has_node(&chosen, i) && usable_capacity(&nodes[i], 1) == 1 && cheaper(&cost, &best_cost)) {
                best = i;
                best_cost = cost;
            }
        }
        if (best == node_count) {
            return false;
        }
        chosen.replicas[chosen.replica_count++] = best;
        node_set_add(target, nodes[best].id);
    }
    return true;
}
