/* Tests timers, deferred tasks, signals and the event loop. */
#include "node/base/prng.h"
#include "node/env/env_ops.h"
#include "node/env/flush_task.h"
#include "node/env/linux/production.h"
#include "proto/util/memory.h"
#include "tests/unit/env/helper_env.h"
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

struct probe {
    struct env_timer timer;
    struct env_task task;
    struct env *env;
    int id;
    uint64_t deadline_ns;
    uint64_t fired_ns;
    unsigned fired;
};

static int order[4096];
static unsigned order_size;

static void note(struct probe *p)
{
    p->fired++;
    p->fired_ns = env_clock_ns(p->env);
    order[order_size++ % 4096] = p->id;
}

static void on_timer(struct env_timer *timer)
{
    note(container_of(timer, struct probe, timer));
}

static int by_deadline_then_start(const void *a, const void *b)
{
    const struct probe *p = *(struct probe *const *)a;
    const struct probe *q = *(struct probe *const *)b;
    if (p->timer.slot.deadline_ns != q->timer.slot.deadline_ns)
        return p->timer.slot.deadline_ns < q->timer.slot.deadline_ns ? -1 : 1;
    return p->id - q->id;
}

TEST_FIXTURE(helper_env_create, helper_env_destroy);

TEST(test_timers_fire_by_deadline_then_start_order)
{
    struct env *env = *state;
    const uint64_t delays_ms[] = {4, 2, 2, 0, 3};
    struct probe probes[5] = {0};
    order_size = 0;
    for (int i = 0; i < 5; i++) {
        probes[i] = (struct probe){.env = env, .id = i, .deadline_ns = env_now_ns(env) + delays_ms[i] * MS};
        env_timer_start(env, &probes[i].timer, delays_ms[i] * MS, on_timer);
        assert_true(env_timer_running(&probes[i].timer));
    }
    /* Sort by the actual deadlines, because this thread may have been preempted between two starts. */
    const struct probe *expected[5];
    for (int i = 0; i < 5; i++)
        expected[i] = &probes[i];
    qsort(expected, 5, sizeof(*expected), by_deadline_then_start);
    RUN_UNTIL(env, order_size == 5);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(order[i], expected[i]->id);
        assert_false(env_timer_running(&probes[i].timer));
        assert_true(probes[i].fired_ns >= probes[i].deadline_ns);
    }
}

TEST(test_stopped_timer_does_not_fire)
{
    struct env *env = *state;
    struct probe stopped = {.env = env};
    struct probe later = {.env = env};
    env_timer_stop(env, &stopped.timer);
    env_timer_start(env, &stopped.timer, 1 * MS, on_timer);
    env_timer_start(env, &later.timer, 2 * MS, on_timer);
    env_timer_stop(env, &stopped.timer);
    RUN_UNTIL(env, later.fired == 1);
    assert_int_equal(stopped.fired, 0);
}

TEST(test_timer_restart_moves_deadline)
{
    struct env *env = *state;
    struct probe moved = {.env = env, .id = 1};
    struct probe fixed = {.env = env, .id = 2};
    order_size = 0;
    env_timer_start(env, &moved.timer, 1 * MS, on_timer);
    env_timer_start(env, &fixed.timer, 2 * MS, on_timer);
    env_timer_start(env, &moved.timer, 4 * MS, on_timer);
    RUN_UNTIL(env, order_size == 2);
    assert_int_equal(order[0], 2);
    assert_int_equal(moved.fired, 1);
}

static void on_restart_immediately(struct env_timer *timer)
{
    struct probe *p = container_of(timer, struct probe, timer);
    note(p);
    env_timer_start(p->env, &p->timer, 0, on_restart_immediately);
}

TEST(test_zero_delay_timer_does_not_starve_other_timers)
{
    struct env *env = *state;
    struct probe eager = {.env = env};
    struct probe delayed = {.env = env};
    env_timer_start(env, &eager.timer, 0, on_restart_immediately);
    env_timer_start(env, &delayed.timer, 1 * MS, on_timer);
    RUN_UNTIL(env, delayed.fired == 1 && eager.fired > 1);
    env_timer_stop(env, &eager.timer);
}

