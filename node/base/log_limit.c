/* Implements the per-host rate limit for log lines. */
#include "node/base/log_limit.h"
#include "node/base/peer_host.h"
#include <string.h>

/* Returns the FNV-1a hash of the text, starting from `seed`. */
static uint64_t hash(uint64_t seed, const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++)
        seed = (seed ^ (unsigned char)text[i]) * 1099511628211u;
    return seed;
}

static uint64_t key_of(const char *message, const char *peer)
{
    uint64_t key = hash(14695981039346656037u, message, strlen(message));
    key = hash(key, peer, peer_host_length(peer));
    return key != 0 ? key : 1;
}

/* Returns the slot of this key, or else a free or expired slot, or else the overflow slot. */
static struct log_limit_slot *find(struct log_limit *l, uint64_t key, uint64_t now_ms)
{
    struct log_limit_slot *usable = NULL;
    for (unsigned i = 0; i < LOG_LIMIT_HOSTS; i++) {
        struct log_limit_slot *slot = &l->slots[i];
        if (slot->key == key)
            return slot;
        if (slot->key == 0 || now_ms >= slot->until_ms)
            usable = slot;
    }
    if (usable == NULL)
        return &l->slots[LOG_LIMIT_HOSTS];
    *usable = (struct log_limit_slot){.key = key};
    return usable;
}

int64_t log_limit_pass(struct log_limit *l, uint64_t now_ms, const char *message, const char *peer)
{
    struct log_limit_slot *slot = find(l, key_of(message, peer), now_ms);
    if (now_ms < slot->until_ms) {
        slot->suppressed++;
        return -1;
    }
    int64_t suppressed = (int64_t)slot->suppressed;
    slot->suppressed = 0;
    slot->until_ms = now_ms + LOG_LIMIT_INTERVAL_MS;
    return suppressed;
}
