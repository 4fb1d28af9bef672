/* Tests the limits of a host from several threads. The results do not depend on their order. */
#include "node/env/linux/production.h"
#include "node/session/host_limits.h"
#include "proto/util/units.h"
#include <pthread.h>
#include <sched.h>

#include "tests/runner/c_test.h"

enum { THREADS = 4, ROUNDS = 500, MAX_CONNECTIONS = 640, BYTES_PER_S = 1000 };

struct worker {
    pthread_t thread;
    struct host_limits *limits;
    unsigned *hashes; /* Not atomic, because the hashes exclude each other. */
    struct host_slot slots[ROUNDS];
    unsigned taken, shares;
};

static void hash(void *data)
{
    unsigned *hashes = data, before = *hashes;
    if (before % 128 == 0)
        sched_yield();
    *hashes = before + 1;
}

static uint32_t charge(struct host_limits *l, uint64_t bytes)
{
    return host_limits_charge(l, QUOTA_PRODUCE, true, 10 * NS_PER_S, "app", 3, BYTES_PER_S, bytes);
}

static void *work(void *data)
{
    struct worker *w = data;
    for (struct host_slot *slot = w->slots; slot < w->slots + ROUNDS; slot++) {
        w->taken += host_limits_take_slot(w->limits, MAX_CONNECTIONS, slot);
        w->shares += host_limits_take_share(w->limits, MAX_CONNECTIONS, "alice", false, slot);
        charge(w->limits, 1);
        host_limits_hash_password(w->limits, hash, w->hashes);
    }
    return NULL;
}

TEST(test_concurrent_cores_get_the_configured_limits_once)
{
    static struct worker workers[THREADS];
    struct env *env = env_uv_create(1);
    struct host_limits *limits = host_limits_create(env);
    unsigned hashes = 0, taken = 0, shares = 0;
    for (struct worker *w = workers; w < workers + THREADS; w++) {
        *w = (struct worker){.limits = limits, .hashes = &hashes};
        assert_int_equal(pthread_create(&w->thread, NULL, work, w), 0);
    }
    for (struct worker *w = workers; w < workers + THREADS; w++) {
        pthread_join(w->thread, NULL);
        taken += w->taken;
        shares += w->shares;
    }
    assert_int_equal(taken, MAX_CONNECTIONS);
    assert_int_equal(shares, fair_share(MAX_CONNECTIONS, 0, false));
    assert_int_equal(charge(limits, 0), THREADS * ROUNDS * 1000 / BYTES_PER_S - QUOTA_BURST_MS);
    assert_int_equal(hashes, THREADS * ROUNDS);
    for (unsigned i = 0; i < THREADS * ROUNDS; i++)
        host_limits_release(limits, &workers[i / ROUNDS].slots[i % ROUNDS]);
    assert_int_equal(host_limits_connections(limits), 0);
    host_limits_unref(limits);
    env_destroy(env);
}