TEST(test_timer_has_submillisecond_precision)
{
    struct env *env = *state;
    enum { TRIES_MIN = 40, TRIES_MAX = 10000, PRECISE_NS = 600000 };
    uint64_t best_ns = UINT64_MAX;
    /* A busy machine delays most wakeups, so one that is on time suffices. */
    for (int i = 0; i < TRIES_MIN || (i < TRIES_MAX && best_ns >= PRECISE_NS); i++) {
        struct probe p = {.env = env};
        uint64_t start_ns = env_clock_ns(env);
        env_timer_start(env, &p.timer, 300000, on_timer);
        while (p.fired == 0)
            env_run_once(env, true);
        uint64_t took_ns = p.fired_ns - start_ns;
        assert_true(took_ns >= 300000);
        best_ns = took_ns < best_ns ? took_ns : best_ns;
    }
    assert_true(best_ns < PRECISE_NS); /* An epoll timeout would take at least a millisecond. */
}

static void work_nothing(struct env_work *job)
{
    (void)job;
}

TEST(test_loop_wakes_up_earlier_when_shorter_timer_starts)
{
    struct env *env = *state;
    struct probe longer = {.env = env};
    struct probe shorter = {.env = env};
    struct env_work wake;
    env_timer_start(env, &longer.timer, 60000 * MS, on_timer);
    env_work(env, &wake, work_nothing, work_nothing);
    /* The loop waits with the long timer's deadline, until the job's completion wakes it up. */
    env_run_once(env, true);
    env_timer_start(env, &shorter.timer, 1 * MS, on_timer);
    while (shorter.fired == 0 && longer.fired == 0)
        env_run_once(env, true);
    assert_int_equal(longer.fired, 0);
    env_timer_stop(env, &longer.timer);
}

static void on_heap_timer(struct env_timer *timer)
{
    struct probe *p = container_of(timer, struct probe, timer);
    p->fired++;
    order[order_size++] = p->id;
}

static int compare_probes(const void *a, const void *b)
{
    const struct probe *x = *(struct probe *const *)a;
    const struct probe *y = *(struct probe *const *)b;
    if (x->timer.slot.deadline_ns != y->timer.slot.deadline_ns)
        return x->timer.slot.deadline_ns < y->timer.slot.deadline_ns ? -1 : 1;
    return x->timer.slot.sequence < y->timer.slot.sequence ? -1 : 1;
}

/* Applies random starts, restarts and stops, and compares the firing order with a sorted list. */
TEST_WITH(test_timer_heap_matches_sorted_list_after_random_operations, NULL, NULL)
{
    enum { TIMERS = 300, STEPS = 3000 };
    static struct probe probes[TIMERS];
    static struct probe *running[TIMERS];
    struct timer_heap heap;
    struct prng p;
    prng_init(&p, 99);
    timer_heap_init(&heap);
    for (int i = 0; i < TIMERS; i++)
        probes[i] = (struct probe){.id = i, .timer = {.cb = on_heap_timer}};
    for (int step = 0; step < STEPS; step++) {
        struct env_timer *timer = &probes[prng_below(&p, TIMERS)].timer;
        if (prng_below(&p, 3) == 0)
            timer_heap_stop(&heap, &timer->slot);
        else
            timer_heap_start(&heap, &timer->slot, prng_below(&p, 50));
    }
    size_t n = 0;
    for (int i = 0; i < TIMERS; i++) {
        if (env_timer_running(&probes[i].timer))
            running[n++] = &probes[i];
    }
    qsort(running, n, sizeof(running[0]), compare_probes);
    order_size = 0;
    assert_int_equal(env_run_timers(&heap, 100), n);
    assert_int_equal(timer_heap_next(&heap), UINT64_MAX);
    for (size_t i = 0; i < n; i++)
        assert_int_equal(order[i], running[i]->id);
    timer_heap_close(&heap);
}

static void on_task(struct env_task *task)
{
    note(container_of(task, struct probe, task));
}

