/* Implements replica placement. Three greedy choices among the hosts are made for each partition:
 *
 * - The replica set gets the hosts with the fewest replicas. Ties go to the host that shares the fewest
 *   partitions with the hosts chosen so far, which spreads each host's partitions over all other hosts.
 * - The preferred leader is the member that leads the fewest partitions.
 * - The successor, which is the second replica and takes over if the leader fails, is the member that is
 *   least often the successor of that leader.
 *
 * The counts of a host are weighted by its cores. If the hosts differ in those, the topic's own shares come
 * before the totals. A large host gets at most one replica of each partition, and would otherwise make up for
 * that with all partitions of other topics. One more pass balances the preferred leaders, and the last one
 * chooses a core on each host. */
#include "node/cluster/controller/placement.h"
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* The totals of a host's cores. */
struct host {
    uint32_t id;
    const char *rack;
    unsigned replicas, leaders, topic_replicas;
    uint64_t free_replicas;
    bool reserve;
    unsigned core_count;
    struct placement_node *cores[HOST_CORES_MAX];
    unsigned unassigned; /* The replicas of the topic that the host has got, and that have no core yet. */
};

/* The working state of placement_assign. Until its last step, the partitions' `replicas` arrays hold indexes
 * into `hosts` instead of node ids. */
struct spread {
    struct host *hosts;
    unsigned host_count;
    unsigned replicas;
    uint64_t topic_replicas; /* Their number after the placement. */
    unsigned
        sharing_cores;    /* The cores that divide those; 0 if the hosts are equal, and only totals count. */
    uint32_t *together;   /* Entry [a][b] counts the partitions with replicas on both a and b. */
    uint32_t *successors; /* Entry [a][b] counts the partitions led by host a that fail over to host b. */
};

static uint32_t free_replicas(const struct placement_node *n)
{
    return n->capacity == 0 ? UINT32_MAX : n->capacity > n->replicas ? n->capacity - n->replicas : 0;
}

/* Returns the hosts in the order of their first nodes. The caller frees the array. */
static struct host *list_hosts(const struct placement_node *nodes, unsigned node_count, unsigned *host_count)
{
    struct host *hosts = NULL;
    *host_count = 0;
    for (const struct placement_node *n = nodes; n < nodes + node_count; n++) {
        unsigned at = 0;
        while (at < *host_count && hosts[at].id != host_of_node(n->id)) {
            at++;
        }
        if (at == *host_count) {
            hosts = memory_realloc(hosts, ++*host_count * sizeof *hosts);
            hosts[at] = (struct host){.id = host_of_node(n->id), .rack = n->rack, .reserve = true};
        }
        struct host *h = &hosts[at];
        ASSERT(h->core_count < HOST_CORES_MAX);
        h->cores[h->core_count++] = (struct placement_node *)n;
        h->replicas += n->replicas;
        h->leaders += n->leaders;
        h->topic_replicas += n->topic_replicas;
        h->free_replicas += free_replicas(n);
        h->reserve = h->reserve && n->reserve;
    }
    return hosts;
}

unsigned placement_count_hosts(const struct placement_node *nodes, unsigned node_count)
{
    unsigned host_count;
    free(list_hosts(nodes, node_count, &host_count));
    return host_count;
}

static uint64_t next_replica_cost(const struct host *h)
{
    return placement_cost(h->replicas, h->core_count);
}

static uint64_t next_leader_cost(const struct host *h)
{
    return placement_cost(h->leaders, h->core_count);
}

static bool has_host(const struct partition_meta *p, unsigned host)
{
    for (unsigned i = 0; i < p->replica_count; i++) {
        if (p->replicas[i] == host) {
            return true;
        }
    }
    return false;
}

static bool is_same_rack(const char *a, const char *b)
{
    return a != NULL && b != NULL && a[0] != '\0' && strcmp(a, b) == 0;
}

