/* The rule that evens out the preferred leaders. It only reorders targets, so no data moves.
 *
 * A node passes a partition to another of its replicas that leads at least two fewer. If the two nodes share
 * no partition, a chain of such steps connects them, and the nodes in between keep their counts. That is a
 * cost-reducing path, and the result is optimal when none is left (Harvey, Ladner, Lovász and Tamir,
 * "Semi-matchings for bipartite graphs and load balancing", 2003).
 *
 * The nodes are cores, so the hosts' shares are proportional to their cores. A last pass settles the
 * remainder between the hosts. Between hosts of different sizes, the shares of the topics limit the steps. */
#include "node/cluster/balancer/layout.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- single steps ---- */

static bool may_lead(const struct layout_core *core)
{
    return layout_is_peer(core->host) && !layout_must_vacate(core->input);
}

static bool may_reorder(const struct layout_partition *p)
{
    return may_lead(p->cores[0]) && layout_is_movable(p);
}

static bool may_pass(const struct layout_partition *p, unsigned position)
{
    return may_lead(p->cores[position]) && layout_lead_keeps_shares(p, p->replicas[0], p->replicas[position]);
}

/* Only a node that leads at least `source_min` partitions gives one up. */
static bool pass_directly(struct layout_partition *p, uint32_t source_min)
{
    unsigned best = 0;
    if (p->cores[0]->load.leaders < source_min || !may_reorder(p))
        return false;
    for (unsigned i = 1; i < p->count; i++)
        if (may_pass(p, i) && p->cores[i]->load.leaders < p->cores[best]->load.leaders)
            best = i;
    if (p->cores[best]->load.leaders + 2 > p->cores[0]->load.leaders)
        return false;
    layout_prefer(p, best);
    return true;
}

/* Visits the partitions with a stride, so that the changes are spread over all topics. The stride is a prime
 * above the number of partitions, which makes the order a permutation. */
static size_t sweep(struct layout *l, uint32_t source_min)
{
    static const uint64_t stride = 2654435761;
    size_t changes = 0;
    for (uint64_t i = 0; i < l->partition_count; i++)
        changes += pass_directly(&l->partitions[i * stride % l->partition_count], source_min);
    return changes;
}

/* ---- chains ---- */

struct graph {
    struct layout *layout;
    struct layout_partition *first, *end; /* The partitions that chains may use. */
    /* They are those of one topic. The steps of a chain then cancel out, and only its ends affect the shares.
     */
    bool is_one_topic;
    /* Entry [a][b] is a partition that node a led when the graph was built, and could pass to node b. */
    struct layout_partition **edges;
    unsigned *previous; /* For the search: the node from which each one was reached, or `unreached`. */
    unsigned *queue;
    bool *is_stuck; /* A search from this node would fail, until the graph is built again. */
};
static const unsigned unreached = ~0U;

static void find_edges(struct graph *g)
{
    const struct layout *l = g->layout;
    memset(g->edges, 0, (size_t)l->core_count * l->core_count * sizeof *g->edges);
    for (struct layout_partition *p = g->first; p < g->end; p++) {
        for (unsigned k = 1; k < p->count && may_reorder(p); k++)
            if (g->is_one_topic ? may_lead(p->cores[k]) : may_pass(p, k))
                g->edges[(p->cores[0] - l->cores) * l->core_count + (p->cores[k] - l->cores)] = p;
    }
}

/* Returns NULL if there is no edge, or if an earlier chain has used its partition. */
static struct layout_partition *edge(const struct graph *g, unsigned from, unsigned to)
{
    struct layout_partition *p = g->edges[from * g->layout->core_count + to];
    return p != NULL && p->cores[0] == &g->layout->cores[from] ? p : NULL;
}

/* Searches breadth first for a node that leads at least two fewer than `source`. Returns it, or `unreached`.
 */
static unsigned search(struct graph *g, unsigned source)
{
    const struct layout *l = g->layout;
    unsigned queued = 0;
    for (unsigned i = 0; i < l->core_count; i++)
        g->previous[i] = unreached;
    g->previous[source] = source;
    g->queue[queued++] = source;
    for (unsigned at = 0; at < queued; at++) {
        for (unsigned to = 0; to < l->core_count; to++) {
            if (g->previous[to] != unreached || edge(g, g->queue[at], to) == NULL)
                continue;
            g->previous[to] = g->queue[at];
            g->queue[queued++] = to;
            if (l->cores[to].load.leaders + 2 <= l->cores[source].load.leaders &&
                (!g->is_one_topic ||
                 layout_lead_keeps_shares(g->first, l->cores[source].host, l->cores[to].host)))
                return to;
        }
    }
    for (unsigned at = 0; at < queued; at++)
        g->is_stuck[g->queue[at]] |=
            l->cores[g->queue[at]].load.leaders <= l->cores[source].load.leaders &&
            (!g->is_one_topic || l->cores[g->queue[at]].host == l->cores[source].host);
    return unreached;
}

