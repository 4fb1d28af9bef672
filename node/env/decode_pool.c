/* Implements the two queues of decode_pool.h. */
#include "node/base/assert.h"
#include "node/env/core_count.h"
#include "node/env/env_ops.h"
#include "node/env/compute.h"
#include "node/env/decode_pool.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <sys/param.h>

enum {
    DEFAULT_SHARE_BYTES = 16 * 1024 * 1024,
    SCALED_SMALL_BYTES = 256,
    RESERVED_SMALL_JOBS = 2,
    LARGE_JOBS_MAX = 8
};

void decode_pool_init(struct decode_pool *pool)
{
    *pool = (struct decode_pool){
        .share_bytes = DEFAULT_SHARE_BYTES, .large_bytes = DECODE_LARGE_BYTES, .large_places = 1};
    for (enum decode_size size = 0; size < DECODE_SIZES; size++)
        job_queue_init(&pool->queues[size]);
}

void decode_pool_close(struct decode_pool *pool)
{
    for (enum decode_size size = 0; size < DECODE_SIZES; size++)
        job_queue_close(&pool->queues[size]);
}

void decode_pool_set_share(struct env *env, uint64_t share_bytes)
{
    env->decode_pool.share_bytes = share_bytes;
}

void decode_pool_set_large(struct env *env, unsigned places, size_t bytes)
{
    env->decode_pool.large_places = MIN(places, LARGE_JOBS_MAX);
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

static size_t reserved_large_bytes(const struct env *env)
{
    return env_threshold(env, THRESHOLD_DECODE_JOB, env->decode_pool.large_bytes / 4, 4 * SCALED_SMALL_BYTES);
}

static struct job_places places(const struct env *env, enum decode_size size)
{
    if (size == DECODE_SMALL)
        return (struct job_places){small_places(env) - RESERVED_SMALL_JOBS, RESERVED_SMALL_JOBS};
    return (struct job_places){env->decode_pool.large_places, 1};
}

uint64_t decode_pool_reserved_bytes(const struct env *env)
{
    const struct decode_pool *pool = &env->decode_pool;
    const struct job_places small = pool->queues[DECODE_SMALL].used, large = pool->queues[DECODE_LARGE].used;
    return (small.common + small.reserved) * small_bytes(env) + large.common * pool->large_bytes +
           large.reserved * reserved_large_bytes(env);
}

const uint64_t *decode_pool_large_jobs(const struct env *env)
{
    return &env->decode_pool.large_jobs;
}

static void run(struct env_work *base)
{
    struct decode_job *job = container_of(base, struct decode_job, queued.base);
    job->needs_more = false;
    job->work(job);
}

static void on_run(struct env_work *base);

static struct job_queue *queue_of(const struct decode_job *job)
{
    return &job->env->decode_pool.queues[job->size];
}

static void start_waiting(struct env *env)
{
    struct decode_pool *pool = &env->decode_pool;
    for (enum decode_size size = 0; size < DECODE_SIZES && !pool->is_completing; size++) {
        for (struct queued_job *next;
             (next = job_queue_take(&pool->queues[size], places(env, size))) != NULL;) {
            struct decode_job *job = container_of(next, struct decode_job, queued);
            job->max_bytes = size == DECODE_SMALL  ? small_bytes(env)
                             : next->is_in_reserve ? reserved_large_bytes(env)
                                                   : SIZE_MAX;
            (job->reads_files ? env_work : env_compute)(env, &next->base, run, on_run);
        }
    }
}

/* The costs are unknown, so the owners take turns in a round robin. */
static void enqueue(struct decode_job *job)
{
    turn_queue_push(&queue_of(job)->waiting, &job->queued.turn, job->owner, 0, 1);
    start_waiting(job->env);
}

static void repeat_with_more(struct decode_job *job)
{
    ASSERT(job->max_bytes != SIZE_MAX);
    job->env->decode_pool.large_jobs += job->size == DECODE_SMALL;
    env_threshold_exceeded(job->env, THRESHOLD_DECODE_JOB);
    job->queued.avoids_reserve = job->size == DECODE_LARGE;
    job->size = DECODE_LARGE;
    enqueue(job);
}

static void on_run(struct env_work *base)
{
    struct decode_job *job = container_of(base, struct decode_job, queued.base);
    struct env *env = job->env;
    if (job->size == DECODE_LARGE || !job->reads_files)
        job_queue_release(queue_of(job), &job->queued);
    if (job->needs_more) {
        repeat_with_more(job);
        return;
    }
    env->decode_pool.is_completing = true;
    job->done(job); /* This may free the job. */
    env->decode_pool.is_completing = false;
    start_waiting(env);
}

void decode_job_start(struct env *env, struct decode_job *job, uint32_t owner,
                      void (*work)(struct decode_job *job), void (*done)(struct decode_job *job))
{
    *job = (struct decode_job){.env = env, .owner = owner, .work = work, .done = done};
    enqueue(job);
}

void decode_job_start_reading(struct env *env, struct decode_job *job, uint32_t owner,
                              void (*work)(struct decode_job *job), void (*done)(struct decode_job *job))
{
    *job = (struct decode_job){.max_bytes = small_bytes(env),
                               .reads_files = true,
                               .env = env,
                               .owner = owner,
                               .work = work,
                               .done = done};
    env_work(env, &job->queued.base, run, on_run);
}

bool decode_job_try_stop(struct decode_job *job)
{
    if (job->env == NULL || !job_queue_try_stop(queue_of(job), &job->queued))
        return false;
    start_waiting(job->env); /* The owner's next job may fit into a reserved place that this one avoided. */
    return true;
}

void decode_job_continue(struct decode_job *job, void (*work)(struct decode_job *job),
                         void (*done)(struct decode_job *job))
{
    ASSERT(!job->reads_files);
    job->work = work;
    job->done = done;
    if (job->size == DECODE_LARGE && job->env->decode_pool.is_completing) {
        job_queue_occupy(queue_of(job), &job->queued);
        env_compute(job->env, &job->queued.base, run, on_run);
    } else {
        enqueue(job);
    }
}

size_t decode_job_limit(const struct decode_job *job, size_t max_bytes)
{
    return MIN(job->max_bytes, max_bytes);
}

bool decode_job_exceeded(struct decode_job *job, int status)
{
    bool is_exceeded = status == ERR_TOO_LARGE && job->max_bytes != SIZE_MAX;
    job->needs_more |= is_exceeded;
    return is_exceeded;
}