TEST(test_task_deferred_twice_runs_once)
{
    struct env *env = *state;
    struct probe p = {.env = env};
    struct probe canceled = {.env = env};
    env_task_stop(env, &canceled.task);
    env_defer(env, &p.task, on_task);
    env_defer(env, &p.task, on_task);
    env_defer(env, &canceled.task, on_task);
    env_task_stop(env, &canceled.task);
    assert_int_equal(p.fired, 0);
    env_run_once(env, false);
    assert_int_equal(p.fired, 1);
    env_run_once(env, false);
    assert_int_equal(p.fired, 1);
    assert_int_equal(canceled.fired, 0);
}

static void on_defer_again(struct env_task *task)
{
    struct probe *p = container_of(task, struct probe, task);
    note(p);
    env_defer(p->env, &p->task, on_defer_again);
}

TEST(test_task_that_defers_itself_does_not_starve_timers)
{
    struct env *env = *state;
    struct probe p = {.env = env};
    struct probe timer = {.env = env};
    env_defer(env, &p.task, on_defer_again);
    env_timer_start(env, &timer.timer, 1 * MS, on_timer);
    RUN_UNTIL(env, timer.fired == 1 && p.fired > 1);
    env_task_stop(env, &p.task);
}

static void on_defer_next_probe(struct env_task *task)
{
    struct probe *p = container_of(task, struct probe, task);
    env_defer(p->env, &p[1].task, on_task);
}

TEST(test_flush_task_runs_after_a_chain_of_tasks)
{
    struct env *env = *state;
    struct probe flush = {.env = env, .id = 1}, chain[2] = {{.env = env}, {.env = env, .id = 2}};
    order_size = 0;
    env_defer_flush(env, &flush.task, on_task);
    env_defer(env, &chain[0].task, on_defer_next_probe);
    env_run_deferred(env);
    assert_true(order_size == 2 && order[0] == 2 && order[1] == 1);
}

TEST(test_task_that_defers_itself_does_not_starve_a_flush_task)
{
    struct env *env = *state;
    struct probe flush = {.env = env, .id = 1}, endless = {.env = env};
    order_size = 0;
    env_defer(env, &endless.task, on_defer_again);
    env_defer_flush(env, &flush.task, on_task);
    env_run_deferred(env);
    assert_true(flush.fired == 1 && order[4] == 1);
    env_task_stop(env, &endless.task);
}

static void on_defer_from_timer(struct env_timer *timer)
{
    struct probe *p = container_of(timer, struct probe, timer);
    env_defer(p->env, &p->task, on_task);
}

TEST(test_event_loop_returns_when_no_events_are_pending)
{
    struct env *env = *state;
    struct probe p = {.env = env};
    env_timer_start(env, &p.timer, 1 * MS, on_defer_from_timer);
    env_run(env);
    assert_int_equal(p.fired, 1);
}

static void on_stop(struct env_timer *timer)
{
    env_stop(container_of(timer, struct probe, timer)->env);
}

TEST(test_event_loop_returns_when_stopped)
{
    struct env *env = *state;
    struct probe stopper = {.env = env};
    struct probe never = {.env = env};
    env_timer_start(env, &stopper.timer, 1 * MS, on_stop);
    env_timer_start(env, &never.timer, UINT64_MAX, on_timer);
    env_run(env);
    assert_true(env_timer_running(&never.timer));
    env_timer_stop(env, &never.timer);
}

static void on_signal(void *data, int signal)
{
    *(int *)data = signal;
}

TEST(test_signal_callback_runs_on_the_loop)
{
    struct env *env = *state;
    int seen = 0;
    assert_int_equal(env_on_signal(env, SIGUSR1, on_signal, &seen), 0);
    raise(SIGUSR1);
    RUN_UNTIL(env, seen == SIGUSR1);
}

TEST_WITH(test_seed_determines_env_random_but_not_env_random_bytes, NULL, NULL)
{
    struct env *a = env_uv_create(5);
    struct env *b = env_uv_create(5);
    assert_true(env_random(a) == env_random(b));
    unsigned char x[16];
    unsigned char y[16];
    env_random_bytes(a, x, sizeof(x));
    env_random_bytes(b, y, sizeof(y));
    assert_memory_not_equal(x, y, sizeof(x));
    env_destroy(a);
    env_destroy(b);
}
