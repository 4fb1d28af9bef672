/* The accounts of a pool, and the rule for their shares; see fair_pool.h. */
#include "node/security/fair_pool.h"
#include "node/base/assert.h"
#include "node/base/id_map.h"
#include "node/env/env.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/security/user_tag.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RESERVE_DIVISOR = 16, GUARANTEE_DIVISOR = 4 };

/* Parts of user_bytes. A user may always hold the first in all pools together, and the second in each pool.
 */
enum { MEMORY_GUARANTEE_DIVISOR = 4, POOL_GUARANTEE_DIVISOR = 128 };

struct fair_account {
    UT_hash_handle hh;
    struct fair_pool *pool;
    uint64_t held;
    struct fair_hold memory; /* Repeats `held` in user_bytes. Closed unless the pool is memory. */
    size_t holds;
    bool is_everyone;
    struct list waiters;
    struct list waiting_node; /* Link in the pool's `waiting`. */
    char user[];
};

static struct fair_account *find(const struct fair_pool *pool, const char *user)
{
    struct fair_account *account;
    HASH_FIND_STR(pool->accounts, user, account);
    return account;
}

/* ---- the rule ---- */

static uint64_t minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint64_t left_by(uint64_t capacity, uint64_t others, bool is_admin)
{
    return minus(capacity - (is_admin ? 0 : capacity / RESERVE_DIVISOR), others);
}

uint64_t fair_share(uint64_t capacity, uint64_t others, bool is_admin)
{
    uint64_t left = left_by(capacity, others, is_admin);
    return left - left / 4;
}

bool fair_holding_is_large(uint64_t held, uint64_t capacity)
{
    return held > 0 && held >= capacity / RESERVE_DIVISOR;
}

uint64_t fair_pool_capacity(const struct fair_pool *pool)
{
    return pool->limit == LIMIT_IDS ? pool->capacity
                                    : min_u64(pool->capacity, limit_value(pool->env, pool->limit));
}

static bool is_everyone(const struct fair_pool *pool, const char *user)
{
    return strcmp(user, FAIR_EVERYONE) == 0 || env_sabotaged(pool->env, SABOTAGE_SHARE_IGNORED);
}

static const struct fair_pool *memory_table(struct env *env)
{
    return id_map_find(limit_pools(env, LIMIT_USER_BYTES), (uintptr_t)env);
}

uint64_t fair_memory_used(struct env *env)
{
    return memory_table(env) != NULL ? memory_table(env)->used : 0;
}

/* `total` is an account of user_bytes, or NULL. Below the guarantee, the largest legal request stays
 * possible. */
static uint64_t total_room(const struct fair_account *total)
{
    if (total == NULL)
        return UINT64_MAX;
    uint64_t capacity = limit_value(total->pool->env, LIMIT_USER_BYTES);
    if (total->held < capacity / MEMORY_GUARANTEE_DIVISOR)
        return UINT64_MAX;
    return minus(fair_share(capacity, total->pool->used - total->held, true), total->held);
}

/* Returns what user_bytes lets the user add to a pool in which it has `held`. */
static uint64_t memory_room(const struct fair_account *total, uint64_t held)
{
    uint64_t room = total_room(total);
    if (room == UINT64_MAX)
        return room;
    return max_u64(room, minus(fair_pool_capacity(total->pool) / POOL_GUARANTEE_DIVISOR, held));
}

static struct fair_account *find_total(const struct fair_pool *pool, const char *user)
{
    const struct fair_pool *table = pool->is_memory ? memory_table(pool->env) : NULL;
    return table != NULL ? find(table, user) : NULL;
}

bool fair_hold_lacks_memory(const struct fair_hold *hold)
{
    const struct fair_account *account = hold->account;
    return account != NULL && total_room(account->pool->is_memory ? account->memory.account : account) == 0;
}

static uint64_t own_room(const struct fair_pool *pool, const char *user, bool is_admin)
{
    if (pool->used == 0)
        return UINT64_MAX;
    if (is_everyone(pool, user))
        return minus(fair_pool_capacity(pool), pool->used);
    const struct fair_account *account = find(pool, user);
    if (account == NULL || account->held == 0)
        return left_by(fair_pool_capacity(pool), pool->used, is_admin);
    return minus(fair_share(fair_pool_capacity(pool), pool->used - account->held, is_admin), account->held);
}

