/* The rules that move single replicas: for rack spread, to relieve disks, and to even out their numbers. */
#include "node/cluster/balancer/layout.h"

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

static bool is_emptier(const struct layout_node *a, const struct layout_node *b)
{
    return b == NULL || a->load.replicas < b->load.replicas ||
           (a->load.replicas == b->load.replicas && a->topic_replicas < b->topic_replicas);
}

/* ---- racks ---- */

static bool spread_replica(const struct layout *l, struct layout_partition *p, unsigned position)
{
    struct layout_node *best = NULL;
    for (unsigned i = 0; i < l->peer_count; i++) {
        struct layout_node *n = l->peers[i];
        if (is_emptier(n, best) && layout_rack_mates(p, position, n) == 0 && layout_may_move(p, position, n))
            best = n;
    }
    if (best != NULL)
        layout_put(p, position, best, MOVE_RACK_SPREAD);
    return best != NULL;
}

/* Returns the position of the replica on the fullest node that shares its rack with another, or -1. */
static int find_crowded(const struct layout_partition *p)
{
    int found = -1;
    for (unsigned i = 0; i < p->count; i++)
        if (layout_rack_mates(p, i, p->replicas[i]) > 0 &&
            (found < 0 || p->replicas[i]->load.replicas >= p->replicas[found]->load.replicas))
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

static bool needs_relief(const struct layout_node *n)
{
    return layout_disk_exceeds(n, RELIEF_STOP_PERCENT, RELIEF_STOP_FREE_PART);
}

static void relieve_replica(const struct layout *l, struct layout_partition *p, unsigned position)
{
    struct layout_node *best = NULL;
    for (unsigned i = 0; i < l->peer_count; i++) {
        struct layout_node *n = l->peers[i];
        if ((best == NULL || n->load.bytes < best->load.bytes) && layout_may_move(p, position, n))
            best = n;
    }
    if (best != NULL)
        layout_put(p, position, best, MOVE_DISK_USAGE);
}

/* Moves the node's replicas of at least `min_bytes`, and below `limit_bytes`, while it needs relief. */
static void relieve_size_class(const struct layout *l, const struct layout_node *n, uint64_t min_bytes,
                               uint64_t limit_bytes)
{
    for (size_t i = 0; i < l->partition_count; i++) {
        struct layout_partition *p = &l->partitions[i];
        int position = layout_position(p, n);
        if (position >= 0 && p->input->bytes >= min_bytes && p->input->bytes < limit_bytes &&
            layout_is_movable(p) && needs_relief(n))
            relieve_replica(l, p, (unsigned)position);
    }
}

/* Large replicas go first, because few moves disturb the numbers of replicas least. */
static void relieve_node(const struct layout *l, const struct layout_node *n)
{
    uint64_t limit_bytes = UINT64_MAX;
    for (uint64_t min_bytes = n->input->disk_bytes / 100; needs_relief(n) && limit_bytes > RELIEF_MIN_BYTES;
         min_bytes /= RELIEF_SIZE_STEP) {
        min_bytes = min_bytes > RELIEF_MIN_BYTES ? min_bytes : RELIEF_MIN_BYTES;
        relieve_size_class(l, n, min_bytes, limit_bytes);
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
 * A replica moves only to a node that has at least two fewer. That lowers the sum of the squared counts, so
 * the rule ends. The first sweeps over the partitions accept only the best of such moves. */

struct sweep {
    /* The source must have this many more replicas of the topic than the destination. */
    int64_t topic_gain_min;
    uint32_t source_min; /* Limits on the nodes' numbers of replicas. */
    uint32_t destination_max;
};

static struct layout_node *choose_emptier(const struct layout *l, const struct layout_partition *p,
                                          unsigned position, const struct sweep *sweep)
{
    const struct layout_node *source = p->replicas[position];
    struct layout_node *best = NULL;
    for (unsigned i = 0; i < l->peer_count; i++) {
        struct layout_node *n = l->peers[i];
        if (n->load.replicas + 2 <= source->load.replicas && n->load.replicas <= sweep->destination_max &&
            (int64_t)source->topic_replicas - n->topic_replicas >= sweep->topic_gain_min &&
            is_emptier(n, best) && layout_may_move(p, position, n))
            best = n;
    }
    return best;
}

/* Moves at most one replica of the partition: that of the fullest node for which there is a destination. */
static bool even_out_partition(struct layout *l, struct layout_partition *p, const void *data)
{
    const struct sweep *sweep = data;
    struct layout_node *destination = NULL;
    unsigned position = 0;
    if (!layout_is_movable(p))
        return false;
    for (unsigned i = 0; i < p->count; i++) {
        const struct layout_node *source = p->replicas[i];
        if (source->load.replicas < sweep->source_min || !layout_is_peer(source) ||
            (destination != NULL && !is_emptier(p->replicas[position], source)))
            continue;
        struct layout_node *n = choose_emptier(l, p, i, sweep);
        if (n != NULL) {
            destination = n;
            position = i;
        }
    }
    if (destination != NULL)
        layout_put(p, position, destination, MOVE_BALANCE);
    return destination != NULL;
}

struct census {
    uint32_t min;
    uint32_t max;
    uint32_t mean; /* Rounded down. */
};

static struct census take_census(const struct layout *l)
{
    struct census census = {.min = UINT32_MAX};
    uint64_t sum = 0;
    for (unsigned i = 0; i < l->peer_count; i++) {
        uint32_t replicas = l->peers[i]->load.replicas;
        census.min = replicas < census.min ? replicas : census.min;
        census.max = replicas > census.max ? replicas : census.max;
        sum += replicas;
    }
    census.mean = (uint32_t)(sum / l->peer_count);
    return census;
}

static void repeat_sweep(struct layout *l, struct sweep sweep)
{
    struct census census;
    do {
        census = take_census(l);
        sweep.source_min = sweep.source_min > census.min + 2 ? sweep.source_min : census.min + 2;
    } while (census.max >= sweep.source_min && layout_each_partition(l, even_out_partition, &sweep) > 0);
}

void rule_even_out_replicas(struct layout *l)
{
    uint32_t mean = take_census(l).mean;
    /* A move across the mean is never made up for by another. It should spread the topic, or at least not
     * concentrate it. */
    repeat_sweep(l, (struct sweep){2, mean + 1, mean});
    repeat_sweep(l, (struct sweep){1, mean + 1, mean});
    repeat_sweep(l, (struct sweep){1, 0, UINT32_MAX});
    repeat_sweep(l, (struct sweep){INT64_MIN, 0, UINT32_MAX});
}
