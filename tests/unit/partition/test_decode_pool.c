/* Tests the limits that the decode pool puts on concurrent jobs. */
#include "node/env/decode_pool.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "tests/unit/partition/helper_fake_env.h"

#include "tests/runner/c_test.h"

enum { MIB = 1024 * 1024, SHARE = 16 * MIB, JOBS = 40 };

struct expansion {
    struct decode_job job;
    struct fake_env *env;
    size_t bytes;
    unsigned runs;
    unsigned *finished, position; /* The order of completion, from 1. */
};

static void expand(struct decode_job *job)
{
    struct expansion *e = container_of(job, struct expansion, job);
    e->runs++;
    (void)decode_job_exceeded(job, e->bytes > job->max_bytes ? ERR_TOO_LARGE : 0);
    /* The fake environment has removed this job from its list. */
    assert_in_range(e->env->job_count, 0, DECODE_SMALL_JOBS + 1);
    assert_in_range(decode_pool_reserved_bytes(&e->env->env), 0, SHARE + DECODE_LARGE_BYTES / 4 * 5);
}

static void on_expanded(struct decode_job *job)
{
    struct expansion *e = container_of(job, struct expansion, job);
    assert_true(e->bytes <= job->max_bytes);
    e->position = ++*e->finished;
}

TEST(test_large_jobs_take_turns_without_delaying_small_ones)
{
    struct fake_env env;
    struct expansion jobs[JOBS];
    unsigned finished = 0;
    fake_env_init(&env);
    decode_pool_set_share(&env.env, SHARE);
    for (unsigned i = 0; i < JOBS; i++) {
        jobs[i] =
            (struct expansion){.env = &env, .bytes = i < JOBS - 1 ? 60 * MIB : MIB, .finished = &finished};
        decode_job_start(&env.env, &jobs[i].job, 1, expand, on_expanded);
    }
    fake_env_run(&env);
    assert_int_equal(finished, JOBS);
    assert_in_range(jobs[JOBS - 1].position, 1, JOBS / 4);
    assert_int_equal(jobs[JOBS - 1].runs, 1);
    assert_int_equal(jobs[0].runs, 2);
    assert_int_equal(*decode_pool_large_jobs(&env.env), JOBS - 1);
    assert_int_equal(decode_pool_reserved_bytes(&env.env), 0);
    fake_env_close(&env);
}

TEST(test_reading_job_takes_a_place_only_when_its_data_expands)
{
    struct fake_env env;
    unsigned finished = 0;
    const size_t sizes[] = {MIB, 60 * MIB};
    fake_env_init(&env);
    for (unsigned i = 0; i < 2; i++) {
        struct expansion e = {.env = &env, .bytes = sizes[i], .finished = &finished};
        decode_job_start_reading(&env.env, &e.job, 1, expand, on_expanded);
        assert_int_equal(decode_pool_reserved_bytes(&env.env), 0);
        fake_env_run(&env);
        assert_int_equal(e.runs, i + 1);
    }
    assert_int_equal(finished, 2);
    fake_env_close(&env);
}

static void continue_once(struct decode_job *job)
{
    struct expansion *e = container_of(job, struct expansion, job);
    decode_job_continue(job, expand, on_expanded);
    assert_int_equal(*e->finished, 0);
}

TEST(test_continued_large_job_keeps_its_turn)
{
    struct fake_env env;
    struct expansion jobs[3];
    unsigned finished = 0;
    fake_env_init(&env);
    for (unsigned i = 0; i < 3; i++) {
        jobs[i] = (struct expansion){.env = &env, .bytes = 60 * MIB, .finished = &finished};
        decode_job_start(&env.env, &jobs[i].job, 1 + i, expand, i == 0 ? continue_once : on_expanded);
    }
    fake_env_run(&env);
    assert_int_equal(finished, 3);
    assert_int_equal(jobs[0].position, 1);
    assert_int_equal(jobs[0].runs, 3);
    fake_env_close(&env);
}

