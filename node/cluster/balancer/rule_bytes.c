/* The rule that evens out the bytes. It exchanges a large replica of a heavy node for a small one of a light
 * node, so the numbers of replicas stay as they are.
 *
 * Sizes change all the time, and three margins keep that from causing moves back and forth: the rule starts
 * at the tolerance and continues to half of it, an exchange leaves a quarter of the difference between the
 * two nodes, and the large replica has at least twice the size of the small one. */
#include "node/cluster/balancer/layout.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    TOLERANCE_PERCENT = 10,
    TOLERANCE_MIN_BYTES = 512 << 20, /* Small clusters are not worth any move. */
    GAIN_MIN_PART = 4, /* An exchange gains at least the size of an average replica divided by this. */
};

/* A node's movable partitions when the rule began, sorted by size. */
struct stock {
    struct layout_node *node;
    struct layout_partition **partitions;
    size_t count;
};

static int compare_sizes(const void *a, const void *b)
{
    const struct balance_partition *left = (*(struct layout_partition *const *)a)->input;
    const struct balance_partition *right = (*(struct layout_partition *const *)b)->input;
    if (left->bytes != right->bytes)
        return left->bytes < right->bytes ? -1 : 1;
    return left->raft_group_id < right->raft_group_id ? -1 : left->raft_group_id > right->raft_group_id;
}

/* Returns one stock for each node of the layout, in the same order. */
static struct stock *stocks_create(const struct layout *l)
{
    struct stock *stocks = memory_zalloc(l->node_count * sizeof *stocks);
    for (unsigned i = 0; i < l->node_count; i++) {
        stocks[i].node = &l->nodes[i];
        stocks[i].partitions = memory_alloc((l->nodes[i].load.replicas + 1) * sizeof *stocks[i].partitions);
    }
    for (size_t i = 0; i < l->partition_count; i++) {
        struct layout_partition *p = &l->partitions[i];
        for (unsigned k = 0; k < p->count && layout_is_movable(p); k++) {
            struct stock *stock = &stocks[p->replicas[k] - l->nodes];
            stock->partitions[stock->count++] = p;
        }
    }
    for (unsigned i = 0; i < l->node_count; i++)
        qsort(stocks[i].partitions, stocks[i].count, sizeof *stocks[i].partitions, compare_sizes);
    return stocks;
}

static void stocks_destroy(struct stock *stocks, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        free(stocks[i].partitions);
    free(stocks);
}

static uint64_t distance(uint64_t a, uint64_t b)
{
    return a > b ? a - b : b - a;
}

static bool may_move(const struct layout_partition *p, const struct layout_node *from,
                     const struct layout_node *to)
{
    int position = layout_position(p, from);
    return position >= 0 && layout_may_move(p, (unsigned)position, to);
}

static void move(struct layout_partition *p, const struct layout_node *from, struct layout_node *to)
{
    layout_put(p, (unsigned)layout_position(p, from), to, MOVE_BALANCE);
}

struct goal {
    uint64_t mean;
    uint64_t tolerance;
    uint64_t gain_min_bytes;
    const struct layout_node *node; /* The node that is being brought to the mean. */
};

static bool is_reached(const struct goal *goal)
{
    return distance(goal->node->load.bytes, goal->mean) <= goal->tolerance / 2;
}

/* Pairs the largest suitable replicas of `heavy` with the smallest ones of `light`. */
static void exchange(const struct stock *heavy, const struct stock *light, const struct goal *goal)
{
    size_t large_end = heavy->count;
    size_t small_at = 0;
    while (large_end > 0 && small_at < light->count && !is_reached(goal) &&
           heavy->node->load.bytes > light->node->load.bytes + goal->tolerance) {
        struct layout_partition *large = heavy->partitions[large_end - 1];
        struct layout_partition *small = light->partitions[small_at];
        uint64_t difference = heavy->node->load.bytes - light->node->load.bytes;
        if (large->input->bytes < 2 * small->input->bytes + goal->gain_min_bytes)
            return;
        if (!may_move(small, light->node, heavy->node)) {
            small_at++;
            continue;
        }
        large_end--;
        if (large->input->bytes - small->input->bytes <= difference / 4 * 3 &&
            may_move(large, heavy->node, light->node)) {
            move(large, heavy->node, light->node);
            move(small, light->node, heavy->node);
        }
    }
}

static int compare_bytes(const void *a, const void *b)
{
    const struct layout_node *left = *(struct layout_node *const *)a;
    const struct layout_node *right = *(struct layout_node *const *)b;
    if (left->load.bytes != right->load.bytes)
        return left->load.bytes < right->load.bytes ? -1 : 1;
    return left->input->id < right->input->id ? -1 : left->input->id > right->input->id;
}

/* Tries the other nodes as partners, beginning at the opposite extreme. */
static void approach_mean(const struct layout *l, const struct stock *stocks, const struct goal *goal)
{
    struct layout_node **sorted = memory_dup(l->peers, l->peer_count * sizeof *sorted);
    const struct stock *own = &stocks[goal->node - l->nodes];
    bool is_heavy = goal->node->load.bytes > goal->mean;
    qsort(sorted, l->peer_count, sizeof *sorted, compare_bytes);
    for (unsigned i = 0; i < l->peer_count; i++) {
        const struct stock *partner = &stocks[sorted[is_heavy ? i : l->peer_count - 1 - i] - l->nodes];
        exchange(is_heavy ? own : partner, is_heavy ? partner : own, goal);
    }
    free(sorted);
}

void rule_even_out_bytes(struct layout *l)
{
    struct goal goal = {0};
    struct stock *stocks = NULL;
    uint64_t bytes = 0;
    uint64_t replicas = 0;
    for (unsigned i = 0; i < l->peer_count; i++) {
        bytes += l->peers[i]->load.bytes;
        replicas += l->peers[i]->load.replicas;
    }
    goal.mean = bytes / l->peer_count;
    goal.gain_min_bytes = 1 + bytes / (replicas + 1) / GAIN_MIN_PART;
    goal.tolerance = goal.mean / 100 * TOLERANCE_PERCENT;
    goal.tolerance = goal.tolerance > TOLERANCE_MIN_BYTES ? goal.tolerance : TOLERANCE_MIN_BYTES;
    for (unsigned i = 0; i < l->peer_count; i++) {
        goal.node = l->peers[i];
        if (distance(goal.node->load.bytes, goal.mean) <= goal.tolerance)
            continue;
        stocks = stocks != NULL ? stocks : stocks_create(l);
        approach_mean(l, stocks, &goal);
    }
    if (stocks != NULL)
        stocks_destroy(stocks, l->node_count);
}
