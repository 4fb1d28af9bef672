/* Tests the producer's basic guarantees: one timely report per record, and limited buffering. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_producer.h"
#include <pthread.h>
#include <stdatomic.h>

TEST(test_producer_reports_offsets_of_delivered_records)
{
    struct producer *p = producer_start(1, NULL);

    producer_send_range(p, 0, 100);
    producer_await(p, 100, 1000);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(p->r.status[i], 0);
        assert_int_equal(p->r.offset[i], i);
    }
    producer_check_log(p, 0, 0, 100);
    producer_stop(p);
}

TEST(test_producer_reports_acks_0_records_as_soon_as_they_are_sent)
{
    static const char *const options[] = {"acks", "0", NULL};
    struct producer *p = producer_start(1, options);

    producer_send_range(p, 0, 10);
    producer_await(p, 10, 100);
    assert_int_equal(p->r.offset[3], -1);
    assert_int_equal(p->n.core->totals.records_acknowledged, 0);
    producer_check_log(p, 0, 0, 10);
    producer_stop(p);
}

TEST(test_batch_with_synchronous_record_does_not_linger)
{
    static const struct accumulator_record record = {
        .topic = "orders", .partition = 0, .timestamp_ms = 1000, .value = "1", .value_size = 1};
    struct producer *p = producer_start(1, NULL);
    struct accumulator_waiter waiter = {.is_done = false};
    struct accumulator_record awaited = record;

    producer_send(p, 0);
    producer_await(p, 1, 1000);
    producer_send(p, 1);
    network_run(&p->n, MS / 20);
    awaited.waiter = &waiter;
    assert_int_equal(accumulator_append(p->n.accumulator, &awaited), 0);
    network_run(&p->n, MS / 2);
    assert_true(waiter.is_done);
    producer_stop(p);
}

/* Produces `more` records shortly before an earlier record is acknowledged. Returns how many of them were
 * sent without lingering, that is, acknowledged within 0.5 ms of the earliest possible time. */
static int acknowledged_soon(uint64_t latency_ns, int more)
{
    struct producer *p = producer_start(1, NULL);
    producer_send(p, 0);
    producer_await(p, 1, 1000);
    p->n.latency_ns = latency_ns;
    producer_send(p, 1);
    network_run(&p->n, latency_ns - MS / 20);
    producer_send_range(p, 2, 2 + more);
    network_run(&p->n, latency_ns + MS / 2);
    accumulator_poll(p->n.accumulator, 0);
    int soon = p->r.count - 2;
    producer_await(p, 2 + more, 10);
    producer_stop(p);
    return soon;
}

TEST(test_single_record_lingers_only_when_responses_are_slow)
{
    assert_int_equal(acknowledged_soon(MS / 10, 1), 1);
    assert_int_equal(acknowledged_soon(MS / 10, 2), 0);
    assert_int_equal(acknowledged_soon(2 * MS, 1), 0);
}

TEST(test_producer_rejects_records_when_buffer_is_full)
{
    static const char *const options[] = {"buffer.bytes", "64k", NULL};
    struct producer *p = producer_start(1, options);
    int accepted = 0;

    network_kill_all(&p->n);
    while (accepted < PRODUCER_MAX_RECORDS && network_produce(&p->n, 0, accepted) == 0)
        accepted++;
    assert_in_range(accepted, 500, 2500);
    assert_int_equal(network_produce(&p->n, 0, accepted), ERR_OVERLOADED);
    network_revive_all(&p->n);
    producer_await(p, accepted, 1000);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, accepted);
    producer_stop(p);
}

/* An acknowledged batch keeps its memory until it is reported, so buffer.bytes must also limit an application
 * that never polls. */
TEST(test_producer_limits_unreported_batches_when_application_never_polls)
{
    enum { RECORDS = 100, SIZE = 100 * 1024 };
    static const char *const options[] = {"buffer.bytes", "1m", NULL};
    static char value[SIZE];
    struct producer *p = producer_start(1, options);

    for (int i = 0; i < RECORDS; i++) {
        struct accumulator_record record = {
            .topic = "orders", .value = value, .value_size = SIZE, .opaque = (void *)(intptr_t)i};
        assert_int_equal(accumulator_append(p->n.accumulator, &record), 0);
        network_run(&p->n, 10 * MS);
        /* At most 10 acknowledged records may be unreported. */
        assert_in_range(i + 1 - p->r.count, 0, 10);
    }
    producer_await(p, RECORDS, 1000);
    producer_stop(p);
}

struct flush {
    struct accumulator *accumulator;
    atomic_int result; /* 1 until the flush returns. */
};

static void *run_flush(void *data)
{
    struct flush *flush = data;

    atomic_store(&flush->result, accumulator_flush(flush->accumulator, 60000, NULL));
    return NULL;
}

/* A flush waits only for records accepted before it, so it must return although later records are always in
 * flight. */
TEST(test_flush_returns_while_another_thread_keeps_producing)
{
    struct producer *p = producer_create(1, NULL);
    struct flush flush = {.result = 1};
    pthread_t thread;

    p->n.latency_ns = MS;
    network_open_producer(&p->n, NULL, NULL);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(network_produce(&p->n, 0, i), 0);
        network_run(&p->n, MS / 10);
    }
    flush.accumulator = p->n.accumulator;
    assert_int_equal(pthread_create(&thread, NULL, run_flush, &flush), 0);
    for (int i = 100; atomic_load(&flush.result) == 1; i++) {
        assert_int_equal(network_produce(&p->n, 0, i), 0);
        network_run(&p->n, MS / 10);
    }
    pthread_join(thread, NULL);
    assert_int_equal(flush.result, 0);
    producer_stop(p);
}

TEST(test_producer_destroy_reports_all_pending_records)
{
    struct producer *p = producer_start(1, NULL);

    network_kill(&p->n, 1);
    network_run(&p->n, 10 * MS);
    producer_send_range(p, 0, 50);
    network_close_producer(&p->n);
    assert_int_equal(p->r.count, 50);
    assert_int_equal(p->r.failed, 50);
    producer_stop(p);
}
