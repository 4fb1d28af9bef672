/* Tests the timers, clocks, signals, posts and random numbers of the simulated environment. */
#include "proto/util/memory.h"
#include "tests/unit/sim/helper_sim.h"
#include <stdlib.h>

struct probe {
    struct env *env;
    struct env_timer timer;
    struct env_task task;
    unsigned fired;
    uint64_t fired_ns; /* Simulator time of the last callback. */
    struct sim *sim;
    unsigned order;
    unsigned *next;
};

static void note(struct probe *p)
{
    p->fired++;
    p->fired_ns = sim_now_ns(p->sim);
    if (p->next != NULL)
        p->order = (*p->next)++;
}

static void on_timer(struct env_timer *timer)
{
    note(container_of(timer, struct probe, timer));
}

static void on_task(struct env_task *task)
{
    note(container_of(task, struct probe, task));
}

static void on_timer_restart(struct env_timer *timer)
{
    struct probe *p = container_of(timer, struct probe, timer);
    note(p);
    env_timer_start(p->env, &p->timer, 0, on_timer_restart);
}

static bool has_fired(void *probe)
{
    return ((struct probe *)probe)->fired > 0;
}

static int set_up(void **state)
{
    *state = sim_create(1);
    return 0;
}

static int tear_down(void **state)
{
    sim_destroy(*state);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_timers_on_different_hosts_fire_in_order)
{
    struct sim *sim = *state;
    unsigned next = 0;
    struct probe probes[4];
    const uint64_t delays[4] = {3 * MS, 1 * MS, 2 * MS, 1 * MS};
    for (int i = 0; i < 4; i++) {
        struct env *env = sim_host_env(sim_host_create(sim, i % 2 == 0 ? "even" : "odd"));
        probes[i] = (struct probe){.env = env, .sim = sim, .next = &next};
        env_timer_start(env, &probes[i].timer, delays[i], on_timer);
    }
    assert_true(sim_run_until(sim, SECOND, has_fired, &probes[0]));
    const unsigned expected[4] = {3, 0, 2, 1};
    for (int i = 0; i < 4; i++) {
        assert_int_equal(probes[i].order, expected[i]);
        assert_in_range(probes[i].fired_ns, delays[i], delays[i] + 10 * US);
    }
}

/* Timers once stopped firing after 2.5 hours, which a fuzz target that keeps its node reaches in seconds. */
TEST(test_timers_fire_after_days_with_and_without_drift)
{
    const uint64_t day = 86400 * SECOND;
    struct sim *sim = *state;
    struct sim_host *host = sim_host_create(sim, "a");
    for (int32_t ppm = 0; ppm <= 1000; ppm += 1000) {
        struct probe probe = {.env = sim_host_env(host), .sim = sim};
        uint64_t started_ns = sim_now_ns(sim), expected_ns = day / (uint64_t)(1000000 + ppm) * 1000000;
        sim_host_drift(host, ppm);
        env_timer_start(probe.env, &probe.timer, day, on_timer);
        assert_true(sim_run_until(sim, 2 * day, has_fired, &probe));
        assert_in_range(probe.fired_ns - started_ns, expected_ns, expected_ns + 2 * MS);
    }
}

TEST(test_clocks_with_different_offsets_advance_together)
{
    struct sim *sim = *state;
    struct sim_host *host = sim_host_create(sim, "a");
    struct env *a = sim_host_env(host);
    struct env *b = sim_host_env(sim_host_create(sim, "b"));
    uint64_t a_ns = env_now_ns(a);
    uint64_t b_ns = env_now_ns(b);
    int64_t wall_ms = env_wall_ms(a);
    assert_true(a_ns != b_ns);
    sim_run_for(sim, 5 * SECOND);
    assert_int_equal(env_now_ns(a) - a_ns, 5 * SECOND);
    assert_int_equal(env_now_ns(b) - b_ns, 5 * SECOND);
    assert_int_equal(env_wall_ms(a) - wall_ms, 5000);
    sim_host_step_wall_clock(host, -7000);
    assert_int_equal(env_wall_ms(a) - wall_ms, -2000);
    assert_int_equal(env_now_ns(a) - a_ns, 5 * SECOND);
}

