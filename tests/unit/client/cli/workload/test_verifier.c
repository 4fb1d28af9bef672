/* The fault tests rely on the verifier, so these tests check that it detects each kind of violation. */
#include "tests/cluster/support/verifier.h"

#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { COUNT = 100, PARTITIONS = 3 };

struct fixture {
    struct verifier verifier;
    struct verifier_reader reader;
    int64_t next[PARTITIONS];
    char text[32];
};

static const void *expected_value(void *data, uint64_t number, size_t *size)
{
    struct fixture *s = data;
    *size = (size_t)snprintf(s->text, sizeof(s->text), "value %d", (int)number);
    return s->text;
}

static void acknowledge(struct fixture *s, uint64_t number, int64_t offset)
{
    const struct flotilla_delivery d = {.partition = (int32_t)(number % PARTITIONS), .offset = offset};
    verifier_acknowledge(&s->verifier, number, &d);
}

static void read_value(struct fixture *s, uint64_t number, int64_t offset, const char *value)
{
    unsigned char bytes[VERIFIER_HEADER_SIZE];
    struct flotilla_header header;
    verifier_header(bytes, number, &header);
    const struct flotilla_record r = {.partition = (int32_t)(number % PARTITIONS),
                                      .offset = offset,
                                      .value = value,
                                      .value_size = strlen(value),
                                      .headers = &header,
                                      .header_count = 1};
    verifier_read(&s->reader, &r, expected_value, s);
}

static void read_back(struct fixture *s, uint64_t number, int64_t offset)
{
    char value[32];
    snprintf(value, sizeof(value), "value %d", (int)number);
    read_value(s, number, offset, value);
}

static int64_t offset_of(uint64_t number)
{
    return (int64_t)(number / PARTITIONS);
}

static void begin(struct fixture *s)
{
    memset(s, 0, sizeof(*s));
    verifier_init(&s->verifier, COUNT);
    verifier_reader_init(&s->reader, "reader", COUNT);
    for (uint64_t n = 0; n < COUNT; n++) {
        acknowledge(s, n, offset_of(n));
    }
}

static void read_from_to(struct fixture *s, uint64_t from, uint64_t to)
{
    for (uint64_t n = from; n < to; n++) {
        read_back(s, n, offset_of(n));
    }
}

static struct verifier_result end(struct fixture *s)
{
    struct verifier_result v = verifier_check(&s->verifier, &s->reader);
    verifier_reader_close(&s->reader);
    verifier_close(&s->verifier);
    return v;
}

TEST(test_verifier_finds_no_violation_when_all_records_are_read)
{
    struct fixture s;
    begin(&s);
    read_from_to(&s, 0, COUNT);
    struct verifier_result v = end(&s);
    assert_true(verifier_is_clean(&v));
    assert_int_equal(v.acknowledged, COUNT);
    assert_int_equal(v.read, COUNT);
}

TEST(test_verifier_counts_unread_record_as_lost)
{
    for (uint64_t lost = 0; lost < COUNT; lost += 33) {
        struct fixture s;
        begin(&s);
        read_from_to(&s, 0, lost);
        read_from_to(&s, lost + 1, COUNT);
        struct verifier_result v = end(&s);
        assert_false(verifier_is_clean(&v));
        assert_int_equal(v.lost, 1);
        assert_int_equal(v.read, COUNT - 1);
    }
}

/* A record counts as lost if it is read at an offset other than the acknowledged one. */
TEST(test_verifier_counts_record_at_wrong_offset_as_lost)
{
    struct fixture s;
    begin(&s);
    read_from_to(&s, 0, COUNT - 1);
    read_back(&s, COUNT - 1, offset_of(COUNT - 1) + 1);
    struct verifier_result v = end(&s);
    assert_false(verifier_is_clean(&v));
    assert_int_equal(v.lost, 1);
}

