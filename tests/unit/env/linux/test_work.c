/* Tests the worker thread pool. */
#include "node/env/compute.h"
#include "node/env/linux/production.h"
#include "proto/util/memory.h"
#include "tests/unit/env/helper_env.h"
#include <pthread.h>
#include <stdlib.h>
#include <time.h>

enum { PARALLEL = 16 };

/* A barrier for jobs, which can finish only if they all run concurrently. */
struct rendezvous {
    pthread_barrier_t barrier;
    unsigned done;
};

struct member {
    struct env_work work;
    struct rendezvous *rendezvous;
    pthread_t thread;
};

static void wait_at_barrier(struct env_work *work)
{
    struct member *m = container_of(work, struct member, work);
    m->thread = pthread_self();
    pthread_barrier_wait(&m->rendezvous->barrier);
}

static void on_job_done(struct env_work *work)
{
    container_of(work, struct member, work)->rendezvous->done++;
}

TEST_FIXTURE(helper_env_create, helper_env_destroy);

TEST(test_work_pool_runs_sixteen_jobs_concurrently)
{
    struct env *env = *state;
    struct member members[PARALLEL] = {0};
    struct rendezvous rendezvous = {.done = 0};
    pthread_barrier_init(&rendezvous.barrier, NULL, PARALLEL);
    for (int i = 0; i < PARALLEL; i++) {
        members[i].rendezvous = &rendezvous;
        env_work(env, &members[i].work, wait_at_barrier, on_job_done);
    }
    assert_int_equal(rendezvous.done, 0);
    RUN_UNTIL(env, rendezvous.done == PARALLEL);
    for (int i = 0; i < PARALLEL; i++)
        assert_false(pthread_equal(members[i].thread, pthread_self()));
    pthread_barrier_destroy(&rendezvous.barrier);
}

struct counter {
    struct env_work work;
    struct env *env;
    unsigned worked;
    unsigned again;
    unsigned *done;
};

static void count_worked(struct env_work *work)
{
    container_of(work, struct counter, work)->worked++;
}

static void count_done(struct env_work *work)
{
    struct counter *c = container_of(work, struct counter, work);
    if (c->again-- > 0) {
        env_work(c->env, work, count_worked, count_done);
        return;
    }
    (*c->done)++;
    assert_int_equal(c->worked, 4);
    free(c);
}

/* Submits more jobs than there are threads. Each is resubmitted and finally freed from its `done`
 * callback. */
TEST(test_work_done_callback_may_resubmit_or_free_job)
{
    struct env *env = *state;
    enum { JOBS = 500 };
    unsigned done = 0;
    for (int i = 0; i < JOBS; i++) {
        struct counter *c = memory_zalloc(sizeof(*c));
        *c = (struct counter){.env = env, .again = 3, .done = &done};
        env_work(env, &c->work, count_worked, count_done);
    }
    env_run(env); /* Outstanding jobs keep the loop running. */
    assert_int_equal(done, JOBS);
}

TEST_WITH(test_env_destroy_waits_for_jobs, NULL, NULL)
{
    struct env *env = env_uv_create(1);
    unsigned done = 0;
    struct counter *c = memory_zalloc(sizeof(*c));
    *c = (struct counter){.env = env, .again = 3, .done = &done};
    env_work(env, &c->work, count_worked, count_done);
    env_destroy(env);
    assert_int_equal(done, 1);
}

TEST(test_compute_job_runs_while_all_workers_are_blocked)
{
    struct env *env = *state;
    struct member members[PARALLEL + 1] = {0};
    struct rendezvous rendezvous = {.done = 0};
    pthread_barrier_init(&rendezvous.barrier, NULL, PARALLEL + 1);
    for (int i = 0; i <= PARALLEL; i++) {
        members[i].rendezvous = &rendezvous;
        (i < PARALLEL ? env_work : env_compute)(env, &members[i].work, wait_at_barrier, on_job_done);
    }
    RUN_UNTIL(env, rendezvous.done == PARALLEL + 1);
    pthread_barrier_destroy(&rendezvous.barrier);
}