uint64_t fair_pool_room(const struct fair_pool *pool, const char *user, bool is_admin)
{
    const struct fair_account *total = find_total(pool, user);
    const struct fair_account *account = total != NULL ? find(pool, user) : NULL;
    return min_u64(own_room(pool, user, is_admin), memory_room(total, account != NULL ? account->held : 0));
}

/* A full pool also denies the users who hold little, and the status must not blame them. */
static bool is_large_user(const struct fair_account *account)
{
    return account != NULL && !account->is_everyone && account->held > 0 &&
           account->pool->limit != LIMIT_IDS &&
           account->held >= account->pool->used / HASH_COUNT(account->pool->accounts);
}

static void report_user(const struct fair_account *account)
{
    if (is_large_user(account))
        limit_share_reached(account->pool->env, account->pool->limit, account->user);
}

bool fair_pool_take(struct fair_pool *pool, const char *user, bool is_admin, uint64_t amount,
                    struct fair_hold *hold)
{
    if (amount > fair_pool_room(pool, user, is_admin)) {
        bool lacks_memory = amount <= own_room(pool, user, is_admin);
        pool->denied_limit = lacks_memory ? LIMIT_USER_BYTES : pool->limit;
        if (pool->limit != LIMIT_IDS)
            limit_reached(pool->env, pool->denied_limit);
        report_user(lacks_memory ? find_total(pool, user) : find(pool, user));
        return false;
    }
    fair_hold_open(hold, pool, user);
    fair_hold_set(hold, amount);
    return true;
}

bool fair_hold_must_wait(const struct fair_hold *hold, uint64_t more, bool is_pool_full)
{
    const struct fair_account *account = hold->account;
    if (account == NULL || account->is_everyone)
        return is_pool_full;
    const struct fair_pool *pool = account->pool;
    uint64_t wanted = account->held + more;
    if (more >= memory_room(account->memory.account, account->held)) {
        if (is_large_user(account->memory.account))
            limit_share_delayed(pool->env, LIMIT_USER_BYTES, account->user);
        return true;
    }
    bool must_wait =
        wanted > fair_pool_capacity(pool) / GUARANTEE_DIVISOR / HASH_COUNT(pool->accounts) &&
        (is_pool_full || wanted > fair_share(fair_pool_capacity(pool), pool->used - account->held, true));
    if (must_wait && is_large_user(account))
        limit_share_delayed(pool->env, pool->limit, account->user);
    return must_wait;
}

/* ---- holds ---- */

void fair_hold_open(struct fair_hold *hold, struct fair_pool *pool, const char *user)
{
    if (is_everyone(pool, user))
        user = FAIR_EVERYONE;
    struct fair_account *account = find(pool, user);
    if (account == NULL) {
        account = memory_zalloc(sizeof(*account) + strlen(user) + 1);
        strcpy(account->user, user);
        account->pool = pool;
        account->is_everyone = is_everyone(pool, user);
        if (pool->is_memory && !account->is_everyone)
            fair_table_open(&account->memory, pool->env, LIMIT_USER_BYTES, NULL, user);
        list_init(&account->waiters);
        list_init(&account->waiting_node);
        HASH_ADD_KEYPTR(hh, pool->accounts, account->user, strlen(user), account);
    }
    fair_hold_copy(hold, &(struct fair_hold){.account = account});
}

const char *fair_hold_user(const struct fair_hold *hold)
{
    return hold->account != NULL ? hold->account->user : NULL;
}

void fair_hold_copy(struct fair_hold *hold, const struct fair_hold *other)
{
    ASSERT(hold->account == NULL);
    *hold = (struct fair_hold){.account = other->account};
    if (hold->account != NULL)
        hold->account->holds++;
}

void fair_hold_set(struct fair_hold *hold, uint64_t amount)
{
    struct fair_account *account = hold->account;
    if (account == NULL)
        return;
    account->held += amount - hold->amount;
    account->pool->used += amount - hold->amount;
    hold->amount = amount;
    fair_hold_set(&account->memory, account->held);
}

