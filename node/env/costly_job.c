/* Implements the queues of costly_job.h. */
#include "node/env/env_ops.h"
#include "node/env/compute.h"
#include "node/env/costly_job.h"
#include "proto/util/memory.h"

enum {
    SHORT_COST_MAX = 50 * 1000 * 1000,
    SHORT_JOBS = 2,
    LONG_JOBS = 1,
    RESERVED_JOBS = 2, /* Of each of the two kinds. */
    PATIENCE = 256,    /* Cheaper jobs may overtake a job for this many times its cost. */
};

static void start_waiting(struct env *env, bool is_long);

static void run(struct env_work *base)
{
    struct costly_job *job = container_of(base, struct costly_job, queued.base);
    job->work(job);
}

static void on_run(struct env_work *base)
{
    struct costly_job *job = container_of(base, struct costly_job, queued.base);
    job_queue_release(&job->env->costly_jobs[job->is_long], &job->queued);
    start_waiting(job->env, job->is_long);
    job->done(job);
}

static void start_waiting(struct env *env, bool is_long)
{
    const struct job_places places = {is_long ? LONG_JOBS : SHORT_JOBS, RESERVED_JOBS};
    for (struct queued_job *job; (job = job_queue_take(&env->costly_jobs[is_long], places)) != NULL;)
        env_compute(env, &job->base, run, on_run);
}

void costly_job_start(struct env *env, struct costly_job *job, uint32_t owner, uint64_t cost,
                      void (*work)(struct costly_job *job), void (*done)(struct costly_job *job))
{
    *job = (struct costly_job){.env = env, .is_long = cost > SHORT_COST_MAX, .work = work, .done = done};
    turn_queue_push(&env->costly_jobs[job->is_long].waiting, &job->queued.turn, owner,
                    env_now_ns(env) + PATIENCE * cost, cost);
    start_waiting(env, job->is_long);
}

bool costly_job_try_stop(struct costly_job *job)
{
    return job->env != NULL && job_queue_try_stop(&job->env->costly_jobs[job->is_long], &job->queued);
}

uint64_t costly_jobs_backlog(const struct env *env, uint32_t owner)
{
    return turn_queue_backlog(&env->costly_jobs[false].waiting, owner) +
           turn_queue_backlog(&env->costly_jobs[true].waiting, owner);
}
