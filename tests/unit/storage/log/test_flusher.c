/* Tests the flusher's scheduling: established logs take priority over logs that are being created. */
#include "node/storage/log/flusher.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { PARALLEL = 4, MAX_CONCURRENCY = 12, NEW_CLIENTS = 200, ITERATION_NS = 1000 };

struct client {
    struct flusher_client base;
    unsigned started;
};

static struct sim *sim;
static struct flusher *flusher;
static struct client old, fresh[NEW_CLIENTS];
static unsigned running;

static void on_start(struct flusher_client *base)
{
    container_of(base, struct client, base)->started++;
    running++;
}

static void submit(struct client *client)
{
    flusher_submit(flusher, &client->base);
}

static void run_loop(void)
{
    sim_run_for(sim, ITERATION_NS);
}

static void finish_one(void)
{
    running--;
    flusher_finished(flusher, NULL);
    run_loop();
}

static unsigned new_clients_started(void)
{
    unsigned n = 0;
    for (unsigned i = 0; i < NEW_CLIENTS; i++)
        n += fresh[i].started;
    return n;
}

static int set_up(void **)
{
    sim = sim_create(1);
    flusher = flusher_create(sim_host_env(sim_host_create(sim, "a")), PARALLEL);
    old = (struct client){.started = 0};
    flusher_client_init(&old.base, on_start);
    submit(&old);
    run_loop();
    finish_one();
    for (unsigned i = 0; i < NEW_CLIENTS; i++) {
        fresh[i] = (struct client){.started = 0};
        flusher_client_init(&fresh[i].base, on_start);
        submit(&fresh[i]);
    }
    run_loop();
    return 0;
}

static int tear_down(void **)
{
    while (running > 0)
        finish_one();
    flusher_destroy(flusher);
    sim_destroy(sim);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_first_flushes_use_at_most_half_of_flush_slots)
{
    assert_int_equal(new_clients_started(), MAX_CONCURRENCY / 2);
    submit(&old);
    run_loop();
    /* The established log's flush starts immediately, although new logs are waiting. */
    assert_int_equal(old.started, 2);
}

TEST(test_flusher_starts_each_queued_log_once)
{
    while (running > 0) {
        assert_true(running <= MAX_CONCURRENCY / 2);
        finish_one();
    }
    assert_int_equal(new_clients_started(), NEW_CLIENTS);
}

TEST(test_log_gets_normal_priority_after_its_first_flush)
{
    assert_int_equal(fresh[0].started, 1);
    submit(&fresh[0]);
    run_loop();
    assert_int_equal(fresh[0].started, 2);
}

/* A new log's first flush must run even when the flusher is saturated. */
TEST(test_saturated_flusher_does_not_starve_new_logs)
{
    static struct client busy[2 * MAX_CONCURRENCY];
    while (running > 0)
        finish_one();
    for (unsigned i = 0; i < 2 * MAX_CONCURRENCY; i++) {
        busy[i] = (struct client){.started = 0};
        flusher_client_init(&busy[i].base, on_start);
        busy[i].base.has_started = true;
        submit(&busy[i]);
    }
    for (unsigned i = 0; i < NEW_CLIENTS; i++) {
        fresh[i].base.has_started = false;
        submit(&fresh[i]);
    }
    run_loop();
    unsigned before = new_clients_started();
    for (unsigned i = 0; i < 100; i++) {
        for (unsigned k = 0; k < 2 * MAX_CONCURRENCY; k++)
            submit(&busy[k]);
        finish_one();
    }
    assert_in_range(new_clients_started() - before, 15, 25);
    for (unsigned k = 0; k < 2 * MAX_CONCURRENCY; k++)
        flusher_withdraw(flusher, &busy[k].base);
}

static unsigned running_of(unsigned submitted)
{
    while (running > 0)
        finish_one();
    for (unsigned i = 0; i < submitted; i++)
        submit(&fresh[i]);
    run_loop();
    return running;
}

TEST(test_flusher_raises_concurrency_only_for_long_backlog)
{
    assert_int_equal(running_of(12), PARALLEL);
    assert_in_range(running_of(60), PARALLEL + 1, MAX_CONCURRENCY - 1);
    assert_int_equal(running_of(NEW_CLIENTS), MAX_CONCURRENCY);
    for (unsigned i = 0; i < NEW_CLIENTS; i++)
        flusher_withdraw(flusher, &fresh[i].base);
    assert_int_equal(running_of(12), PARALLEL);
}
