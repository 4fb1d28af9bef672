/* Tests the history checker: it must detect every invalid history and accept valid ones. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "proto/error.h"
#include "tests/sim/checkers/history.h"
#include <string.h>

struct record {
    unsigned char value[HISTORY_VALUE_MAX];
    size_t size;
    unsigned producer;
    uint32_t sequence;
};

struct fixture {
    struct counters counters;
    struct history history;
};

static void begin(struct fixture *s)
{
    memset(s, 0, sizeof(*s));
    history_init(&s->history, &s->counters);
}

static void send_at(struct fixture *s, unsigned producer, struct record *r, int64_t timestamp_ms)
{
    r->producer = producer;
    r->size = history_next_value(&s->history, producer, 10, r->value);
    r->sequence = history_sent(&s->history, producer, 0, 0, timestamp_ms);
}

static void send(struct fixture *s, unsigned producer, struct record *r)
{
    send_at(s, producer, r, 0);
}

static void deliver(struct fixture *s, const struct record *r, int status, int64_t offset)
{
    history_delivered(&s->history, r->producer, r->sequence, status, offset);
}

static void read_at(struct fixture *s, const struct record *r, int64_t offset)
{
    history_read(&s->history, "a reader", 0, 0, offset, r->value, r->size);
}

static void assert_violation(const struct fixture *s, const char *expected)
{
    if (strstr(s->history.violation, expected) == NULL)
        fail_msg("expected \"%s\", got \"%s\"", expected, s->history.violation);
}

static void assert_no_violation(const struct fixture *s)
{
    assert_string_equal(s->history.violation, "");
}

TEST(test_valid_history_is_accepted)
{
    struct fixture s;
    struct record a, b, c;
    begin(&s);
    unsigned first = history_add_producer(&s.history, -1, true);
    unsigned second = history_add_producer(&s.history, 1, false);
    send(&s, first, &a);
    send(&s, first, &b);
    send(&s, second, &c);
    read_at(&s, &b, 1); /* A record may be read before it is acknowledged. */
    deliver(&s, &a, 0, 0);
    deliver(&s, &b, 0, 1);
    deliver(&s, &c, 0, 2); /* With acks=1, the record may be lost. */
    read_at(&s, &a, 0);
    read_at(&s, &b, 1);
    history_end_reported(&s.history, 0, 0, 2, 2);
    history_check_complete(&s.history, 0, 0, 2);
    assert_no_violation(&s);
    history_clear(&s.history);
}

TEST(test_lost_record_is_detected)
{
    struct fixture s;
    struct record a, b;
    begin(&s);
    unsigned p = history_add_producer(&s.history, -1, true);
    send(&s, p, &a);
    send(&s, p, &b);
    deliver(&s, &a, 0, 0);
    deliver(&s, &b, 0, 1);
    read_at(&s, &b, 1);
    assert_no_violation(&s);
    history_check_complete(&s.history, 0, 0, 2);
    assert_violation(&s, "lost: offset 0");
    history_clear(&s.history);
}

TEST(test_lost_log_suffix_is_detected)
{
    struct fixture s;
    struct record a;
    begin(&s);
    send(&s, history_add_producer(&s.history, -1, true), &a);
    deliver(&s, &a, 0, 0);
    read_at(&s, &a, 0);
    history_check_complete(&s.history, 0, 0, 0);
    assert_violation(&s, "topic0/0 ends at 0");
    history_clear(&s.history);
}

TEST(test_different_record_at_same_offset_is_detected)
{
    struct fixture s;
    struct record a, b;
    begin(&s);
    unsigned p = history_add_producer(&s.history, -1, true);
    send(&s, p, &a);
    send(&s, p, &b);
    deliver(&s, &a, 0, 0);
    read_at(&s, &b, 0);
    assert_violation(&s, "offset 0 of topic0/0 holds record 1");
    history_clear(&s.history);
}

TEST(test_duplicate_record_is_detected)
{
    struct fixture s;
    struct record a;
    begin(&s);
    send(&s, history_add_producer(&s.history, -1, true), &a);
    read_at(&s, &a, 0);
    read_at(&s, &a, 1);
    assert_violation(&s, "is stored twice");
    history_clear(&s.history);
}

TEST(test_mismatch_between_read_and_acked_offset_is_detected)
{
    struct fixture s;
    struct record a;
    begin(&s);
    send(&s, history_add_producer(&s.history, 1, false), &a);
    deliver(&s, &a, 0, 5);
    read_at(&s, &a, 6);
    assert_violation(&s, "was acknowledged at offset 5");
    history_clear(&s.history);
}

