/* What test_readers.c and test_queues.c add to the fixture. */
#ifndef TESTS_APP_REMOTE_READERS_H
#define TESTS_APP_REMOTE_READERS_H

#include "tests/sim/env/env_sim.h"
#include "tests/unit/app/remote/fixture.h"
#include "tests/unit/support/transaction_producer.h"

enum { HISTORY = 120, LATENCY_MS = 30 };

static inline uint64_t now_ms(void)
{
    return env_now_ms(local_nodes_env(&cluster, leader()));
}

static inline void set_latency(uint64_t ms)
{
    sim_bucket_set_faults(bucket, (struct sim_bucket_faults){.latency_min_ns = ms * NS_PER_MS,
                                                             .latency_max_ns = ms * NS_PER_MS});
}

/* Moves everything that has been written so far out of the disks. */
static inline void push_out(void)
{
    int64_t end = leading()->high_watermark;
    write_batches(HISTORY);
    settle();
    assert_true(partition_local_start_offset(leading()) > end);
}

static inline void fail_over(void)
{
    unsigned old = leader();
    crash(old);
    leader();
    restart(old, false);
    run(3000);
}

/* Writes a record of a transaction, `between` other batches, and the marker. */
static inline void transact(struct test_producer *producer, unsigned between, bool commits)
{
    assert_int_equal(test_producer_add(producer, "t", 0), 0);
    assert_int_equal(test_producer_send(producer, "t", 0), 0);
    write_batches(between);
    assert_int_equal(test_producer_end(producer, commits), 0);
    run(100);
}

static inline json_t *first_of(const char *name)
{
    assert_true(json_array_size(json_object_get(result, name)) > 0);
    return json_array_get(json_object_get(result, name), 0);
}

#endif
