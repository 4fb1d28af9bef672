/* The memory limit that the tail caches of all logs share.
 *
 * Above half of the limit, the logs take turns to give up half of their cached bytes. Each then keeps an
 * amount in proportion to its rate, so all cover about the same span of time. A log that has nothing to evict
 * writes its entries to the segment first. The other half of the limit absorbs the appends during those
 * writes. A log with less than half of the average skips its turn, which would cost a write and later a sync
 * for a few bytes. */
#ifndef STORAGE_LOG_CACHE_H
#define STORAGE_LOG_CACHE_H

#include "node/storage/log/log.h"

struct cache_user {
    uint64_t bytes;   /* Read-only. */
    struct list node; /* private from here */
    void (*shrink)(struct cache_user *user);
};

/* `shrink` must release memory, now or soon, and report it with log_cache_account. */
void cache_user_init(struct cache_user *user, void (*shrink)(struct cache_user *user));

/* The next functions accept a NULL cache, which has no limit. */

/* Sets the memory that the user holds. It must be 0 before the user is freed. */
void log_cache_account(struct log_cache *cache, struct cache_user *user, uint64_t bytes);
/* Gives the next turn to a user that could not evict anything in its last one. */
void log_cache_resume_turn(struct log_cache *cache, struct cache_user *user);
/* Makes users shrink until the usage is low enough, or until one of them must write first. */
void log_cache_enforce(struct log_cache *cache);
bool log_cache_is_full(const struct log_cache *cache);

#endif
