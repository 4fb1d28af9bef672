/* The rule that evens out the cores of each host. It keeps a partition's hosts, so it also applies to pinned
 * partitions.
 *
 * The partitions of one topic tend to have the same load, so the rule first spreads each topic, and then
 * evens out the totals with moves that concentrate no topic. Such a move always exists: a core with more
 * replicas than another has more of some topic. Each move lowers the sum of the squared counts of its topic,
 * or keeps that and lowers the sum for the totals, so the rule ends. */
#include "node/cluster/balancer/layout.h"

static bool is_gain(const struct layout_core *from, const struct layout_core *to, bool evens_totals)
{
    return to->topic_replicas + 2 <= from->topic_replicas ||
           (evens_totals && to->topic_replicas < from->topic_replicas &&
            to->load.replicas + 2 <= from->load.replicas);
}

/* Leaders that are spread here need no change of leadership later, and a pinned one gets none. */
static bool is_better(const struct layout_core *a, const struct layout_core *b, bool leads)
{
    if (a->topic_replicas != b->topic_replicas)
        return a->topic_replicas < b->topic_replicas;
    if (a->load.replicas != b->load.replicas)
        return a->load.replicas < b->load.replicas;
    return leads ? a->load.leaders < b->load.leaders : a->load.leaders > b->load.leaders;
}

struct sweep {
    bool evens_totals;
    /* The leaders go first, and only to cores that lead fewer. The followers then fill up the cores. */
    enum { LEADERS, FOLLOWERS, ALL } replicas;
};

static bool is_visited(unsigned position, const struct sweep *sweep)
{
    return sweep->replicas == ALL || (position == 0) == (sweep->replicas == LEADERS);
}

static bool move_replica(struct layout_partition *p, unsigned position, const struct sweep *sweep)
{
    const struct layout_core *from = p->cores[position];
    struct layout_core *best = NULL;
    for (struct layout_core *to = from->host->cores; to != NULL; to = to->next)
        if (is_gain(from, to, sweep->evens_totals) && (best == NULL || is_better(to, best, position == 0)) &&
            (sweep->replicas != LEADERS || to->load.leaders + 2 <= from->load.leaders) &&
            layout_fits_core(p, to, DISK_LIMIT_BALANCE))
            best = to;
    if (best != NULL)
        layout_put_core(p, position, best, MOVE_CORES);
    return best != NULL;
}

static bool even_out_partition(struct layout *l, struct layout_partition *p, const void *data)
{
    (void)l;
    const struct sweep *sweep = data;
    bool has_moved = false;
    if (p->input->move != NULL || layout_needs_replacement(p))
        return false;
    for (unsigned i = 0; i < p->count; i++)
        if (is_visited(i, sweep) && layout_is_peer(p->replicas[i]) && move_replica(p, i, sweep))
            has_moved = true;
    return has_moved;
}

void rule_even_out_cores(struct layout *l)
{
    static const struct sweep sweeps[] = {{false, LEADERS}, {false, FOLLOWERS}, {false, ALL},
                                          {true, LEADERS},  {true, FOLLOWERS},  {true, ALL}};
    for (size_t i = 0; i < sizeof sweeps / sizeof sweeps[0] && l->peer_weight > l->peer_count; i++)
        while (layout_each_partition(l, even_out_partition, &sweeps[i]) > 0) {
        }
}