TEST(test_jobs_of_one_owner_do_not_delay_another)
{
    for (size_t bytes = MIB; bytes <= 60 * MIB; bytes *= 60) {
        struct fake_env env;
        struct expansion jobs[JOBS];
        unsigned finished = 0;
        fake_env_init(&env);
        for (unsigned i = 0; i < JOBS; i++) {
            jobs[i] = (struct expansion){.env = &env, .bytes = bytes, .finished = &finished};
            decode_job_start(&env.env, &jobs[i].job, i < JOBS - 1 ? 1 : 2, expand, on_expanded);
        }
        assert_int_equal(env.job_count, DECODE_SMALL_JOBS - 1);
        fake_env_run(&env);
        assert_int_equal(finished, JOBS);
        /* One large job ends during its attempt in the reserved place, and it waits for one more. */
        assert_in_range(jobs[JOBS - 1].position, 1, bytes == MIB ? DECODE_SMALL_JOBS : 3);
        fake_env_close(&env);
    }
}

TEST(test_large_job_waits_for_one_job_of_each_other_owner)
{
    for (uint32_t owners = 1; owners <= 3; owners++) {
        struct fake_env env;
        struct expansion jobs[JOBS];
        unsigned finished = 0;
        fake_env_init(&env);
        for (unsigned i = 0; i < JOBS; i++) {
            jobs[i] = (struct expansion){.env = &env, .bytes = 60 * MIB, .finished = &finished};
            decode_job_start(&env.env, &jobs[i].job, i < JOBS - 1 ? i % owners : 9, expand, on_expanded);
        }
        fake_env_run(&env);
        assert_int_equal(finished, JOBS);
        assert_in_range(jobs[JOBS - 1].position, 1, 2 * owners + 1);
        fake_env_close(&env);
    }
}

static struct expansion *bystander;

static void continue_until_bystander_ends(struct decode_job *job)
{
    assert_in_range(container_of(job, struct expansion, job)->runs, 1, 10);
    if (bystander->position == 0)
        decode_job_continue(job, expand, continue_until_bystander_ends);
}

TEST(test_large_job_ends_while_another_owner_keeps_the_large_place)
{
    struct fake_env env;
    struct expansion jobs[3];
    unsigned finished = 0;
    fake_env_init(&env);
    bystander = &jobs[2];
    for (unsigned i = 0; i < 3; i++) {
        jobs[i] = (struct expansion){.env = &env, .bytes = 16 * MIB, .finished = &finished};
        decode_job_start(&env.env, &jobs[i].job, 1 + i / 2, expand,
                         i < 2 ? continue_until_bystander_ends : on_expanded);
    }
    fake_env_run(&env);
    assert_int_equal(finished, 1);
    fake_env_close(&env);
}

TEST(test_stopped_job_never_runs)
{
    struct fake_env env;
    struct expansion jobs[JOBS];
    unsigned finished = 0;
    fake_env_init(&env);
    for (unsigned i = 0; i < JOBS; i++) {
        jobs[i] = (struct expansion){.env = &env, .finished = &finished};
        decode_job_start(&env.env, &jobs[i].job, 1, expand, on_expanded);
    }
    assert_false(decode_job_try_stop(&jobs[0].job));
    assert_true(decode_job_try_stop(&jobs[JOBS / 2].job));
    fake_env_run(&env);
    assert_int_equal(finished, JOBS - 1);
    assert_int_equal(jobs[JOBS / 2].runs, 0);
    fake_env_close(&env);
}

/* Runs the jobs except the first one, which thus keeps its place. */
static void run_all_but_first(struct fake_env *env)
{
    struct env_work *first = env->jobs[0];
    env->jobs[0] = env->jobs[--env->job_count];
    fake_env_run(env);
    env->jobs[env->job_count++] = first;
}

TEST(test_stop_of_a_job_lets_the_next_take_the_reserved_place)
{
    struct fake_env env;
    struct expansion jobs[3];
    unsigned finished = 0;
    fake_env_init(&env);
    for (unsigned i = 0; i < 3; i++)
        jobs[i] = (struct expansion){.env = &env, .bytes = (i < 2 ? 60 : 16) * MIB, .finished = &finished};
    decode_job_start(&env.env, &jobs[0].job, 1, expand, on_expanded);
    fake_env_run(&env);
    decode_job_continue(&jobs[0].job, expand, on_expanded);
    for (unsigned i = 1; i < 3; i++) {
        decode_job_start(&env.env, &jobs[i].job, 2, expand, on_expanded);
        run_all_but_first(&env);
    }
    assert_true(decode_job_try_stop(&jobs[1].job));
    run_all_but_first(&env);
    assert_int_equal(jobs[2].position, 2);
    fake_env_run(&env);
    fake_env_close(&env);
}