TEST(test_clock_advances_despite_repeating_zero_delay_timer)
{
    struct sim *sim = *state;
    struct env *env = sim_host_env(sim_host_create(sim, "a"));
    struct probe eager = {.env = env, .sim = sim};
    struct probe patient = {.env = env, .sim = sim};
    env_timer_start(env, &eager.timer, 0, on_timer_restart);
    env_timer_start(env, &patient.timer, 50 * US, on_timer);
    assert_true(sim_run_until(sim, MS, has_fired, &patient));
    env_timer_stop(env, &eager.timer);
}

TEST(test_callbacks_of_killed_process_do_not_run)
{
    struct sim *sim = *state;
    struct sim_host *host = sim_host_create(sim, "a");
    struct probe old = {.env = sim_host_env(host), .sim = sim};
    struct probe new = {.sim = sim};
    env_timer_start(old.env, &old.timer, MS, on_timer);
    env_defer(old.env, &old.task, on_task);
    sim_host_kill(host);
    assert_false(env_timer_running(&old.timer));
    new.env = sim_host_restart(host);
    assert_ptr_not_equal(old.env, new.env);
    env_timer_start(new.env, &new.timer, 2 * MS, on_timer);
    assert_true(sim_run_until(sim, SECOND, has_fired, &new));
    assert_int_equal(old.fired, 0);
}

TEST(test_timer_of_frozen_process_fires_after_thaw)
{
    struct sim *sim = *state;
    struct sim_host *host = sim_host_create(sim, "a");
    struct probe p = {.env = sim_host_env(host), .sim = sim};
    env_timer_start(p.env, &p.timer, MS, on_timer);
    sim_host_freeze(host);
    sim_run_for(sim, SECOND);
    assert_int_equal(p.fired, 0);
    sim_host_thaw(host);
    sim_run_for(sim, US);
    assert_int_equal(p.fired, 1);
}

static void on_signal(void *data, int signal)
{
    *(int *)data = signal;
}

TEST(test_signal_with_registered_handler_is_delivered)
{
    struct sim *sim = *state;
    struct sim_host *host = sim_host_create(sim, "a");
    int seen = 0;
    assert_int_equal(env_on_signal(sim_host_env(host), 15, on_signal, &seen), 0);
    sim_host_signal(host, 2);
    sim_run_for(sim, MS);
    assert_int_equal(seen, 0);
    sim_host_signal(host, 15);
    sim_run_for(sim, MS);
    assert_int_equal(seen, 15);
}

struct posted {
    struct env_post post;
    unsigned *count;
    unsigned number;
};

static void on_post(struct env_post *post)
{
    struct posted *p = container_of(post, struct posted, post);
    assert_int_equal(p->number, (*p->count)++);
}

TEST(test_posts_to_running_process_arrive_in_order)
{
    struct sim *sim = *state;
    struct sim_host *host = sim_host_create(sim, "a");
    struct posted posts[3];
    unsigned count = 0;
    for (unsigned i = 0; i < 3; i++) {
        posts[i] = (struct posted){.count = &count, .number = i};
        env_post(sim_host_env(host), &posts[i].post, on_post);
    }
    assert_int_equal(count, 0);
    sim_run_for(sim, US);
    assert_int_equal(count, 3);
    env_post(sim_host_env(host), &posts[0].post, on_post);
    sim_host_kill(host);
    sim_run_for(sim, US);
    assert_int_equal(count, 3);
}

TEST_WITH(test_same_seed_gives_same_random_bytes, NULL, NULL)
{
    uint64_t values[3];
    for (int i = 0; i < 3; i++) {
        struct sim *sim = sim_create(i == 2 ? 8 : 7);
        env_random_bytes(sim_host_env(sim_host_create(sim, "a")), &values[i], sizeof(values[i]));
        sim_destroy(sim);
    }
    assert_true(values[0] == values[1]);
    assert_true(values[0] != values[2]);
}
