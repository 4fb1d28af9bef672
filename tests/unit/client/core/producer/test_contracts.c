/* Tests that only the records which violate a topic's contract fail. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_producer.h"
#include <string.h>

/* Single offenders, and a run that is longer than a batch. */
static bool violates(int number)
{
    return number % 7 == 3 || (number >= 300 && number < 500);
}

static struct producer *start(const char *const *options)
{
    struct producer *p = producer_start(1, options);

    p->n.broker.violates = violates;
    return p;
}

/* Asserts that each stored record is at the offset of its report. */
static void check_log(const struct producer *p)
{
    const struct broker_partition *log = &p->n.broker.partitions[0];
    struct batch_reader reader;
    struct record record;

    for (const struct broker_batch *b = log->batches; b < log->batches + log->batch_count; b++) {
        assert_int_equal(batch_reader_init(&reader, b->bytes.data, b->bytes.size, BATCH_MAX_SIZE), 0);
        while (batch_reader_next(&reader, &record) > 0) {
            char text[16] = "";
            memcpy(text, record.value, record.value_size);
            assert_int_equal(p->r.offset[atoi(text)], record.offset);
        }
        batch_reader_close(&reader);
    }
}

/* Asserts that exactly the valid ones of `count` records are stored, in order, and stops the producer. */
static void finish(struct producer *p, int count)
{
    int stored = 0;

    producer_await(p, count, 10000);
    for (int i = 0; i < count; i++) {
        int offset = violates(i) ? -1 : stored++;
        assert_int_equal(p->r.status[i], violates(i) ? ERR_CONTRACT_VIOLATED : 0);
        assert_int_equal(p->r.offset[i], offset);
    }
    assert_int_equal(p->r.named, count - stored);
    assert_int_equal(p->n.broker.partitions[0].next_offset, stored);
    assert_int_equal(p->n.core->totals.records_failed, count - stored);
    assert_int_equal(accumulator_pending(p->n.accumulator), 0);
    check_log(p);
    producer_stop(p);
}

TEST(test_valid_records_are_stored_once_and_in_order)
{
    static const char *const options[][7] = {
        {"batch.bytes", "1k"},
        {"batch.bytes", "1k", "compression", "gzip"},
        {"batch.bytes", "1k", "idempotence", "false", "in.flight", "1"},
    };

    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++) {
        struct producer *p = start(options[i]);
        producer_send_range(p, 0, 1000);
        finish(p, 1000);
    }
}

/* Injects the fault in `data` into the second request. */
static int fail_second(struct broker *b, uint32_t partition, const struct batch_header *h)
{
    (void)partition, (void)h;
    return b->produce_requests == 2 ? *(int *)b->data : 0;
}

TEST(test_violation_lets_earlier_batch_with_unknown_outcome_retry)
{
    static const char *const options[] = {"linger.ms", "0", NULL};
    struct producer *p = start(options);
    int fault = BROKER_IGNORE_REQUEST;

    broker_on_produce(&p->n.broker, fail_second, &fault);
    producer_send(p, 0);
    producer_await(p, 1, 1000);
    producer_send(p, 1);
    network_run(&p->n, 20 * MS);
    producer_send_range(p, 2, 6);
    network_run(&p->n, 20 * MS);
    assert_int_equal(p->n.broker.produce_requests, 3);
    network_cut(&p->n, 1);
    finish(p, 6);
}

TEST(test_remaining_records_are_stored_once_after_lost_response)
{
    struct producer *p = start(NULL);
    int fault = BROKER_LOSE_RESPONSE;

    broker_on_produce(&p->n.broker, fail_second, &fault);
    producer_send_range(p, 0, 6);
    producer_await(p, 6, 1000);
    assert_int_equal(p->n.broker.partitions[0].batches[0].producer_epoch, 1); /* A new sequence. */
    finish(p, 6);
}

TEST(test_offender_keeps_its_report_if_remaining_records_fail)
{
    struct producer *p = start(NULL);
    int fault = ERR_TOO_LARGE;

    broker_on_produce(&p->n.broker, fail_second, &fault);
    producer_send_range(p, 0, 6);
    producer_await(p, 6, 1000);
    for (int i = 0; i < 6; i++)
        assert_int_equal(p->r.status[i], violates(i) ? ERR_CONTRACT_VIOLATED : ERR_TOO_LARGE);
    producer_stop(p);
}

static int add_contract_after_lost_response(struct broker *b, uint32_t partition,
                                            const struct batch_header *h)
{
    (void)partition, (void)h;
    if (b->produce_requests == 1)
        return BROKER_LOSE_RESPONSE;
    b->violates = violates;
    return 0;
}

TEST(test_violation_of_batch_that_may_be_stored_creates_no_duplicates)
{
    struct producer *p = producer_start(1, NULL);

    broker_on_produce(&p->n.broker, add_contract_after_lost_response, NULL);
    producer_send_range(p, 0, 6);
    producer_await(p, 6, 1000);
    for (int i = 0; i < 6; i++)
        assert_int_equal(p->r.status[i], ERR_OUTCOME_UNKNOWN);
    producer_check_log(p, 0, 0, 6);
    producer_stop(p);
}

TEST(test_violation_without_valid_record_errors_fails_batch)
{
    struct producer *p = start(NULL);
    int fault = ERR_CONTRACT_VIOLATED;

    broker_on_produce(&p->n.broker, fail_second, &fault);
    p->n.broker.record_error_shift = 1;
    producer_send_range(p, 0, 4);
    producer_await(p, 4, 1000);
    producer_send_range(p, 4, 6);
    producer_await(p, 6, 1000);
    for (int i = 0; i < 6; i++)
        assert_int_equal(p->r.status[i], ERR_CONTRACT_VIOLATED);
    producer_stop(p);
}

TEST(test_violation_without_callback_reaches_waiters_and_flush)
{
    struct producer *p = producer_create(1, NULL);
    struct error error;
    struct accumulator_waiter waiters[2] = {{.error = &error}};

    p->n.broker.violates = violates;
    network_open_producer(&p->n, NULL, NULL);
    producer_send(p, 2);
    for (int i = 0; i < 2; i++) {
        struct accumulator_record r = {
            .topic = "orders", .value = &"34"[i], .value_size = 1, .waiter = &waiters[i]};
        assert_int_equal(accumulator_append(p->n.accumulator, &r), 0);
    }
    network_run(&p->n, 1000 * MS);
    assert_int_equal(waiters[0].status, ERR_CONTRACT_VIOLATED);
    assert_non_null(strstr(error.message, "$[3]"));
    assert_int_equal(waiters[1].status, 0);
    assert_int_equal(waiters[1].offset, 1);
    assert_int_equal(accumulator_flush(p->n.accumulator, 0, NULL), ERR_CONTRACT_VIOLATED);
    producer_stop(p);
}
