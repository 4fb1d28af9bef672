/* The rules that move single replicas: for rack spread, to relieve disks, and to even out their numbers. */
#include "node/cluster/balancer/layout.h"
#include "proto/util/minmax.h"

enum {
    /* A disk is relieved from above the first usage down to the second, if the replicas are what fills it
     * (layout_disk_exceeds). Both limits are stricter than those of layout_fits, so no replica returns. */
    RELIEF_START_PERCENT = 85,
    RELIEF_START_FREE_PART = 2,
    RELIEF_STOP_PERCENT = 80,
    RELIEF_STOP_FREE_PART = 3,
    RELIEF_MIN_BYTES = 1 << 20, /* Smaller replicas free no noticeable space. */
    RELIEF_SIZE_STEP = 4,
};

static bool is_emptier(const struct layout_host *a, const struct layout_host *b)
{
    if (b == NULL)
        return true;
    uint64_t cost_a = layout_cost(a, a->load.replicas), cost_b = layout_cost(b, b->load.replicas);
    return cost_a < cost_b ||
           (cost_a == cost_b && layout_cost(a, a->topic_replicas) < layout_cost(b, b->topic_replicas));
}

/* ---- racks ---- */

static bool spread_replica(const struct layout *l, struct layout_partition *p, unsigned position)
{
    struct layout_host *best = NULL;
    for (unsigned i = 0; i < l->peer_count; i++) {
        struct layout_host *h = l->peers[i];
        if (is_emptier(h, best) && layout_rack_mates(p, position, h) == 0 && layout_may_move(p, position, h))
            best = h;
    }
    if (best != NULL)
        layout_put(p, position, best, MOVE_RACK_SPREAD);
    return best != NULL;
}

/* Returns the position of the replica on the fullest host that shares its rack with another, or -1. */
static int find_crowded(const struct layout_partition *p)
{
    int found = -1;
    for (unsigned i = 0; i < p->count; i++)
        if (layout_rack_mates(p, i, p->replicas[i]) > 0 &&
            (found < 0 || layout_saving(p->replicas[i], p->replicas[i]->load.replicas) >=
                              layout_saving(p->replicas[found], p->replicas[found]->load.replicas)))
            found = (int)i;
    return found;
}

static bool spread_partition(struct layout *l, struct layout_partition *p, const void *data)
{
    (void)data;
    int position = layout_is_movable(p) ? find_crowded(p) : -1;
    while (position >= 0 && spread_replica(l, p, (unsigned)position))
        position = find_crowded(p);
    return position < 0;
}

void rule_spread_over_racks(struct layout *l)
{
    (void)layout_each_partition(l, spread_partition, NULL);
}

/* ---- disks ---- */

static bool needs_relief(const struct layout_host *h)
{
    return layout_disk_exceeds(h, RELIEF_STOP_PERCENT, RELIEF_STOP_FREE_PART);
}

static void relieve_replica(const struct layout *l, struct layout_partition *p, unsigned position)
{
    struct layout_host *best = NULL;
    for (unsigned i = 0; i < l->peer_count; i++) {
        struct layout_host *h = l->peers[i];
        if ((best == NULL || h->load.bytes / h->weight < best->load.bytes / best->weight) &&
            layout_may_move(p, position, h))
            best = h;
    }
    if (best != NULL)
        layout_put(p, position, best, MOVE_DISK_USAGE);
}

/* Moves the host's replicas of at least `min_bytes`, and below `limit_bytes`, while it needs relief. */
static void relieve_size_class(const struct layout *l, const struct layout_host *h, uint64_t min_bytes,
                               uint64_t limit_bytes)
{
    for (size_t i = 0; i < l->partition_count; i++) {
        struct layout_partition *p = &l->partitions[i];
        int position = layout_position(p, h);
        if (position >= 0 && p->input->bytes >= min_bytes && p->input->bytes < limit_bytes &&
            layout_is_movable(p) && needs_relief(h))
            relieve_replica(l, p, (unsigned)position);
    }
}

/* Large replicas go first, because few moves disturb the numbers of replicas least. */
static void relieve_node(const struct layout *l, const struct layout_host *h)
{
    uint64_t limit_bytes = UINT64_MAX;
    for (uint64_t min_bytes = h->state.disk_bytes / 100; needs_relief(h) && limit_bytes > RELIEF_MIN_BYTES;
         min_bytes /= RELIEF_SIZE_STEP) {
        min_bytes = min_bytes > RELIEF_MIN_BYTES ? min_bytes : RELIEF_MIN_BYTES;
        relieve_size_class(l, h, min_bytes, limit_bytes);
        limit_bytes = min_bytes;
    }
}

static bool has_space(const struct layout *l)
{
    for (unsigned i = 0; i < l->peer_count; i++)
        if (!layout_disk_exceeds(l->peers[i], DISK_LIMIT_BALANCE, RELIEF_STOP_FREE_PART))
            return true;
    return false;
}