void fair_hold_close(struct fair_hold *hold)
{
    struct fair_account *account = hold->account;
    fair_hold_set(hold, 0);
    hold->account = NULL;
    if (account == NULL || --account->holds > 0)
        return;
    ASSERT(list_empty(&account->waiters));
    fair_hold_close(&account->memory);
    list_remove(&account->waiting_node);
    struct fair_pool *pool = account->pool;
    HASH_DEL(pool->accounts, account);
    free(account);
    if (pool->table != NULL && pool->accounts == NULL) {
        id_map_remove(limit_pools(pool->env, pool->limit), (uintptr_t)pool->table);
        free(pool);
    }
}

uint64_t fair_hold_room(const struct fair_hold *hold)
{
    const struct fair_account *account = hold->account;
    const struct fair_pool *pool = account->pool;
    uint64_t others = pool->used - account->held;
    uint64_t room = minus(account->is_everyone ? minus(fair_pool_capacity(pool), others)
                                               : fair_share(fair_pool_capacity(pool), others, true),
                          account->held);
    return min_u64(room, memory_room(account->memory.account, account->held));
}

bool fair_hold_admits(const struct fair_hold *hold, uint64_t more)
{
    if (hold->account == NULL || hold->account->held + more == 0)
        return true;
    const struct fair_pool *pool = hold->account->pool;
    if (!fair_hold_must_wait(hold, more, pool->used + more > fair_pool_capacity(pool)))
        return true;
    fair_hold_deny(hold);
    return false;
}

/* ---- waiters ---- */

void fair_hold_enqueue(const struct fair_hold *hold, struct list *node)
{
    struct fair_account *account = hold->account;
    if (account->pool->limit != LIMIT_IDS)
        limit_reached(account->pool->env, account->pool->limit);
    list_push(&account->waiters, node);
    if (list_empty(&account->waiting_node))
        list_push(&account->pool->waiting, &account->waiting_node);
}

bool fair_hold_has_waiters(const struct fair_hold *hold)
{
    return !list_empty(&hold->account->waiters);
}

bool fair_pool_may_have_waiters(const struct fair_pool *pool)
{
    return !list_empty(&pool->waiting);
}

bool fair_pool_serve(struct fair_pool *pool, bool (*serve)(struct list *node, void *data), void *data)
{
    struct list turns;
    list_move(&pool->waiting, &turns);
    while (!list_empty(&turns)) {
        struct fair_account *account = LIST_ITEM(list_first(&turns), struct fair_account, waiting_node);
        struct fair_hold pin = {0}; /* `serve` may close the user's last hold. */
        fair_hold_copy(&pin, &(struct fair_hold){.account = account});
        bool is_served = !list_empty(&account->waiters) && serve(list_first(&account->waiters), data);
        list_remove(&account->waiting_node);
        if (!list_empty(&account->waiters))
            list_push(is_served ? &turns : &pool->waiting, &account->waiting_node);
        fair_hold_close(&pin);
    }
    return fair_pool_may_have_waiters(pool);
}

/* ---- the pool ---- */

static uint64_t read_used(const void *data, enum limit_id id)
{
    (void)id;
    return ((const struct fair_pool *)data)->used;
}

static double read_largest(void *data)
{
    const struct fair_pool *pool = data;
    uint64_t largest = 0;
    for (const struct fair_account *account = pool->accounts; account != NULL; account = account->hh.next)
        largest = max_u64(largest, account->held);
    return (double)largest;
}

/* The name decides, because it is a public interface, whereas the unit may be reworded. */
static bool counts_memory(const struct limit_spec *spec)
{
    const char *suffix = strrchr(spec->name, '_');
    bool is_memory = suffix != NULL && strcmp(suffix, "_bytes") == 0;
    ASSERT(is_memory == (strstr(spec->unit, "bytes") != NULL));
    return is_memory;
}

void fair_pool_init(struct fair_pool *pool, struct env *env, struct metrics *metrics, unsigned limit)
{
    *pool = (struct fair_pool){.limit = limit, .denied_limit = limit, .env = env};
    list_init(&pool->waiting);
    if (limit == LIMIT_IDS)
        return;
    pool->capacity = limit_value(NULL, limit);
    pool->is_memory = counts_memory(limit_spec(limit));
    limit_watch(env, limit, read_used, pool);
    id_map_set(limit_pools(env, limit), (uintptr_t)pool, pool);
    if (metrics == NULL)
        return;
    char labels[64];
    snprintf(labels, sizeof(labels), "limit=\"%s\"", limit_spec(limit)->name);
    pool->has_metrics = true;
    metrics_add_gauge(metrics, &pool->largest_metric, "flotilla_pool_largest_use",
                      "The most that one user holds of a pool.", labels, read_largest, pool);
}

