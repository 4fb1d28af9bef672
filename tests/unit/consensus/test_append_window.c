/* The rules by which small appends wait for each other, on a simulated clock. */
#include "node/consensus/append_window.h"
#include "tests/sim/env/env_sim.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { SMALL = 100 };

static struct sim *sim;
static struct append_window window;
static struct append_ticket tickets[APPEND_WINDOW_MIN_GROUPS];
static unsigned due_count;

static void on_due(struct append_ticket *ticket)
{
    assert_false(append_ticket_is_waiting(ticket));
    due_count++;
}

static int set_up(void **)
{
    sim = sim_create(1);
    append_window_init(&window, sim_host_env(sim_host_create(sim, "10.0.0.1")), on_due);
    for (unsigned i = 0; i < APPEND_WINDOW_MIN_GROUPS; i++)
        append_ticket_init(&tickets[i]);
    due_count = 0;
    return 0;
}

static int tear_down(void **)
{
    append_window_close(&window);
    sim_destroy(sim);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Lets each of `groups` propose often in one period, and advances into the next one. */
static void load(unsigned groups)
{
    for (unsigned i = 0; i < 10 * groups; i++)
        assert_false(append_window_delays(&window, &tickets[i % groups], SMALL));
    sim_run_for(sim, APPEND_WINDOW_PERIOD_NS);
}

TEST(test_append_window_with_few_groups_delays_nothing)
{
    load(APPEND_WINDOW_MIN_GROUPS - 1);
    load(APPEND_WINDOW_MIN_GROUPS - 1);
}

TEST(test_append_window_with_many_groups_releases_them_together)
{
    load(APPEND_WINDOW_MIN_GROUPS);
    assert_false(append_window_delays(&window, &tickets[0], SMALL));
    assert_true(append_window_delays(&window, &tickets[1], SMALL));
    assert_true(append_window_delays(&window, &tickets[1], SMALL));
    sim_run_for(sim, APPEND_WINDOW_NS / 2);
    assert_true(append_window_delays(&window, &tickets[2], SMALL));
    assert_int_equal(due_count, 0);
    sim_run_for(sim, APPEND_WINDOW_NS * 3 / 4);
    assert_int_equal(due_count, 2);
}

TEST(test_append_window_large_proposal_ends_the_wait_of_its_group)
{
    load(APPEND_WINDOW_MIN_GROUPS);
    assert_false(append_window_delays(&window, &tickets[0], SMALL));
    assert_true(append_window_delays(&window, &tickets[1], SMALL));
    assert_false(append_window_delays(&window, &tickets[1], APPEND_WINDOW_MAX_BYTES + 1));
    sim_run_for(sim, 2 * APPEND_WINDOW_NS);
    assert_int_equal(due_count, 0);
}

TEST(test_append_window_after_an_idle_period_delays_nothing)
{
    load(APPEND_WINDOW_MIN_GROUPS);
    sim_run_for(sim, APPEND_WINDOW_PERIOD_NS);
    load(2);
}