void rule_relieve_disks(struct layout *l)
{
    for (unsigned i = 0; i < l->peer_count; i++)
        if (layout_disk_exceeds(l->peers[i], RELIEF_START_PERCENT, RELIEF_START_FREE_PART) && has_space(l))
            relieve_node(l, l->peers[i]);
}

/* ---- numbers of replicas ----
 *
 * A replica moves only to a host where it costs less (placement_cost). Between equal hosts, that is one with
 * at least two fewer. Each move lowers the total cost, so the rule ends. The first sweeps over the partitions
 * accept only the best of such moves. */

struct sweep {
    enum { TOPIC_SPREADS, TOPIC_KEEPS_SPREAD, TOPIC_ANY } topic;
    bool crosses_share;   /* The source must be above its share, and the destination must not. */
    uint64_t total;       /* The replicas of all peers. */
    uint64_t lowest_cost; /* Of one more replica on any peer. */
};

static bool is_above_share(const struct layout *l, const struct layout_host *h, const struct sweep *sweep)
{
    return h->load.replicas > sweep->total * h->weight / l->peer_weight;
}

static bool suits_topic(const struct layout_host *from, const struct layout_host *to,
                        const struct sweep *sweep)
{
    uint64_t cost = layout_cost(to, to->topic_replicas), saving = layout_saving(from, from->topic_replicas);
    return sweep->topic == TOPIC_ANY || cost < saving ||
           (cost == saving && sweep->topic == TOPIC_KEEPS_SPREAD);
}

static bool is_source(const struct layout *l, const struct layout_host *h, const struct sweep *sweep)
{
    return layout_is_peer(h) && layout_saving(h, h->load.replicas) > sweep->lowest_cost &&
           (!sweep->crosses_share || is_above_share(l, h, sweep));
}

static struct layout_host *choose_emptier(const struct layout *l, const struct layout_partition *p,
                                          unsigned position, const struct sweep *sweep)
{
    const struct layout_host *source = p->replicas[position];
    const uint64_t saving = layout_saving(source, source->load.replicas);
    struct layout_host *best = NULL;
    for (unsigned i = 0; i < l->peer_count; i++) {
        struct layout_host *h = l->peers[i];
        if (layout_cost(h, h->load.replicas) < saving &&
            !(sweep->crosses_share && is_above_share(l, h, sweep)) && suits_topic(source, h, sweep) &&
            is_emptier(h, best) && layout_move_keeps_shares(p, position, h) &&
            layout_may_move(p, position, h))
            best = h;
    }
    return best;
}

/* Moves at most one replica of the partition: that of the fullest host for which there is a destination. */
static bool even_out_partition(struct layout *l, struct layout_partition *p, const void *data)
{
    const struct sweep *sweep = data;
    struct layout_host *destination = NULL;
    unsigned position = 0;
    if (!layout_is_movable(p))
        return false;
    for (unsigned i = 0; i < p->count; i++) {
        const struct layout_host *source = p->replicas[i];
        if (!is_source(l, source, sweep) ||
            (destination != NULL && !is_emptier(p->replicas[position], source)))
            continue;
        struct layout_host *h = choose_emptier(l, p, i, sweep);
        if (h != NULL) {
            destination = h;
            position = i;
        }
    }
    if (destination != NULL)
        layout_put(p, position, destination, MOVE_BALANCE);
    return destination != NULL;
}

/* Updates the sweep's totals. Returns true if a host could give up a replica. */
static bool take_tally(const struct layout *l, struct sweep *sweep)
{
    sweep->total = 0;
    sweep->lowest_cost = UINT64_MAX;
    for (unsigned i = 0; i < l->peer_count; i++) {
        const struct layout_host *h = l->peers[i];
        sweep->total += h->load.replicas;
        sweep->lowest_cost = min_u64(sweep->lowest_cost, layout_cost(h, h->load.replicas));
    }
    for (unsigned i = 0; i < l->peer_count; i++)
        if (is_source(l, l->peers[i], sweep))
            return true;
    return false;
}

static void repeat_sweep(struct layout *l, struct sweep sweep)
{
    while (take_tally(l, &sweep) && layout_each_partition(l, even_out_partition, &sweep) > 0) {
    }
}

void rule_even_out_replicas(struct layout *l)
{
    /* A move across the share is never made up for by another. It should spread the topic, or at least not
     * concentrate it. */
    repeat_sweep(l, (struct sweep){.topic = TOPIC_SPREADS, .crosses_share = true});
    repeat_sweep(l, (struct sweep){.topic = TOPIC_KEEPS_SPREAD, .crosses_share = true});
    repeat_sweep(l, (struct sweep){.topic = TOPIC_KEEPS_SPREAD});
    repeat_sweep(l, (struct sweep){.topic = TOPIC_ANY});
}
