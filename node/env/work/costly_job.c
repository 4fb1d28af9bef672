/* Implements the queues of costly_job.h. */
#include "node/env/env_ops.h"
#include "node/env/work/compute.h"
#include "node/env/work/costly_job.h"
#include "proto/util/memory.h"

enum {
    SHORT_COST_MAX = 50 * 1000 * 1000,
    SHORT_JOBS_MAX = 2,
    LONG_JOBS_MAX = 1,
    PATIENCE = 256, /* Cheaper jobs may overtake a job for this many times its cost. */
};

static void start_waiting(struct env *env, bool is_long);

static void run(struct env_work *base)
{
    struct costly_job *job = container_of(base, struct costly_job, base);
    job->work(job);
}

static void on_run(struct env_work *base)
{
    struct costly_job *job = container_of(base, struct costly_job, base);
    job->env->costly_jobs[job->is_long].running--;
    start_waiting(job->env, job->is_long);
    job->done(job);
}

static void start_waiting(struct env *env, bool is_long)
{
    struct costly_jobs *jobs = &env->costly_jobs[is_long];
    for (; jobs->waiting.size > 0 && jobs->running < (is_long ? LONG_JOBS_MAX : SHORT_JOBS_MAX);
         jobs->running++) {
        struct costly_job *job = container_of(turn_queue_pop(&jobs->waiting), struct costly_job, turn);
        jobs->waiting_cost -= job->turn.cost;
        env_compute(env, &job->base, run, on_run);
    }
}

void costly_job_start(struct env *env, struct costly_job *job, uint32_t owner, uint64_t cost,
                      void (*work)(struct costly_job *job), void (*done)(struct costly_job *job))
{
    *job = (struct costly_job){.env = env, .is_long = cost > SHORT_COST_MAX, .work = work, .done = done};
    turn_queue_push(&env->costly_jobs[job->is_long].waiting, &job->turn, owner,
                    env_now_ns(env) + PATIENCE * cost, cost);
    env->costly_jobs[job->is_long].waiting_cost += cost;
    start_waiting(env, job->is_long);
}

bool costly_job_try_stop(struct costly_job *job)
{
    bool is_waiting = job->turn.slot.position != 0;
    turn_queue_remove(&job->env->costly_jobs[job->is_long].waiting, &job->turn);
    job->env->costly_jobs[job->is_long].waiting_cost -= is_waiting ? job->turn.cost : 0;
    return is_waiting;
}

uint64_t costly_jobs_backlog(const struct env *env)
{
    return env->costly_jobs[false].waiting_cost + env->costly_jobs[true].waiting_cost;
}
