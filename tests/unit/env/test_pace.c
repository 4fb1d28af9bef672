/* Tests the turns for costly work on the loop, and the order of costly jobs. */
#include "node/env/costly_job.h"
#include "node/env/env_ops.h"
#include "node/env/pace.h"
#include "proto/util/memory.h"
#include "tests/unit/env/helper_env.h"
#include <string.h>

enum { GREEDY = 200, ITEM_COST = 100 * 1000, ITEMS = 40 };

struct worker {
    struct pace pace;
    struct env *env;
    unsigned items;
};

static unsigned done_items;

static void work(struct pace *pace)
{
    struct worker *w = container_of(pace, struct worker, pace);
    for (; w->items > 0 && pace_spend(w->env, pace, ITEM_COST, work); w->items--)
        done_items++;
}

static void start(struct worker *w, struct env *env, unsigned items)
{
    w->env = env;
    w->items = items;
    work(&w->pace);
}

static struct worker greedy[GREEDY];

static void start_greedy(struct env_timer *timer)
{
    (void)timer;
    for (unsigned i = 0; i < GREEDY; i++)
        start(&greedy[i], greedy[0].env, ITEMS);
}

TEST_FIXTURE(helper_env_create, helper_env_destroy);

TEST(test_pace_serves_a_modest_activity_before_many_greedy_ones)
{
    struct env *env = greedy[0].env = *state;
    struct env_timer timer = {0};
    struct worker modest = {0};
    env_timer_start(env, &timer, 0, start_greedy);
    RUN_UNTIL(env, done_items > GREEDY * ITEMS / 2);
    unsigned before = done_items;
    start(&modest, env, 1);
    RUN_UNTIL(env, modest.items == 0);
    assert_in_range(done_items - before, 1, 2 * PACE_ITERATION_COST / ITEM_COST);
    RUN_UNTIL(env, done_items == GREEDY * ITEMS + 1);
    assert_in_range(pace_peak_cost(env), PACE_ITERATION_COST, 2 * PACE_ITERATION_COST);
}

static unsigned iterations;

static void count_iteration(struct env_timer *timer)
{
    iterations++;
    if (done_items < GREEDY * ITEMS)
        env_timer_start(greedy[0].env, timer, 0, count_iteration);
}

TEST(test_pace_keeps_the_iterations_of_an_otherwise_idle_loop_short)
{
    struct env *env = greedy[0].env = *state;
    struct env_timer starter = {0}, counter = {0};
    done_items = 0;
    env_timer_start(env, &starter, 0, start_greedy);
    count_iteration(&counter);
    RUN_UNTIL(env, !env_timer_running(&counter));
    assert_true(iterations > 2 * (GREEDY * ITEMS * ITEM_COST / PACE_ITERATION_COST));
}

static struct costly_job jobs[8];
static unsigned finished;

static void do_nothing(struct costly_job *job)
{
    (void)job;
}

static void count_job(struct costly_job *job)
{
    (void)job;
    finished++;
}

TEST(test_costly_jobs_that_take_long_leave_a_place_for_a_short_one)
{
    struct env *env = *state;
    for (unsigned i = 0; i < 8; i++)
        costly_job_start(env, &jobs[i], 0, i < 7 ? 1000 * MS : MS, do_nothing, count_job);
    assert_false(costly_job_try_stop(&jobs[0]));
    assert_true(costly_job_try_stop(&jobs[1]));
    assert_false(costly_job_try_stop(&jobs[7]));
    RUN_UNTIL(env, finished == 7);
}

TEST(test_costly_job_starts_beside_long_jobs_of_another_owner)
{
    struct env *env = *state;
    finished = 0;
    for (unsigned i = 0; i < 8; i++)
        costly_job_start(env, &jobs[i], i < 7 ? 1 : 2, 1000 * MS, do_nothing, count_job);
    assert_int_equal(costly_jobs_backlog(env, 1), UINT64_C(6000) * MS);
    assert_false(costly_job_try_stop(&jobs[7]));
    RUN_UNTIL(env, finished == 8);
}

/* Returns the items that all activities complete while one more, of this owner, completes its own. */
static unsigned items_until_done(struct env *env, uint32_t owner)
{
    struct env_timer timer = {0};
    struct worker other = {.pace.owner = owner};
    memset(greedy, 0, sizeof(greedy));
    greedy[0].env = env;
    done_items = 0;
    env_timer_start(env, &timer, 0, start_greedy);
    RUN_UNTIL(env, done_items > 0);
    unsigned before = done_items;
    start(&other, env, 10 * ITEMS);
    RUN_UNTIL(env, other.items == 0);
    for (unsigned i = 0; i < GREEDY; i++)
        pace_stop(env, &greedy[i].pace);
    return done_items - before;
}

TEST(test_pace_gives_an_owner_with_one_activity_as_much_as_one_with_many)
{
    assert_in_range(items_until_done(*state, 1), 15 * ITEMS, 25 * ITEMS);
    assert_true(items_until_done(*state, 0) > GREEDY * ITEMS / 2);
}

/* Repeats a cheap step before its costly one in every turn, as the pass of a queue can. */
static void repeat_work(struct pace *pace)
{
    struct worker *w = container_of(pace, struct worker, pace);
    if (pace_spend(w->env, pace, ITEM_COST, repeat_work) &&
        pace_spend(w->env, pace, PACE_ITERATION_COST / 2, repeat_work))
        w->items = 0;
}

static void start_repeating(struct env_timer *timer)
{
    (void)timer;
    for (unsigned i = 1; i < 3; i++)
        start(&greedy[i], greedy[0].env, 10000);
    repeat_work(&greedy[0].pace);
}

TEST(test_pace_completes_a_costly_step_that_follows_a_repeated_one)
{
    struct env *env = *state;
    struct env_timer timer = {0};
    greedy[0] = (struct worker){.env = env, .items = 1};
    env_timer_start(env, &timer, 0, start_repeating);
    RUN_UNTIL(env, greedy[0].items == 0);
    assert_in_range(greedy[1].items, 5000, 10000);
    for (unsigned i = 1; i < 3; i++)
        pace_stop(env, &greedy[i].pace);
}

/* Works in a task that its turn defers, as the leader of a queue does. */
struct deferring_worker {
    struct pace pace;
    struct env_task task;
    struct env *env;
    unsigned turns;
    bool is_done;
};

static void defer_work(struct pace *pace);

static void work_in_task(struct env_task *task)
{
    struct deferring_worker *w = container_of(task, struct deferring_worker, task);
    if (w->turns == 0)
        pace_charge(w->env, PACE_ITERATION_COST);
    w->is_done = w->turns > 1 || pace_spend(w->env, &w->pace, 1, defer_work);
}

static void defer_work(struct pace *pace)
{
    struct deferring_worker *w = container_of(pace, struct deferring_worker, pace);
    w->turns++;
    env_defer(w->env, &w->task, work_in_task);
}

TEST(test_pace_lets_a_deferred_task_use_its_turn_under_a_small_limit)
{
    struct deferring_worker w = {.env = *state};
    w.env->small_thresholds = 1u << THRESHOLD_LOOP_WORK;
    env_defer(w.env, &w.task, work_in_task);
    RUN_UNTIL(w.env, w.is_done);
    assert_int_equal(w.turns, 1);
}
