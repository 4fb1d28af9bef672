#include "node/cluster/metadata/queues/routing_budget.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    UNTRACKED_COST = 100 * 1000, /* Most messages stay below this, and need no accounts. */
    GUARANTEED_COST = 1000 * 1000,
    TOTAL_COST_MAX = ROUTING_COST_MAX / 2 * 3,
    /* The last quarter of a budget is for tests up to this cost, which then outlast the user's costly ones.
     */
    CHEAP_COST = 20 * 1000,
    CHEAP_TOTAL_COST_MAX = 2 * ROUTING_COST_MAX,
    BURST_COST = 2 * ROUTING_COST_MAX,
    TIME_PER_COST = 4,
    BUCKETS = 251,
};

struct routing_account {
    uint64_t spent[ROUTING_WORK_KINDS];
};

/* The buckets are a direct-mapped cache. A collision refills one, so it never costs a user a message. */
struct routing_bucket {
    uint64_t key;
    uint64_t full_ns; /* The time at which it is full again. */
};

/* Returns 0 if the work has no bucket. */
static uint64_t bucket_key(const struct routing_budget *b, uint64_t creator, enum routing_work work)
{
    bool has_bucket = work == ROUTING_FILTERS && b->now_ns != 0 && creator != 0 && creator != b->sender;
    return has_bucket ? creator + 2 * b->sender : 0;
}

static uint64_t refill_ns(const struct routing_budget *b, uint64_t key)
{
    const struct routing_bucket *bucket = b->buckets != NULL ? &b->buckets[key % BUCKETS] : NULL;
    return bucket != NULL && bucket->key == key && bucket->full_ns > b->now_ns ? bucket->full_ns - b->now_ns
                                                                               : 0;
}

static uint64_t rest(uint64_t limit, uint64_t used)
{
    return limit - min_u64(limit, used);
}

uint64_t routing_budget_left(const struct routing_budget *b, uint64_t creator, enum routing_work work)
{
    const struct routing_account *account = id_map_find(&b->accounts, creator);
    uint64_t spent = account != NULL ? account->spent[work] : 0;
    uint64_t own = rest(work == ROUTING_KEYS ? ROUTING_COST_MAX / 2 : ROUTING_COST_MAX, spent);
    if (creator == b->sender) /* The end of this budget fails the publish, so no other user may reduce it. */
        return own;
    uint64_t cheap = min_u64(own, rest(CHEAP_TOTAL_COST_MAX, b->total));
    uint64_t left = min_u64(own, rest(TOTAL_COST_MAX, b->total));
    left = min_u64(left, rest(BURST_COST, refill_ns(b, bucket_key(b, creator, work)) / TIME_PER_COST));
    left = max_u64(left, rest(GUARANTEED_COST, spent));
    return max_u64(min_u64(max_u64(left, cheap), CHEAP_COST), rest(left, (spent + left) / 4));
}

void routing_budget_charge(struct routing_budget *b, uint64_t creator, enum routing_work work, uint64_t cost)
{
    b->total += cost;
    if (b->total <= UNTRACKED_COST)
        return;
    struct routing_account *account = id_map_find(&b->accounts, creator);
    if (account == NULL)
        id_map_add(&b->accounts, creator, account = memory_zalloc(sizeof *account));
    uint64_t excess = rest(cost, rest(GUARANTEED_COST, account->spent[work])),
             key = bucket_key(b, creator, work);
    account->spent[work] += cost;
    if (excess == 0 || key == 0 || cost <= CHEAP_COST)
        return;
    if (b->buckets == NULL)
        b->buckets = memory_zalloc(BUCKETS * sizeof *b->buckets);
    uint64_t full_ns = b->now_ns + refill_ns(b, key) + excess * TIME_PER_COST;
    b->buckets[key % BUCKETS] = (struct routing_bucket){key, full_ns};
}

void routing_budget_begin(struct routing_budget *b, uint64_t sender, uint64_t now_ns)
{
    if (b->accounts.count > 0) {
        size_t cursor = 0;
        for (void *account; (account = id_map_next(&b->accounts, &cursor)) != NULL;)
            free(account);
        id_map_close(&b->accounts);
    }
    *b = (struct routing_budget){sender, now_ns, .buckets = b->buckets};
}

void routing_budget_close(struct routing_budget *b)
{
    routing_budget_begin(b, 0, 0);
    free(b->buckets);
}
