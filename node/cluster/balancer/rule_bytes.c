/* The rule that evens out the bytes. It exchanges a large replica of a heavy host for a small one of a light
 * host, so the numbers of replicas stay as they are. The cores of a host share its disk, so only hosts
 * matter.
 *
 * Sizes change all the time, and three margins keep that from causing moves back and forth: the rule starts
 * at the tolerance and continues to half of it, an exchange leaves a quarter of the difference between the
 * two hosts, and the large replica has at least twice the size of the small one. */
#include "node/cluster/balancer/layout.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    TOLERANCE_PERCENT = 10,
    TOLERANCE_MIN_BYTES = 512 << 20, /* Small clusters are not worth any move. */
    GAIN_MIN_PART = 4, /* An exchange gains at least the size of an average replica divided by this. */
};

/* A host's movable partitions when the rule began, sorted by size. */
struct stock {
    struct layout_host *host;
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

/* Returns one stock for each host of the layout, in the same order. */
static struct stock *stocks_create(const struct layout *l)
{
    struct stock *stocks = memory_zalloc(l->host_count * sizeof *stocks);
    for (unsigned i = 0; i < l->host_count; i++) {
        stocks[i].host = &l->hosts[i];
        stocks[i].partitions = memory_alloc((l->hosts[i].load.replicas + 1) * sizeof *stocks[i].partitions);
    }
    for (size_t i = 0; i < l->partition_count; i++) {
        struct layout_partition *p = &l->partitions[i];
        for (unsigned k = 0; k < p->count && layout_is_movable(p); k++) {
            struct stock *stock = &stocks[p->replicas[k] - l->hosts];
            stock->partitions[stock->count++] = p;
        }
    }
    for (unsigned i = 0; i < l->host_count; i++)
        qsort(stocks[i].partitions, stocks[i].count, sizeof *stocks[i].partitions, compare_sizes);
    return stocks;
}

static void stocks_destroy(struct stock *stocks, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        free(stocks[i].partitions);
    free(stocks);
}

/* `other` is the partition that would move in the opposite direction. */
static bool may_move(const struct layout_partition *p, const struct layout_partition *other,
                     const struct layout_host *from, const struct layout_host *to)
{
    int position = layout_position(p, from);
    bool is_made_up = p->input->topic == other->input->topic && (position == 0) == (other->replicas[0] == to);
    return position >= 0 && layout_may_move(p, (unsigned)position, to) &&
           (is_made_up || layout_move_keeps_shares(p, (unsigned)position, to));
}

static void move(struct layout_partition *p, const struct layout_host *from, struct layout_host *to)
{
    layout_put(p, (unsigned)layout_position(p, from), to, MOVE_BALANCE);
}

struct goal {
    uint64_t bytes_per_core;
    uint64_t tolerance;
    uint64_t gain_min_bytes;
    const struct layout_host *host; /* The host that is being brought to its share. */
};

/* Returns by how much the host's bytes exceed its share. */
static int64_t excess(const struct layout_host *h, const struct goal *goal)
{
    return (int64_t)h->load.bytes - (int64_t)(goal->bytes_per_core * h->weight);
}

static bool is_within(const struct goal *goal, uint64_t tolerance)
{
    return (uint64_t)llabs(excess(goal->host, goal)) <= tolerance;
}

/* Pairs the largest suitable replicas of `heavy` with the smallest ones of `light`. */
static void exchange(const struct stock *heavy, const struct stock *light, const struct goal *goal)
{
    size_t large_end = heavy->count;
    size_t small_at = 0;
    while (large_end > 0 && small_at < light->count && !is_within(goal, goal->tolerance / 2) &&
           excess(heavy->host, goal) > excess(light->host, goal) + (int64_t)goal->tolerance) {
        struct layout_partition *large = heavy->partitions[large_end - 1];
        struct layout_partition *small = light->partitions[small_at];
        uint64_t difference = (uint64_t)(excess(heavy->host, goal) - excess(light->host, goal));
        if (large->input->bytes < 2 * small->input->bytes + goal->gain_min_bytes)
            return;
        if (!may_move(small, large, light->host, heavy->host)) {
            small_at++;
            continue;
        }
        large_end--;
        if (large->input->bytes - small->input->bytes <= difference / 4 * 3 &&
            may_move(large, small, heavy->host, light->host)) {
            move(large, heavy->host, light->host);
            move(small, light->host, heavy->host);
        }
    }
}

static int compare_bytes(const void *a, const void *b)
{
    const struct layout_host *left = *(struct layout_host *const *)a;
    const struct layout_host *right = *(struct layout_host *const *)b;
    uint64_t left_bytes = left->load.bytes / left->weight, right_bytes = right->load.bytes / right->weight;
    if (left_bytes != right_bytes)
        return left_bytes < right_bytes ? -1 : 1;
    return left->state.id < right->state.id ? -1 : left->state.id > right->state.id;
}

/* Tries the other hosts as partners, beginning at the opposite extreme. */
static void approach_share(const struct layout *l, const struct stock *stocks, const struct goal *goal)
{
    struct layout_host **sorted = memory_dup(l->peers, l->peer_count * sizeof *sorted);
    const struct stock *own = &stocks[goal->host - l->hosts];
    bool is_heavy = excess(goal->host, goal) > 0;
    qsort(sorted, l->peer_count, sizeof *sorted, compare_bytes);
    for (unsigned i = 0; i < l->peer_count; i++) {
        const struct stock *partner = &stocks[sorted[is_heavy ? i : l->peer_count - 1 - i] - l->hosts];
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
    goal.bytes_per_core = bytes / l->peer_weight;
    goal.gain_min_bytes = 1 + bytes / (replicas + 1) / GAIN_MIN_PART;
    goal.tolerance = bytes / l->peer_count / 100 * TOLERANCE_PERCENT;
    goal.tolerance = goal.tolerance > TOLERANCE_MIN_BYTES ? goal.tolerance : TOLERANCE_MIN_BYTES;
    for (unsigned i = 0; i < l->peer_count; i++) {
        goal.host = l->peers[i];
        if (is_within(&goal, goal.tolerance))
            continue;
        stocks = stocks != NULL ? stocks : stocks_create(l);
        approach_share(l, stocks, &goal);
    }
    if (stocks != NULL)
        stocks_destroy(stocks, l->host_count);
}
