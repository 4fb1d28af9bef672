/* Tests the reports of failed records: the cause, and whether the record may have been written. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_producer.h"
#include <string.h>

static const char *const short_timeout[] = {"delivery.timeout.ms", "500", NULL};

static int reject_all(struct broker *b, uint32_t partition, const struct batch_header *h)
{
    (void)partition, (void)h;
    return *(int *)b->data;
}

TEST(test_delivery_timeout_reports_whether_outcome_is_known)
{
    struct producer *p = producer_start(1, short_timeout);
    int error = ERR_READ_ONLY;

    broker_on_produce(&p->n.broker, reject_all, &error);
    producer_send(p, 0);
    producer_await(p, 1, 600);
    assert_int_equal(p->r.status[0], ERR_READ_ONLY); /* The record was certainly not written. */
    assert_non_null(strstr(p->r.message, "orders/0"));
    assert_non_null(strstr(p->r.message, "node 1"));

    error = ERR_OUTCOME_UNKNOWN;
    producer_send(p, 1);
    producer_await(p, 2, 600);
    assert_int_equal(p->r.status[1], ERR_OUTCOME_UNKNOWN);

    error = 0; /* The next record starts a new sequence. */
    producer_send(p, 2);
    producer_await(p, 3, 600);
    assert_int_equal(p->r.status[2], 0);
    producer_check_log(p, 0, 2, 1);
    producer_stop(p);
}

/* The producer sends no further batch until the oldest one is acknowledged, so the second batch is never
 * sent. */
TEST(test_delivery_timeout_of_unsent_batch_reports_not_written)
{
    struct producer *p = producer_start(1, short_timeout);
    int error = ERR_OUTCOME_UNKNOWN;

    broker_on_produce(&p->n.broker, reject_all, &error);
    producer_send(p, 0);
    network_run(&p->n, MS / 1000);
    producer_send(p, 1);
    producer_await(p, 2, 600);
    assert_int_equal(p->r.status[0], ERR_OUTCOME_UNKNOWN);
    assert_int_equal(p->r.status[1], ERR_LEADER_NOT_AVAILABLE);
    producer_stop(p);
}

static int reject_once(struct broker *b, uint32_t partition, const struct batch_header *h)
{
    int error = *(int *)b->data;

    (void)partition, (void)h;
    *(int *)b->data = 0;
    return error;
}

TEST(test_delivery_timeout_does_not_mention_error_that_was_resolved)
{
    struct producer *p = producer_start(1, short_timeout);
    int error = ERR_READ_ONLY;

    broker_on_produce(&p->n.broker, reject_once, &error);
    producer_send(p, 0);
    producer_await(p, 1, 400);
    assert_int_equal(p->r.status[0], 0);
    network_kill_all(&p->n);
    network_run(&p->n, 10 * MS);
    producer_send(p, 1);
    producer_await(p, 2, 600);
    assert_int_equal(p->r.status[1], ERR_LEADER_NOT_AVAILABLE);
    assert_null(strstr(p->r.message, "read-only"));
    producer_stop(p);
}

TEST(test_delivery_error_for_unreachable_leader_names_address)
{
    struct producer *p = producer_start(1, short_timeout);

    network_kill(&p->n, 1);
    network_run(&p->n, 10 * MS);
    producer_send(p, 0);
    producer_await(p, 1, 600);
    assert_int_equal(p->r.status[0], ERR_LEADER_NOT_AVAILABLE);
    assert_non_null(strstr(p->r.message, "127.0.0.1:9001: connection refused"));
    producer_stop(p);
}

TEST(test_produce_reports_connection_error_when_all_nodes_are_down)
{
    struct producer *p = producer_start(1, NULL);
    struct accumulator_record record = {.topic = "another", .partition = FLOTILLA_PARTITION_ANY};
    struct error error;

    for (uint32_t i = 1; i <= 3; i++)
        network_kill(&p->n, i);
    assert_int_equal(accumulator_append(p->n.accumulator, &record), ERR_OVERLOADED);
    network_run(&p->n, 100 * MS);
    record.error = &error;
    assert_int_equal(accumulator_append(p->n.accumulator, &record), ERR_OVERLOADED);
    assert_non_null(strstr(error.message, "connection refused"));
    producer_stop(p);
}

TEST(test_producer_continues_in_order_after_oversized_batch)
{
    static const char *const options[] = {"batch.bytes", "1k", NULL};
    struct producer *p = producer_start(1, options);
    int error = ERR_TOO_LARGE;

    producer_send(p, 9000);
    producer_await(p, 1, 1000);
    broker_on_produce(&p->n.broker, reject_once, &error);
    producer_send_range(p, 0, 500);
    producer_await(p, 501, 2000);
    assert_true(p->r.failed > 0 && p->r.failed < 200);
    assert_int_equal(p->r.last_error, ERR_TOO_LARGE);
    for (int i = 1; i < 500; i++) /* The written records must be in order. */
        if (p->r.status[i] == 0 && p->r.status[i - 1] == 0)
            assert_int_equal(p->r.offset[i], p->r.offset[i - 1] + 1);
    producer_stop(p);
}

TEST(test_fenced_producer_fails_permanently)
{
    struct producer *p = producer_start(1, NULL);
    int error = ERR_FENCED_PRODUCER;

    broker_on_produce(&p->n.broker, reject_once, &error);
    producer_send(p, 0);
    producer_await(p, 1, 1000);
    assert_int_equal(p->r.status[0], ERR_FENCED_PRODUCER);
    assert_int_equal(network_produce(&p->n, 0, 1), ERR_FENCED_PRODUCER);
    producer_stop(p);
}

TEST(test_only_running_producer_waits_for_switchover)
{
    struct producer *p = producer_start(1, NULL);
    int error = ERR_NOT_PRIMARY;

    broker_on_produce(&p->n.broker, reject_once, &error);
    for (int i = 0; i < 3; i++) {
        error = i == 1 ? 0 : ERR_NOT_PRIMARY;
        producer_send(p, i);
        producer_await(p, i + 1, 3000);
        assert_int_equal(p->r.status[i], i == 0 ? ERR_NOT_PRIMARY : 0);
    }
    producer_stop(p);
}
