/* Tests that the torture test's queue verifier detects each kind of violation. */
#include "tests/torture/queues/queue_verifier.h"

#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { CAPACITY = 10, ACKED = 0, DEAD = 1, FRESH = 2, UNSENT = 3 };

#define RECORD(verifier, number, ...)                                                                        \
    record_all(verifier, number, (const enum queue_event[]){__VA_ARGS__, QUEUE_EVENTS})

static void record_all(struct queue_verifier *verifier, uint64_t number, const enum queue_event *events)
{
    for (; *events != QUEUE_EVENTS; events++) {
        queue_verifier_record(verifier, number, *events);
    }
}

static int set_up(void **state)
{
    struct queue_verifier *verifier = *state = malloc(sizeof(*verifier));
    assert_non_null(verifier);
    queue_verifier_init(verifier, CAPACITY);
    RECORD(verifier, ACKED, QUEUE_SENT, QUEUE_CONFIRMED, QUEUE_FIRST_DELIVERY, QUEUE_ACKNOWLEDGED);
    RECORD(verifier, DEAD, QUEUE_SENT, QUEUE_CONFIRMED, QUEUE_FIRST_DELIVERY, QUEUE_REJECTED,
           QUEUE_DEAD_LETTER);
    RECORD(verifier, FRESH, QUEUE_SENT);
    return 0;
}

static int tear_down(void **state)
{
    queue_verifier_close(*state);
    free(*state);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static struct queue_verdict expect_violation(const struct queue_verifier *verifier, uint64_t number)
{
    struct queue_verdict verdict = queue_verifier_check(verifier, 0);
    assert_false(queue_verdict_is_clean(&verdict));
    assert_int_equal(verdict.first_violated, number);
    return verdict;
}

TEST(test_verifier_with_redelivery_and_missing_unconfirmed_message_is_clean)
{
    RECORD(*state, ACKED, QUEUE_REDELIVERY, QUEUE_ACKNOWLEDGED);
    struct queue_verdict verdict = queue_verifier_check(*state, 0);
    assert_true(queue_verdict_is_clean(&verdict));
    assert_int_equal(verdict.totals[QUEUE_SENT], 3);
    assert_int_equal(verdict.totals[QUEUE_CONFIRMED], 2);
}

TEST(test_verifier_with_undelivered_message_reports_loss)
{
    RECORD(*state, FRESH, QUEUE_CONFIRMED);
    assert_int_equal(expect_violation(*state, FRESH).lost, 1);
}

TEST(test_verifier_with_requeued_message_that_never_returns_reports_loss)
{
    RECORD(*state, FRESH, QUEUE_CONFIRMED, QUEUE_FIRST_DELIVERY);
    assert_int_equal(expect_violation(*state, FRESH).lost, 1);
}

TEST(test_verifier_with_missing_dead_letter_reports_loss)
{
    RECORD(*state, FRESH, QUEUE_CONFIRMED, QUEUE_FIRST_DELIVERY, QUEUE_REJECTED);
    assert_int_equal(expect_violation(*state, FRESH).lost, 1);
}

TEST(test_verifier_with_second_unflagged_delivery_reports_it)
{
    RECORD(*state, ACKED, QUEUE_FIRST_DELIVERY);
    assert_int_equal(expect_violation(*state, ACKED).first_twice, 1);
}

TEST(test_verifier_with_second_dead_letter_reports_it)
{
    RECORD(*state, DEAD, QUEUE_DEAD_LETTER);
    assert_int_equal(expect_violation(*state, DEAD).dead_twice, 1);
}

TEST(test_verifier_with_dead_letter_of_acknowledged_message_reports_it)
{
    RECORD(*state, ACKED, QUEUE_DEAD_LETTER);
    assert_int_equal(expect_violation(*state, ACKED).wrongly_dead, 1);
}

TEST(test_verifier_with_undrained_queue_reports_it)
{
    struct queue_verdict verdict = queue_verifier_check(*state, 1);
    assert_false(queue_verdict_is_clean(&verdict));
}

TEST(test_verifier_with_body_that_was_not_sent_reports_alteration)
{
    char body[QUEUE_BODY_SIZE];
    uint64_t number;
    queue_body(DEAD, body);
    assert_true(queue_verifier_identify(*state, body, sizeof(body), &number));
    assert_int_equal(number, DEAD);

    assert_false(queue_verifier_identify(*state, body, sizeof(body) - 1, &number));
    body[sizeof(body) - 1]++;
    assert_false(queue_verifier_identify(*state, body, sizeof(body), &number));
    queue_body(UNSENT, body);
    assert_false(queue_verifier_identify(*state, body, sizeof(body), &number));
    queue_body(CAPACITY, body);
    assert_false(queue_verifier_identify(*state, body, sizeof(body), &number));
    assert_int_equal(expect_violation(*state, UINT64_MAX).altered, 4);
}