TEST(test_verifier_counts_record_read_twice_as_duplicate)
{
    struct fixture s;
    begin(&s);
    read_from_to(&s, 0, COUNT);
    read_back(&s, COUNT - 1, offset_of(COUNT - 1) + 1);
    struct verifier_result v = end(&s);
    assert_false(verifier_is_clean(&v));
    assert_int_equal(v.duplicated, 1);
}

/* Every duplicate is counted, and the 8-bit counter does not wrap around to "never read". */
TEST(test_verifier_counts_every_duplicate)
{
    struct fixture s;
    begin(&s);
    read_from_to(&s, 0, COUNT);
    for (int i = 0; i < 1000; i++) {
        read_back(&s, COUNT - 1, offset_of(COUNT - 1) + 1 + i);
    }
    struct verifier_result v = end(&s);
    assert_int_equal(v.duplicated, 1000);
    assert_int_equal(v.read, COUNT);
}

TEST(test_verifier_counts_swapped_records_as_out_of_order)
{
    struct fixture s;
    begin(&s);
    read_from_to(&s, 0, COUNT - 4);
    read_back(&s, COUNT - 1, offset_of(COUNT - 4));
    read_back(&s, COUNT - 3, offset_of(COUNT - 3));
    read_back(&s, COUNT - 2, offset_of(COUNT - 2));
    read_back(&s, COUNT - 4, offset_of(COUNT - 1));
    struct verifier_result v = end(&s);
    assert_false(verifier_is_clean(&v));
    assert_int_equal(v.out_of_order, 1);
    assert_int_equal(v.lost, 2);
}

TEST(test_verifier_counts_decreasing_offset_as_out_of_order)
{
    struct fixture s;
    begin(&s);
    read_from_to(&s, 0, COUNT - 1);
    read_back(&s, COUNT - 1, offset_of(COUNT - 4));
    struct verifier_result v = end(&s);
    assert_int_equal(v.out_of_order, 1);
}

TEST(test_verifier_counts_changed_value_as_altered)
{
    static const char *const values[] = {"value 98", "value 99 ", "", "Value 99"};
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        struct fixture s;
        begin(&s);
        read_from_to(&s, 0, COUNT - 1);
        read_value(&s, COUNT - 1, offset_of(COUNT - 1), values[i]);
        struct verifier_result v = end(&s);
        assert_false(verifier_is_clean(&v));
        assert_int_equal(v.altered, 1);
    }
}

/* The test reads two records that were never sent: one has no number, and the other has a number out of
 * range. */
TEST(test_verifier_counts_unsent_record_as_altered)
{
    struct fixture s;
    begin(&s);
    read_from_to(&s, 0, COUNT);
    const struct flotilla_record bare = {.value = "x", .value_size = 1, .offset = 1000};
    verifier_read(&s.reader, &bare, expected_value, &s);
    read_back(&s, COUNT, 1001);
    struct verifier_result v = end(&s);
    assert_false(verifier_is_clean(&v));
    assert_int_equal(v.altered, 2);
    assert_int_equal(v.read, COUNT);
}

/* A record whose delivery failed may or may not be in the log. Neither case is a violation. */
TEST(test_verifier_does_not_count_failed_delivery_as_violation)
{
    struct fixture s;
    memset(&s, 0, sizeof(s));
    verifier_init(&s.verifier, COUNT);
    verifier_reader_init(&s.reader, "reader", COUNT);
    const struct flotilla_delivery failed = {.status = FLOTILLA_ERR_TIMED_OUT, .offset = -1};
    verifier_acknowledge(&s.verifier, 0, &failed);
    verifier_acknowledge(&s.verifier, 3, &failed);
    acknowledge(&s, 6, 1);
    read_back(&s, 3, 0);
    read_back(&s, 6, 1);
    assert_int_equal(s.verifier.failed, 2);
    struct verifier_result v = end(&s);
    assert_true(verifier_is_clean(&v));
    assert_int_equal(v.acknowledged, 1);
    assert_int_equal(v.read, 2);
}