TEST(test_modified_record_is_detected)
{
    struct fixture s;
    struct record a;
    begin(&s);
    send(&s, history_add_producer(&s.history, -1, true), &a);
    a.value[a.size - 1] ^= 1;
    read_at(&s, &a, 0);
    assert_violation(&s, "never sent");
    history_clear(&s.history);
}

TEST(test_read_of_unsent_record_is_detected)
{
    struct fixture s;
    struct record a;
    begin(&s);
    a.size = history_next_value(&s.history, history_add_producer(&s.history, -1, true), 0, a.value);
    read_at(&s, &a, 0); /* The record was never sent. */
    assert_violation(&s, "never sent");
    history_clear(&s.history);
}

TEST(test_read_of_rejected_record_is_detected)
{
    struct fixture s;
    struct record a, b;
    begin(&s);
    unsigned p = history_add_producer(&s.history, -1, false);
    send(&s, p, &a);
    send(&s, p, &b);
    deliver(&s, &a, ERR_TIMED_OUT, -1); /* After a timeout, the record may have been written. */
    read_at(&s, &a, 0);
    assert_no_violation(&s);
    deliver(&s, &b, ERR_OVERLOADED, -1);
    read_at(&s, &b, 1);
    assert_violation(&s, "definitely not written");
    history_clear(&s.history);
}

TEST(test_reordered_records_are_detected)
{
    struct fixture s;
    struct record a, b;
    begin(&s);
    unsigned p = history_add_producer(&s.history, -1, true);
    send(&s, p, &a);
    send(&s, p, &b);
    read_at(&s, &b, 0);
    read_at(&s, &a, 1);
    assert_no_violation(&s);
    history_check_complete(&s.history, 0, 0, 2);
    assert_violation(&s, "is stored after the newer one");
    history_clear(&s.history);
}

TEST(test_second_delivery_report_is_detected)
{
    struct fixture s;
    struct record a;
    begin(&s);
    send(&s, history_add_producer(&s.history, -1, true), &a);
    deliver(&s, &a, 0, 0);
    deliver(&s, &a, 0, 0);
    assert_violation(&s, "reported twice");
    history_clear(&s.history);
}

TEST(test_stale_end_offset_is_detected)
{
    struct fixture s;
    struct record a;
    begin(&s);
    send(&s, history_add_producer(&s.history, -1, true), &a);
    deliver(&s, &a, 0, 0);
    history_end_reported(&s.history, 0, 0, history_end(&s.history, 0, 0), 0);
    assert_violation(&s, "was reported as 0");
    history_clear(&s.history);
}

TEST(test_record_skipped_by_timestamp_seek_is_detected)
{
    struct fixture s;
    struct record old, recent, next;
    begin(&s);
    unsigned p = history_add_producer(&s.history, -1, true);
    send_at(&s, p, &old, 100);
    send_at(&s, p, &recent, 200);
    send_at(&s, p, &next, 200);
    deliver(&s, &old, 0, 0);
    deliver(&s, &recent, 0, 1);
    deliver(&s, &next, 0, 2);
    history_first_from_time(&s.history, "a reader", 0, 0, 1, 150);
    assert_no_violation(&s);
    history_first_from_time(&s.history, "a reader", 0, 0, 2, 150);
    assert_violation(&s, "rank 1 is not older than that time");
    history_clear(&s.history);
}

TEST(test_unknown_topic_error_for_existing_topic_is_detected)
{
    struct fixture s;
    struct record a;
    begin(&s);
    send(&s, history_add_producer(&s.history, -1, true), &a);
    deliver(&s, &a, ERR_UNKNOWN_TOPIC, -1);
    assert_violation(&s, "does not exist");
    history_clear(&s.history);
}

TEST(test_loss_is_detected_even_if_ack_had_no_offset)
{
    struct fixture s;
    struct record a, b;
    begin(&s);
    unsigned producer = history_add_producer(&s.history, -1, true);
    send(&s, producer, &a);
    deliver(&s, &a, 0, -1);
    read_at(&s, &a, 0);
    history_check_complete(&s.history, 0, 0, 1);
    assert_no_violation(&s);

    send(&s, producer, &b);
    deliver(&s, &b, 0, -1);
    history_check_complete(&s.history, 0, 0, 1);
    assert_violation(&s, "lost: record 1");
    history_clear(&s.history);
}
