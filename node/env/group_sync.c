/* Implements the group commit of a host's cores (see group_sync.h). */
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/env/group_sync.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <pthread.h>
#include <stdlib.h>
#include <time.h>

/* An invitation lasts for half of the last sync's duration, but no longer than this. */
static const uint64_t invitation_max_ns = 5 * NS_PER_MS;

struct sync_waiter {
    struct env *env;
    struct env_post *post;
    void (*cb)(struct env_post *post);
};

struct group_sync {
    uint64_t slow_ns;
    pthread_mutex_t lock; /* Protects the following fields. */
    pthread_cond_t all_responded, sync_ended;
    bool has_leader;       /* A worker runs a sync, or waits for the invited cores. */
    uint64_t begun, ended; /* Numbers of syncs. */
    uint64_t failures;     /* Number of failed syncs. */
    int error;             /* Of the last of them. */
    bool is_slow;          /* Describes the last sync. */
    uint64_t deadline_ns;  /* Of the invitations. */
    /* Sets of cores, with one bit for each. */
    uint64_t joined; /* Their writes need the next sync. */
    uint64_t served; /* The last sync that has begun covers their writes. */
    uint64_t waiting;
    uint64_t invited;
    struct sync_waiter waiters[HOST_CORES_MAX];
};

_Static_assert(HOST_CORES_MAX <= 64, "a set of cores has 64 bits");

static uint64_t bit_of(uint32_t core)
{
    return core < HOST_CORES_MAX ? UINT64_C(1) << core : 0;
}

struct group_sync *group_sync_create(uint64_t slow_ns)
{
    struct group_sync *g = memory_zalloc(sizeof(*g));
    pthread_condattr_t monotonic;

    g->slow_ns = slow_ns;
    pthread_mutex_init(&g->lock, NULL);
    pthread_cond_init(&g->sync_ended, NULL);
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&g->all_responded, &monotonic);
    pthread_condattr_destroy(&monotonic);
    return g;
}

void group_sync_destroy(struct group_sync *g)
{
    pthread_cond_destroy(&g->all_responded);
    pthread_cond_destroy(&g->sync_ended);
    pthread_mutex_destroy(&g->lock);
    free(g);
}

/* ---- the caller holds the lock ---- */

static void respond(struct group_sync *g, uint32_t core)
{
    g->invited &= ~bit_of(core);
    if (g->invited == 0)
        pthread_cond_signal(&g->all_responded);
}

/* Only real threads are ever invited, and their env's clock is CLOCK_MONOTONIC. */
static void await_invited(struct group_sync *g)
{
    const struct timespec deadline = {(time_t)(g->deadline_ns / NS_PER_S), (long)(g->deadline_ns % NS_PER_S)};

    while (g->invited != 0 && pthread_cond_timedwait(&g->all_responded, &g->lock, &deadline) == 0)
        ;
    g->invited = 0;
}

static void release_waiters(struct group_sync *g)
{
    for (; g->waiting != 0; g->waiting &= g->waiting - 1) {
        const struct sync_waiter *w = &g->waiters[__builtin_ctzll(g->waiting)];
        env_post(w->env, w->post, w->cb);
    }
}

static void lead(struct group_sync *g, struct env *env, struct env_file *file)
{
    g->has_leader = true;
    await_invited(g);
    g->served = g->joined;
    g->joined = 0;
    g->begun++;
    pthread_mutex_unlock(&g->lock);
    const uint64_t start_ns = env_clock_ns(env);
    const int status = env_file_sync_frame(file);
    const uint64_t end_ns = env_clock_ns(env);
    pthread_mutex_lock(&g->lock);
    g->ended++;
    g->has_leader = false;
    if (status != 0) {
        g->failures++;
        g->error = status;
    }
    g->is_slow = end_ns - start_ns >= g->slow_ns;
    g->deadline_ns = end_ns + min_u64((end_ns - start_ns) / 2, invitation_max_ns);
    if (g->is_slow && __builtin_popcountll(g->served | g->waiting | g->joined) > 1)
        g->invited = g->served | g->waiting;
    release_waiters(g);
    pthread_cond_broadcast(&g->sync_ended);
}

/* ---- the interface ---- */

uint64_t group_sync_begin(struct group_sync *g)
{
    pthread_mutex_lock(&g->lock);
    uint64_t ticket = g->failures;
    pthread_mutex_unlock(&g->lock);
    return ticket;
}

int group_sync_commit(struct group_sync *g, struct env *env, uint32_t core, struct env_file *file,
                      uint64_t ticket)
{
    pthread_mutex_lock(&g->lock);
    uint64_t needed = g->begun + 1; /* A sync that is running may have missed the writes. */
    if (env_sabotaged(env, SABOTAGE_WAL_NOT_SYNCED) && core != GROUP_SYNC_NO_CORE &&
        (g->served & ~bit_of(core)) != 0)
        needed--;
    g->joined |= bit_of(core);
    respond(g, core);
    while (g->ended < needed) {
        if (g->has_leader)
            pthread_cond_wait(&g->sync_ended, &g->lock);
        else
            lead(g, env, file);
    }
    int status = g->failures == ticket ? 0 : g->error;
    pthread_mutex_unlock(&g->lock);
    return status;
}

bool group_sync_await(struct group_sync *g, struct env *env, uint32_t core, struct env_post *post,
                      void (*cb)(struct env_post *post))
{
    ASSERT(core < HOST_CORES_MAX);
    pthread_mutex_lock(&g->lock);
    bool waits = g->is_slow && g->begun > g->ended;
    if (waits) {
        g->waiting |= bit_of(core);
        g->waiters[core] = (struct sync_waiter){env, post, cb};
    }
    pthread_mutex_unlock(&g->lock);
    return waits;
}

void group_sync_decline(struct group_sync *g, uint32_t core)
{
    pthread_mutex_lock(&g->lock);
    respond(g, core);
    pthread_mutex_unlock(&g->lock);
}
