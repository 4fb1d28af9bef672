/* Tests the throttle with greedy readers, in simulated time. */
#include "node/env/core_count.h"
#include "node/storage/throttle.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include <stdint.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { MIB = 1 << 20, CHUNK = 64 * 1024, MIN = 4 * MIB, MAX = 64 * MIB, READERS = 3 };
static const uint64_t fast_ns = NS_PER_MS / 5, slow_ns = 50 * NS_PER_MS;

/* A reader that requests its next permit as soon as it has used one. */
struct greedy_reader {
    struct throttle_req req;
    struct fixture *fixture;
    enum throttle_priority priority;
    size_t actual_bytes; /* Actual size of each read. The estimate is always CHUNK. */
    uint64_t bytes;      /* Bytes read during the last run. */
};

struct fixture {
    struct sim *sim;
    struct throttle throttle;
    struct greedy_reader readers[READERS];
};

static int set_up(void **state)
{
    struct fixture *f = *state = memory_zalloc(sizeof *f);
    f->sim = sim_create(1);
    throttle_init(&f->throttle, sim_host_env(sim_host_create(f->sim, "a")), NULL,
                  (struct throttle_limits){MIN, MAX});
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < READERS; i++)
        throttle_release(&f->throttle, &f->readers[i].req, 0);
    throttle_close(&f->throttle);
    sim_destroy(f->sim);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void on_admitted(struct throttle_req *req)
{
    struct greedy_reader *r = container_of(req, struct greedy_reader, req);
    struct throttle *t = &r->fixture->throttle;
    do {
        r->bytes += r->actual_bytes;
        throttle_release(t, req, r->actual_bytes);
    } while (throttle_acquire(t, req, r->priority, CHUNK, on_admitted));
}

static struct greedy_reader *start_reader(struct fixture *f, unsigned i, enum throttle_priority priority)
{
    struct greedy_reader *r = &f->readers[i];
    *r = (struct greedy_reader){.fixture = f, .priority = priority, .actual_bytes = CHUNK};
    if (throttle_acquire(&f->throttle, &r->req, priority, CHUNK, on_admitted))
        on_admitted(&r->req);
    return r;
}

/* Runs the simulation with 100 appends per second, each of which takes `latency_ns`. If that is 0, there are
 * no appends. */
static void run(struct fixture *f, unsigned seconds, uint64_t latency_ns)
{
    for (unsigned i = 0; i < READERS; i++)
        f->readers[i].bytes = 0;
    for (unsigned i = 0; i < seconds * 100; i++) {
        if (latency_ns > 0)
            throttle_record_append(&f->throttle, latency_ns);
        sim_run_for(f->sim, 10 * NS_PER_MS);
    }
}

#define assert_about(value, expected)                                                                        \
    assert_in_range(value, UINT64_C(95) * (expected) / 100, UINT64_C(105) * (expected) / 100)

TEST(test_throttle_starts_at_maximum_rate_while_appends_are_fast)
{
    struct fixture *f = *state;
    run(f, 1, fast_ns);
    struct greedy_reader *r = start_reader(f, 0, THROTTLE_NORMAL);
    run(f, 1, 10 * fast_ns);
    assert_about(r->bytes, MAX);
}

TEST(test_throttle_of_one_core_runs_at_its_part)
{
    struct fixture *f = *state;
    env_set_core_count(f->throttle.env, 4);
    struct greedy_reader *r = start_reader(f, 0, THROTTLE_URGENT);
    run(f, 1, fast_ns);
    assert_about(r->bytes, MAX / 4);
}

TEST(test_throttle_falls_to_minimum_under_congestion_and_recovers)
{
    struct fixture *f = *state;
    run(f, 1, fast_ns);
    struct greedy_reader *r = start_reader(f, 0, THROTTLE_NORMAL);
    run(f, 1, slow_ns);
    run(f, 1, slow_ns);
    assert_about(r->bytes, MIN);
    run(f, 3, 0);
    run(f, 1, fast_ns);
    assert_about(r->bytes, MAX);
}

TEST(test_throttle_stays_at_maximum_if_disk_is_always_slow)
{
    struct fixture *f = *state;
    run(f, 1, slow_ns);
    struct greedy_reader *r = start_reader(f, 0, THROTTLE_NORMAL);
    run(f, 1, slow_ns);
    assert_about(r->bytes, MAX);
}

TEST(test_throttle_gives_maximum_rate_to_urgent_io_and_minimum_to_other_io)
{
    struct fixture *f = *state;
    struct greedy_reader *normal = start_reader(f, 0, THROTTLE_NORMAL);
    struct greedy_reader *urgent = start_reader(f, 1, THROTTLE_URGENT);
    run(f, 1, slow_ns);
    assert_about(urgent->bytes, MAX);
    run(f, 1, 0);
    assert_about(normal->bytes, MIN);
}

TEST(test_throttle_applies_new_limits_to_waiting_requests)
{
    struct fixture *f = *state;
    struct greedy_reader *r = start_reader(f, 0, THROTTLE_NORMAL);
    throttle_set_limits(&f->throttle, (struct throttle_limits){MIN, 1});
    assert_int_equal(f->throttle.limits.min, 1);
    run(f, 1, 0);
    assert_int_equal(r->bytes, 0);
    throttle_set_limits(&f->throttle, (struct throttle_limits){MIN, 2 * MAX});
    run(f, 1, 0);
    assert_about(r->bytes, 2 * MAX);
}

TEST(test_throttle_corrects_wrong_size_estimate_on_release)
{
    struct fixture *f = *state;
    struct greedy_reader *r = start_reader(f, 0, THROTTLE_NORMAL);
    r->actual_bytes = 8 * CHUNK;
    run(f, 1, 0);
    assert_about(r->bytes, MAX);
    r->actual_bytes = CHUNK / 8;
    run(f, 1, 0);
    assert_about(r->bytes, MAX);
}

TEST(test_throttle_shares_rate_equally_after_request_is_canceled)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < READERS; i++)
        start_reader(f, i, THROTTLE_NORMAL);
    throttle_release(&f->throttle, &f->readers[1].req, 0);
    run(f, 1, 0);
    assert_about(f->readers[0].bytes, MAX / 2);
    assert_int_equal(f->readers[1].bytes, 0);
    assert_about(f->readers[2].bytes, MAX / 2);
}