/* Makes the steps from `source` to `to`, the last one first. Steps that the shares allow singly may be too
 * much together. It then changes nothing and returns false. */
static bool make_steps(struct graph *g, unsigned source, unsigned to)
{
    if (to == source)
        return true;
    struct layout_partition *p = edge(g, g->previous[to], to);
    unsigned position = (unsigned)layout_position(p, g->layout->cores[to].host);
    if (!g->is_one_topic && !may_pass(p, position))
        return false;
    layout_prefer(p, position);
    if (make_steps(g, source, g->previous[to]))
        return true;
    layout_prefer(p, position);
    return false;
}

static bool pass_along_chain(struct graph *g, unsigned source)
{
    unsigned end = search(g, source);
    return end != unreached && make_steps(g, source, end);
}

static void exhaust_chains(struct graph *g)
{
    const struct layout *l = g->layout;
    for (bool changed = true; changed;) {
        changed = false;
        find_edges(g);
        memset(g->is_stuck, 0, l->core_count * sizeof *g->is_stuck);
        for (unsigned i = 0; i < l->core_count; i++)
            while (!g->is_stuck[i] && pass_along_chain(g, i))
                changed = true;
    }
}

static void pass_along_chains(struct layout *l)
{
    struct graph g = {
        .layout = l,
        .first = l->partitions,
        .end = l->partitions + l->partition_count,
        .edges = memory_alloc((size_t)l->core_count * l->core_count * sizeof *g.edges),
        .previous = memory_alloc(l->core_count * sizeof *g.previous),
        .queue = memory_alloc(l->core_count * sizeof *g.queue),
        .is_stuck = memory_alloc(l->core_count * sizeof *g.is_stuck),
    };
    exhaust_chains(&g);
    g.is_one_topic = true;
    for (size_t first = 0, end; l->shares != NULL && first < l->partition_count; first = end) {
        end = layout_topic_end(l, first);
        g.first = l->partitions + first;
        g.end = l->partitions + end;
        /* The shares of smaller topics leave room for single steps, and there can be very many of them. */
        if (end - first >= l->peer_count)
            exhaust_chains(&g);
    }
    free(g.edges);
    free(g.previous);
    free(g.queue);
    free(g.is_stuck);
}

/* ---- hosts ---- */

/* Passes the partition to a core that leads fewer, if that evens out the hosts. The cores get no less even.
 */
static bool pass_between_hosts(struct layout *l, struct layout_partition *p, const void *data)
{
    (void)l;
    (void)data;
    unsigned best = 0;
    uint64_t best_cost = layout_saving(p->replicas[0], p->replicas[0]->load.leaders);
    for (unsigned i = 1; i < p->count; i++) {
        uint64_t cost = layout_cost(p->replicas[i], p->replicas[i]->load.leaders);
        if (cost < best_cost && p->cores[i]->load.leaders < p->cores[0]->load.leaders && may_pass(p, i)) {
            best = i;
            best_cost = cost;
        }
    }
    if (best == 0 || !may_reorder(p))
        return false;
    layout_prefer(p, best);
    return true;
}

/* ---- the rule ---- */

static bool is_even(const struct layout *l)
{
    uint32_t min = UINT32_MAX;
    uint32_t max = 0;
    for (const struct layout_core *core = l->cores; core < l->cores + l->core_count; core++) {
        min = may_lead(core) && core->load.leaders < min ? core->load.leaders : min;
        max = may_lead(core) && core->load.leaders > max ? core->load.leaders : max;
    }
    return max - min <= 1;
}

void rule_even_out_leaders(struct layout *l)
{
    uint32_t sum = 0;
    for (unsigned i = 0; i < l->peer_count; i++)
        sum += l->peers[i]->load.leaders;
    /* Single steps do most of the work, and only from above the mean, so that none has to be undone. */
    while (!is_even(l) && sweep(l, sum / l->peer_weight + 1) > 0) {
    }
    if (!is_even(l))
        pass_along_chains(l);
    while (l->peer_weight > l->peer_count && layout_each_partition(l, pass_between_hosts, NULL) > 0) {
    }
}