void fair_pool_resize(struct fair_pool *pool, uint64_t capacity)
{
    pool->capacity = capacity;
    (void)limit_configure(pool->env, pool->limit, capacity);
}

void fair_pool_drop_holds(struct fair_pool *pool)
{
    while (pool->accounts != NULL) {
        struct fair_account *account = pool->accounts;
        fair_hold_close(&account->memory);
        HASH_DEL(pool->accounts, account);
        free(account);
    }
}

void fair_pool_close(struct fair_pool *pool)
{
    ASSERT(pool->accounts == NULL);
    if (pool->limit != LIMIT_IDS) {
        limit_unwatch(pool->env, pool);
        id_map_set(limit_pools(pool->env, pool->limit), (uintptr_t)pool, NULL);
    }
    if (pool->has_metrics)
        metrics_remove(&pool->largest_metric);
}

/* ---- shares of tables ---- */

void fair_table_open(struct fair_hold *hold, struct env *env, unsigned limit, const void *table,
                     const char *user)
{
    if (!limit_has_shares(env) || env_sabotaged(env, SABOTAGE_SHARE_IGNORED))
        return;
    table = table != NULL ? table : env;
    struct fair_pool *pool = id_map_find(limit_pools(env, limit), (uintptr_t)table);
    if (pool == NULL) {
        pool = memory_alloc(sizeof(*pool));
        *pool = (struct fair_pool){.capacity = UINT64_MAX, .limit = limit, .env = env, .table = table};
        list_init(&pool->waiting);
        id_map_add(limit_pools(env, limit), (uintptr_t)table, pool);
    }
    struct fair_hold moved = {0};
    fair_hold_open(&moved, pool, user != NULL ? limit_account_of(env, user) : FAIR_EVERYONE);
    fair_hold_set(&moved, hold->amount);
    fair_hold_close(hold);
    *hold = moved;
}

bool fair_table_take(struct fair_hold *hold, struct env *env, unsigned limit, const void *table,
                     const char *user, uint64_t amount)
{
    fair_table_open(hold, env, limit, table, user);
    if (!fair_table_admits(hold, amount)) {
        fair_hold_close(hold);
        return false;
    }
    fair_hold_set(hold, amount);
    return true;
}

bool fair_table_take_by_tag(struct fair_hold *hold, struct env *env, unsigned limit, uint64_t tag,
                            uint64_t amount)
{
    char user[USER_TAG_TEXT_SIZE];
    return !limit_has_shares(env) ||
           fair_table_take(hold, env, limit, NULL, user_tag_format(tag, user), amount);
}

uint64_t fair_table_room(const struct fair_hold *hold)
{
    return hold->account != NULL ? minus(fair_hold_room(hold), hold->amount / 8) : UINT64_MAX;
}

bool fair_table_admits(const struct fair_hold *hold, uint64_t more)
{
    if (fair_hold_user_total(hold) == 0 || more <= fair_table_room(hold))
        return true;
    fair_hold_deny(hold);
    return false;
}

void fair_hold_deny(const struct fair_hold *hold)
{
    const struct fair_account *account = hold->account;
    if (account == NULL)
        return;
    const struct fair_pool *pool = account->pool;
    limit_reached(pool->env, pool->limit);
    if (limit_spec(pool->limit)->effect != AT_LIMIT_WAITS)
        report_user(account);
    else if (is_large_user(account))
        limit_share_delayed(pool->env, pool->limit, account->user);
}

uint64_t fair_hold_user_total(const struct fair_hold *hold)
{
    return hold->account != NULL ? hold->account->held : 0;
}

void fair_pools_report_users(struct env *env, unsigned limit)
{
    size_t cursor = 0;
    for (const struct fair_pool *pool; (pool = id_map_next(limit_pools(env, limit), &cursor)) != NULL;) {
        for (const struct fair_account *account = pool->accounts; account != NULL; account = account->hh.next)
            if (account->held + account->held / 16 >=
                fair_share(fair_pool_capacity(pool), pool->used - account->held, false))
                report_user(account);
    }
}
