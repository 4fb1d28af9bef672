/* The per-client token buckets of a quota; see quota.h. */
#include "node/base/hash.h"
#include "node/session/quota.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

struct quota_client {
    UT_hash_handle hh;
    struct list node;
    uint64_t paid_until_ns; /* Time at which all charged bytes are covered by the allowed rate. */
    uint64_t bytes_per_s;   /* The rate at the last charge. */
    unsigned char id[];
};

void quota_init(struct quota *q)
{
    *q = (struct quota){0};
    list_init(&q->lru);
}

static struct quota_client *least_recently_used(struct quota *q)
{
    return LIST_ITEM(list_first(&q->lru), struct quota_client, node);
}

static void evict(struct quota *q, struct quota_client *c)
{
    HASH_DEL(q->clients, c);
    list_remove(&c->node);
    q->count--;
    free(c);
}

void quota_close(struct quota *q)
{
    while (q->count > 0)
        evict(q, least_recently_used(q));
}

/* Returns the start of the burst window. Allowance that was not used before this time has expired. */
static uint64_t burst_start(uint64_t now_ns)
{
    return now_ns > QUOTA_BURST_MS * NS_PER_MS ? now_ns - QUOTA_BURST_MS * NS_PER_MS : 0;
}

static void evict_unused(struct quota *q, uint64_t now_ns)
{
    while (q->count > 0 &&
           (q->count >= QUOTA_CLIENTS_MAX || least_recently_used(q)->paid_until_ns <= burst_start(now_ns)))
        evict(q, least_recently_used(q));
}

static struct quota_client *find(struct quota *q, uint64_t now_ns, const void *id, size_t size)
{
    struct quota_client *c;
    HASH_FIND(hh, q->clients, id, size, c);
    if (c != NULL) {
        list_remove(&c->node);
        list_push(&q->lru, &c->node);
        return c;
    }
    evict_unused(q, now_ns);
    c = memory_zalloc(sizeof(*c) + size);
    memcpy(c->id, id, size);
    HASH_ADD_KEYPTR(hh, q->clients, c->id, size, c);
    list_push(&q->lru, &c->node);
    q->count++;
    return c;
}

uint32_t quota_charge(struct quota *q, uint64_t now_ns, const void *id, size_t id_size, uint64_t bytes_per_s,
                      uint64_t bytes)
{
    if (bytes_per_s == 0)
        return 0;
    size_t size = id_size < QUOTA_ID_MAX ? id_size : QUOTA_ID_MAX;
    struct quota_client *c = find(q, now_ns, size > 0 ? id : "", size);
    if (c->paid_until_ns < burst_start(now_ns))
        c->paid_until_ns = burst_start(now_ns);
    if (bytes_per_s > c->bytes_per_s && c->paid_until_ns > now_ns) {
        double ratio = (double)c->bytes_per_s / (double)bytes_per_s;
        c->paid_until_ns = now_ns + (uint64_t)((double)(c->paid_until_ns - now_ns) * ratio);
    }
    c->bytes_per_s = bytes_per_s;
    c->paid_until_ns += bytes * NS_PER_S / bytes_per_s;
    uint64_t wait_ms =
        c->paid_until_ns > now_ns ? (c->paid_until_ns - now_ns + NS_PER_MS - 1) / NS_PER_MS : 0;
    return wait_ms < QUOTA_WAIT_MAX_MS ? (uint32_t)wait_ms : QUOTA_WAIT_MAX_MS;
}

size_t quota_burst_bytes(uint64_t bytes_per_s)
{
    if (bytes_per_s == 0 || bytes_per_s > SIZE_MAX / QUOTA_BURST_MS)
        return SIZE_MAX;
    return (size_t)bytes_per_s * QUOTA_BURST_MS / 1000;
}
