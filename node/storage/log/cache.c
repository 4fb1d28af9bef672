/* Shares one memory limit among the tail caches of all logs (see cache.h). */
#include "node/storage/log/cache.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct log_cache {
    uint64_t limit_bytes;
    uint64_t bytes;
    struct list users; /* Those that hold memory, in the order of their turns. */
    uint64_t user_count;
};

struct log_cache *log_cache_create(uint64_t limit_bytes)
{
    struct log_cache *cache = memory_zalloc(sizeof(*cache));

    cache->limit_bytes = limit_bytes;
    list_init(&cache->users);
    return cache;
}

void log_cache_destroy(struct log_cache *cache)
{
    ASSERT(cache->bytes == 0);
    free(cache);
}

uint64_t log_cache_bytes(const struct log_cache *cache)
{
    return cache->bytes;
}

void cache_user_init(struct cache_user *user, void (*shrink)(struct cache_user *user))
{
    *user = (struct cache_user){.shrink = shrink};
    list_init(&user->node);
}

void log_cache_account(struct log_cache *cache, struct cache_user *user, uint64_t bytes)
{
    if (cache == NULL)
        return;
    if (bytes == 0)
        list_remove(&user->node);
    else if (user->bytes == 0)
        list_push(&cache->users, &user->node);
    cache->user_count += (uint64_t)((bytes != 0) - (user->bytes != 0));
    cache->bytes += bytes - user->bytes;
    user->bytes = bytes;
}

void log_cache_resume_turn(struct log_cache *cache, struct cache_user *user)
{
    if (cache == NULL || user->bytes == 0)
        return;
    list_remove(&user->node);
    list_push_front(&cache->users, &user->node);
}

void log_cache_enforce(struct log_cache *cache)
{
    while (cache != NULL && cache->bytes > cache->limit_bytes / 2) {
        struct cache_user *user = LIST_ITEM(list_first(&cache->users), struct cache_user, node);
        uint64_t before = user->bytes;
        list_remove(&user->node);
        list_push(&cache->users, &user->node);
        if (before < cache->bytes / cache->user_count / 2)
            continue;
        user->shrink(user);
        if (user->bytes >= before)
            return;
    }
}

bool log_cache_is_full(const struct log_cache *cache)
{
    return cache != NULL && cache->bytes >= cache->limit_bytes;
}
