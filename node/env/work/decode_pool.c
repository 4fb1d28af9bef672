/* Implements the two queues of decode_pool.h. */
#include "node/base/assert.h"
#include "node/env/cores/core_count.h"
#include "node/env/env_ops.h"
#include "node/env/work/compute.h"
#include "node/env/work/decode_pool.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <sys/param.h>

enum { DEFAULT_SHARE_BYTES = 16 * 1024 * 1024, SCALED_SMALL_BYTES = 256, RESERVED_SMALL_JOBS = 2 };

void decode_pool_init(struct decode_pool *pool)
{
    *pool = (struct decode_pool){
        .share_bytes = DEFAULT_SHARE_BYTES, .large_bytes = DECODE_LARGE_BYTES, .large_places = 1};
    for (enum decode_size size = 0; size < DECODE_SIZES; size++) {
        list_init(&pool->waiting[size]);
        list_init(&pool->working[size]);
    }
}

void decode_pool_set_share(struct env *env, uint64_t share_bytes)
{
    env->decode_pool.share_bytes = share_bytes;
}

void decode_pool_set_large(struct env *env, unsigned places, size_t bytes)
{
    env->decode_pool.large_places = places;
    env->decode_pool.large_bytes = bytes;
}

size_t decode_pool_large_bytes(const struct env *env)
{
    return env->decode_pool.large_bytes;
}

/* The cores of a host divide the places, but each keeps some beside the reserved ones. */
static unsigned small_places(const struct env *env)
{
    return (unsigned)max_u64(DECODE_SMALL_JOBS / env_core_count(env), 2 * RESERVED_SMALL_JOBS);
}

static size_t small_bytes(const struct env *env)
{
    return env_threshold(env, THRESHOLD_DECODE_JOB, env->decode_pool.share_bytes / small_places(env),
                         SCALED_SMALL_BYTES);
}

static uint64_t places(const struct env *env, enum decode_size size)
{
    return size == DECODE_SMALL ? small_places(env) : env->decode_pool.large_places;
}

uint64_t decode_pool_reserved_bytes(const struct env *env)
{
    const struct decode_pool *pool = &env->decode_pool;
    return pool->running[DECODE_SMALL] * small_bytes(env) + pool->running[DECODE_LARGE] * pool->large_bytes;
}

const uint64_t *decode_pool_large_jobs(const struct env *env)
{
    return &env->decode_pool.large_jobs;
}

static void run(struct env_work *base)
{
    struct decode_job *job = container_of(base, struct decode_job, base);
    job->needs_more = false;
    job->work(job);
}

static void on_run(struct env_work *base);

static bool is_served(const struct decode_pool *pool, const struct decode_job *job)
{
    bool is_served = false;
    LIST_FOR_EACH (node, &pool->working[job->size])
        is_served |= LIST_ITEM(node, struct decode_job, node)->owner == job->owner;
    return is_served && job->owner != 0 && !job->keeps_turn;
}

/* Returns the job that gets a free place, or NULL. */
static struct decode_job *next_waiting(const struct env *env, enum decode_size size)
{
    const struct decode_pool *pool = &env->decode_pool;
    if (list_empty(&pool->waiting[size]) || pool->running[size] >= places(env, size))
        return NULL;
    LIST_FOR_EACH (node, &pool->waiting[size]) {
        if (!is_served(pool, LIST_ITEM(node, struct decode_job, node)))
            return LIST_ITEM(node, struct decode_job, node);
    }
    bool is_reserved = size == DECODE_SMALL && pool->running[size] >= small_places(env) - RESERVED_SMALL_JOBS;
    return is_reserved ? NULL : LIST_ITEM(list_first(&pool->waiting[size]), struct decode_job, node);
}

static void start_waiting(struct env *env, enum decode_size size)
{
    struct decode_pool *pool = &env->decode_pool;
    for (struct decode_job *job; (job = next_waiting(env, size)) != NULL;) {
        list_remove(&job->node);
        list_push(&pool->working[size], &job->node);
        pool->running[size]++;
        (job->reads_files ? env_work : env_compute)(env, &job->base, run, on_run);
    }
}

static void enqueue(struct decode_job *job, enum decode_size size)
{
    struct decode_pool *pool = &job->env->decode_pool;
    if (size == DECODE_LARGE) {
        pool->large_jobs++;
        env_threshold_exceeded(job->env, THRESHOLD_DECODE_JOB);
    }
    job->size = size;
    job->max_bytes = size == DECODE_SMALL ? small_bytes(job->env) : SIZE_MAX;
    list_push(&pool->waiting[size], &job->node);
    start_waiting(job->env, size);
}

/* Moves the owner's waiting jobs behind all others. */
static void end_turn(struct list *waiting, uint32_t owner)
{
    struct list own;
    list_init(&own);
    for (struct list *node = waiting->next, *next; node != waiting; node = next) {
        next = node->next;
        if (LIST_ITEM(node, struct decode_job, node)->owner == owner) {
            list_remove(node);
            list_push(&own, node);
        }
    }
    while (!list_empty(&own)) {
        struct list *node = list_first(&own);
        list_remove(node);
        list_push(waiting, node);
    }
}

static void on_run(struct env_work *base)
{
    struct decode_job *job = container_of(base, struct decode_job, base);
    struct env *env = job->env;
    const enum decode_size size = job->size;
    const bool had_place = size == DECODE_LARGE || !job->reads_files;
    ASSERT(!job->needs_more || size == DECODE_SMALL);
    if (had_place) {
        list_remove(&job->node);
        end_turn(&env->decode_pool.waiting[size], job->owner);
    }
    if (job->needs_more)
        enqueue(job, DECODE_LARGE);
    else
        job->done(job); /* This may free the job. */
    if (had_place) {
        env->decode_pool.running[size]--;
        start_waiting(env, size);
    }
}

void decode_job_start(struct env *env, struct decode_job *job, void (*work)(struct decode_job *job),
                      void (*done)(struct decode_job *job))
{
    decode_job_start_for(env, job, 0, work, done);
}

void decode_job_start_for(struct env *env, struct decode_job *job, uint32_t owner,
                          void (*work)(struct decode_job *job), void (*done)(struct decode_job *job))
{
    *job = (struct decode_job){.env = env, .owner = owner, .work = work, .done = done};
    enqueue(job, DECODE_SMALL);
}

void decode_job_start_reading(struct env *env, struct decode_job *job, void (*work)(struct decode_job *job),
                              void (*done)(struct decode_job *job))
{
    *job = (struct decode_job){
        .max_bytes = small_bytes(env), .reads_files = true, .env = env, .work = work, .done = done};
    env_work(env, &job->base, run, on_run);
}

void decode_job_continue(struct decode_job *job, void (*work)(struct decode_job *job),
                         void (*done)(struct decode_job *job))
{
    ASSERT(!job->reads_files);
    job->work = work;
    job->done = done;
    job->keeps_turn = job->size == DECODE_LARGE;
    if (job->keeps_turn) /* on_run gives the place to the first one. */
        list_push_front(&job->env->decode_pool.waiting[DECODE_LARGE], &job->node);
    else
        enqueue(job, DECODE_SMALL);
}

size_t decode_job_limit(const struct decode_job *job, size_t max_bytes)
{
    return MIN(job->max_bytes, max_bytes);
}

bool decode_job_exceeded(struct decode_job *job, int status)
{
    bool is_exceeded = status == ERR_TOO_LARGE && job->size == DECODE_SMALL;
    job->needs_more |= is_exceeded;
    return is_exceeded;
}