static bool has_rack(const struct spread *s, const struct partition_meta *p, const char *rack)
{
    for (unsigned i = 0; i < p->replica_count; i++) {
        if (is_same_rack(rack, s->hosts[p->replicas[i]].rack)) {
            return true;
        }
    }
    return false;
}

static uint64_t shared_with(const struct spread *s, const struct partition_meta *p, unsigned host)
{
    uint64_t shared = 0;
    for (unsigned i = 0; i < p->replica_count; i++) {
        shared += s->together[p->replicas[i] * s->host_count + host];
    }
    return shared;
}

/* The cost of choosing a host. The parts are compared in order, and the lowest cost wins. */
struct cost {
    uint64_t parts[5];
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
 * A host holds at most one replica of a partition, so it can take min(free, count) replicas of `count`
 * partitions. The partitions fit if and only if the sum over all hosts is at least count * replicas. */

static uint32_t usable_capacity(const struct host *n, uint32_t count)
{
    return n->free_replicas < count ? (uint32_t)n->free_replicas : count;
}

/* Returns the hosts' usable capacity minus the number of replicas to place. The result is negative if the
 * partitions do not fit. */
static int64_t surplus(const struct host *hosts, unsigned host_count, unsigned replicas, uint32_t count)
{
    int64_t total = 0;
    for (unsigned i = 0; i < host_count; i++) {
        total += usable_capacity(&hosts[i], count);
    }
    return total - (int64_t)count * replicas;
}

uint32_t placement_count_fitting(const struct placement_node *nodes, unsigned node_count, unsigned replicas,
                                 uint32_t count)
{
    unsigned host_count;
    struct host *hosts = list_hosts(nodes, node_count, &host_count);
    while (count > 0 && surplus(hosts, host_count, replicas, count) < 0) {
        count--;
    }
    free(hosts);
    return count;
}

/* Returns how many replicas of the next partition must go to "large" hosts for the remaining partitions to
 * fit. A host is large if it has capacity for one replica of each of the `left` remaining partitions. Each
 * large host that is skipped lowers the spare capacity by one. */
static int64_t large_hosts_needed(const struct spread *s, uint32_t left)
{
    int64_t large = 0;
    for (unsigned i = 0; i < s->host_count; i++) {
        large += usable_capacity(&s->hosts[i], left) == left;
    }
    return large - surplus(s->hosts, s->host_count, s->replicas, left);
}

/* ---- choosing the replica set ---- */

static void set_shares(struct spread *s, uint32_t count)
{
    bool are_equal = true;
    unsigned cores = 0;
    s->topic_replicas = (uint64_t)count * s->replicas;
    for (const struct host *h = s->hosts; h < s->hosts + s->host_count; h++) {
        s->topic_replicas += h->topic_replicas;
        cores += h->reserve ? 0 : h->core_count;
        are_equal = are_equal && h->core_count == s->hosts[0].core_count;
    }
    s->sharing_cores = are_equal ? 0 : cores;
}

/* The host that is furthest below its share of the topic costs least. All hosts that lack less than one
 * replica cost the same, so the totals decide the rounding. */
static uint64_t share_cost(const struct spread *s, const struct host *h)
{
    const uint64_t rounding = UINT64_C(1) << 40;
    if (s->sharing_cores == 0) {
        return 0;
    }
    uint64_t share = s->topic_replicas * h->core_count; /* Both are multiplied by `sharing_cores`. */
    uint64_t held = (uint64_t)h->topic_replicas * s->sharing_cores;
    return held < share ? rounding - (share - held) / s->sharing_cores
                        : rounding + placement_cost(h->topic_replicas, h->core_count);
}

static struct cost replica_cost(const struct spread *s, const struct partition_meta *p, unsigned host)
{
    const struct host *n = &s->hosts[host];
    return (struct cost){{n->reserve, has_rack(s, p, n->rack), share_cost(s, n), next_replica_cost(n),
                          shared_with(s, p, host)}};
}

/* Adds the lowest-cost host that has capacity for `min_free` more replicas to the set. Returns its index. */
static unsigned choose_replica(struct spread *s, struct partition_meta *p, uint32_t min_free)
{
    unsigned best = 0;
    struct cost best_cost = {{UINT64_MAX}};
    for (unsigned i = 0; i < s->host_count; i++) {
        struct cost cost = replica_cost(s, p, i);
        if (!has_host(p, i) && usable_capacity(&s->hosts[i], min_free) == min_free &&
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
    int64_t needed = large_hosts_needed(s, left);
    p->replica_count = 0;
    while (p->replica_count < s->replicas) {
        bool must_be_large = needed >= s->replicas - p->replica_count;
        struct host *chosen = &s->hosts[choose_replica(s, p, must_be_large ? left : 1)];
        needed -= usable_capacity(chosen, left) == left;
        chosen->replicas++;
        chosen->topic_replicas++;
        chosen->free_replicas--;
        chosen->unassigned++;
    }
    for (unsigned i = 0; i < p->replica_count; i++) {
        for (unsigned j = 0; j < p->replica_count; j++) {
            s->together[p->replicas[i] * s->host_count + p->replicas[j]]++;
        }
    }
}

/* ---- ordering the replicas within a set ---- */

/* Counts how often each other member of the set is already the successor (second replica) of leader `host`,
 * and returns the lowest count. */
static uint32_t fewest_successions(const struct spread *s, const struct partition_meta *p, unsigned host)
{
    uint32_t fewest = UINT32_MAX;
    for (unsigned i = 0; i < p->replica_count; i++) {
        uint32_t successions = s->successors[host * s->host_count + p->replicas[i]];
        if (p->replicas[i] != host && successions < fewest) {
            fewest = successions;
        }
    }
    return fewest;
}

static struct cost leader_cost(const struct spread *s, const struct partition_meta *p, unsigned host)
{
    const struct host *n = &s->hosts[host];
    return (struct cost){
        {n->reserve, next_leader_cost(n), fewest_successions(s, p, host), next_replica_cost(n)}};
}

static struct cost successor_cost(const struct spread *s, const struct partition_meta *p, unsigned host)
{
    const struct host *n = &s->hosts[host];
    return (struct cost){
        {n->reserve, s->successors[p->replicas[0] * s->host_count + host], next_leader_cost(n)}};
}

static void swap_replicas(struct partition_meta *p, unsigned a, unsigned b)
{
    uint32_t host = p->replicas[a];
    p->replicas[a] = p->replicas[b];
    p->replicas[b] = host;
}

/* Moves the lowest-cost replica at or after `position` to that position. */
static void choose_for_position(const struct spread *s, struct partition_meta *p, unsigned position,
                                struct cost (*cost_of)(const struct spread *s, const struct partition_meta *p,
                                                       unsigned host))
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
    s->hosts[p->replicas[0]].leaders++;
}

static void choose_successor(struct spread *s, struct partition_meta *p)
{
    if (p->replica_count > 1) {
        choose_for_position(s, p, 1, successor_cost);
        s->successors[p->replicas[0] * s->host_count + p->replicas[1]]++;
    }
}

/* Makes another member the preferred leader if that costs less than it saves.
 * Returns true if it did. */
static bool balance_leader(struct spread *s, struct partition_meta *p)
{
    struct host *leader = &s->hosts[p->replicas[0]];
    for (unsigned i = 1; i < p->replica_count; i++) {
        struct host *other = &s->hosts[p->replicas[i]];
        if (next_leader_cost(other) < placement_cost(leader->leaders - 1, leader->core_count) &&
            other->reserve <= leader->reserve) {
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

/* ---- choosing the cores ---- */

/* A follower prefers the core with the most leaders, which keeps the others free for the next leaders. */
static struct cost core_cost(const struct host *h, const struct placement_node *n, bool leads)
{
    /* If every core gets another replica anyway, only the leaders matter for a leader. */
    unsigned replicas = leads && h->unassigned >= h->core_count ? 0 : n->replicas;
    return (struct cost){{n->reserve, n->topic_replicas, replicas, leads ? n->leaders : ~n->leaders}};
}

/* Returns the node id. The host has the capacity, so one of its cores does. */
static uint32_t choose_core(struct host *h, bool leads)
{
    struct placement_node *best = NULL;
    struct cost best_cost = {{UINT64_MAX}};
    for (unsigned i = 0; i < h->core_count; i++) {
        struct cost cost = core_cost(h, h->cores[i], leads);
        if (free_replicas(h->cores[i]) > 0 && cheaper(&cost, &best_cost)) {
            best = h->cores[i];
            best_cost = cost;
        }
    }
    ASSERT(best != NULL);
    best->replicas++;
    best->topic_replicas++;
    best->leaders += leads;
    h->unassigned--;
    return best->id;
}

/* The leaders go first, so that both they and the replicas of the topic are even on each host. */
static void choose_cores(struct spread *s, struct partition_meta *partitions, uint32_t count)
{
    for (struct partition_meta *p = partitions; p < partitions + count; p++) {
        p->replicas[0] = choose_core(&s->hosts[p->replicas[0]], true);
    }
    for (struct partition_meta *p = partitions; p < partitions + count; p++) {
        for (unsigned i = 1; i < p->replica_count; i++) {
            p->replicas[i] = choose_core(&s->hosts[p->replicas[i]], false);
        }
    }
}

/* ---- the entry points ---- */

static void assign(struct spread *s, struct partition_meta *partitions, uint32_t count)
{
    size_t pairs = (size_t)s->host_count * s->host_count;
    s->together = memory_zalloc(pairs * sizeof *s->together);
    s->successors = memory_zalloc(pairs * sizeof *s->successors);
    set_shares(s, count);
    for (uint32_t i = 0; i < count; i++) {
        choose_set(s, &partitions[i], count - i);
        choose_leader(s, &partitions[i]);
        choose_successor(s, &partitions[i]);
    }
    balance_leaders(s, partitions, count);
    choose_cores(s, partitions, count);
    free(s->together);
    free(s->successors);
}

int placement_assign(struct placement_node *nodes, unsigned node_count, unsigned replicas,
                     struct partition_meta *partitions, uint32_t count)
{
    struct spread s = {.replicas = replicas};
    int rc = 0;
    s.hosts = list_hosts(nodes, node_count, &s.host_count);
    if (replicas < 1 || replicas > s.host_count || replicas > PARTITION_REPLICAS_MAX) {
        rc = ERR_INVALID_REPLICATION;
    } else if (surplus(s.hosts, s.host_count, replicas, count) < 0) {
        rc = ERR_INVALID_PARTITIONS;
    } else {
        assign(&s, partitions, count);
    }
    for (unsigned i = 0; i < node_count; i++) {
        nodes[i].topic_replicas = 0;
    }
    free(s.hosts);
    return rc;
}

bool placement_extend(const struct placement_node *nodes, unsigned node_count, struct node_set *target,
                      unsigned replicas)
{
    const struct placement_node *end = nodes + node_count;
    const char *racks[NODE_SET_MAX];
    unsigned rack_count = 0;
    for (const struct placement_node *n = nodes; n < end; n++) {
        if (node_set_has(target, n->id)) {
            racks[rack_count++] = n->rack;
        }
    }
    while (target->count < replicas) {
        const struct placement_node *best = NULL;
        struct cost best_cost = {{UINT64_MAX}};
        for (const struct placement_node *n = nodes; n < end; n++) {
            struct cost cost = {{n->reserve, false, n->replicas}};
            for (unsigned i = 0; i < rack_count; i++) {
                cost.parts[1] |= is_same_rack(n->rack, racks[i]);
            }
            if (free_replicas(n) > 0 && cheaper(&cost, &best_cost) && node_set_on_host(target, n->id) == 0) {
                best = n;
                best_cost = cost;
            }
        }
        if (best == NULL) {
            return false;
        }
        racks[rack_count++] = best->rack;
        node_set_add(target, best->id);
    }
    return true;
}
