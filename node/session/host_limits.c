/* The locks around the tables that the cores of a host share; see host_limits.h. */
#include "node/session/host_limits.h"
#include "node/env/limit_usage.h"
#include "proto/util/memory.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

struct host_limits {
    atomic_uint references;
    atomic_uint connections;
    struct shared_quota {
        pthread_mutex_t lock;
        struct quota table;
    } quotas[QUOTA_KINDS][2];
    pthread_mutex_t hashing;
    pthread_mutex_t lock; /* Protects the following fields. */
    struct fair_pool shares;
    struct bytes logouts;
};

struct host_limits *host_limits_create(struct env *env)
{
    struct host_limits *l = memory_zalloc(sizeof *l);
    l->references = 1;
    for (unsigned i = 0; i < 2 * QUOTA_KINDS; i++) {
        pthread_mutex_init(&l->quotas[i / 2][i % 2].lock, NULL);
        quota_init(&l->quotas[i / 2][i % 2].table);
    }
    pthread_mutex_init(&l->hashing, NULL);
    pthread_mutex_init(&l->lock, NULL);
    fair_pool_init(&l->shares, env, NULL, LIMIT_IDS);
    return l;
}

struct host_limits *host_limits_ref(struct host_limits *l)
{
    if (l != NULL)
        l->references++;
    return l;
}

void host_limits_unref(struct host_limits *l)
{
    if (l == NULL || --l->references > 0)
        return;
    for (unsigned i = 0; i < 2 * QUOTA_KINDS; i++) {
        pthread_mutex_destroy(&l->quotas[i / 2][i % 2].lock);
        quota_close(&l->quotas[i / 2][i % 2].table);
    }
    pthread_mutex_destroy(&l->hashing);
    pthread_mutex_destroy(&l->lock);
    fair_pool_close(&l->shares);
    bytes_close(&l->logouts);
    free(l);
}

uint32_t host_limits_charge(struct host_limits *l, enum quota_kind kind, bool per_client_id, uint64_t now_ns,
                            const void *id, size_t id_size, uint64_t bytes_per_s, uint64_t bytes)
{
    struct shared_quota *q = &l->quotas[kind][per_client_id];
    pthread_mutex_lock(&q->lock);
    uint32_t delay_ms = quota_charge(&q->table, now_ns, id, id_size, bytes_per_s, bytes);
    pthread_mutex_unlock(&q->lock);
    return delay_ms;
}

/* ---- connections ---- */

unsigned host_limits_connections(const struct host_limits *l)
{
    return l->connections;
}

bool host_limits_take_slot(struct host_limits *l, unsigned max_connections, struct host_slot *slot)
{
    unsigned count = l->connections;
    while (!slot->is_taken && count < max_connections)
        slot->is_taken = atomic_compare_exchange_weak(&l->connections, &count, count + 1);
    return slot->is_taken;
}

bool host_limits_take_share(struct host_limits *l, unsigned max_connections, const char *user, bool is_admin,
                            struct host_slot *slot)
{
    pthread_mutex_lock(&l->lock);
    l->shares.capacity = max_connections;
    bool is_taken = fair_pool_take(&l->shares, user, is_admin, 1, &slot->share);
    pthread_mutex_unlock(&l->lock);
    return is_taken;
}

void host_limits_release(struct host_limits *l, struct host_slot *slot)
{
    if (slot->is_taken)
        l->connections--;
    slot->is_taken = false;
    if (slot->share.account == NULL)
        return;
    pthread_mutex_lock(&l->lock);
    fair_hold_close(&slot->share);
    pthread_mutex_unlock(&l->lock);
}

/* ---- logins ---- */

void host_limits_hash_password(struct host_limits *l, void (*hash)(void *data), void *data)
{
    if (l != NULL)
        pthread_mutex_lock(&l->hashing);
    hash(data);
    if (l != NULL)
        pthread_mutex_unlock(&l->hashing);
}

struct bytes *host_limits_lock_logouts(struct host_limits *l)
{
    pthread_mutex_lock(&l->lock);
    return &l->logouts;
}

void host_limits_unlock_logouts(struct host_limits *l)
{
    pthread_mutex_unlock(&l->lock);
}
