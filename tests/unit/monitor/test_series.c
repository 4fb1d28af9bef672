/* Tests the table that holds the history of topics, queues and groups. */
#include "node/monitor/series.h"
#include <math.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { COUNTER = 0, LEVEL = SERIES_COUNTERS, CAPACITY = 10000 };

static struct series_table table;
static struct series_sample samples[HISTORY_SAMPLES];
static size_t sample_count;

static int reset(void **)
{
    series_table_close(&table);
    table = (struct series_table){.capacity = CAPACITY};
    series_table_advance(&table, INT64_C(1700000000000));
    return 0;
}

TEST_FIXTURE(reset, reset);

static struct series_key key_of(const char *name)
{
    struct series_key key;
    key.size = (size_t)snprintf((char *)key.bytes, sizeof(key.bytes), "%s", name);
    return key;
}

static void add(const char *name, struct series_contribution share)
{
    const struct series_key key = key_of(name);
    series_table_add(&table, table.newest_ms + HISTORY_INTERVAL_MS, &key, &share);
}

/* Returns the share of one of `all` partitions, whose counter and level are both `value`. */
static struct series_contribution one_of(uint32_t all, uint64_t value)
{
    return (struct series_contribution){1, all, 1, 0, .values = {[COUNTER] = value, [LEVEL] = value}};
}

static void add_numbered(size_t number, uint64_t value)
{
    char name[24];
    snprintf(name, sizeof(name), "%zu", number);
    add(name, one_of(1, value));
}

static void advance(int64_t intervals)
{
    series_table_advance(&table, table.newest_ms + intervals * HISTORY_INTERVAL_MS + SERIES_SETTLE_MS);
}

static void keep(void *data, const struct series_sample *sample)
{
    (void)data;
    assert_true(sample_count < HISTORY_SAMPLES);
    samples[sample_count++] = *sample;
}

static size_t read_all(const char *name, bool (*includes)(const void *, const unsigned char *))
{
    sample_count = 0;
    series_table_read(&table, &(struct series_query){key_of(name), includes, .each = keep});
    return sample_count;
}

/* `expected` lists the values, with "nan" for an unknown one. */
static void assert_values(size_t value, const char *expected)
{
    char text[256] = "";
    for (size_t i = 0, used = 0; i < sample_count; i++)
        used += (size_t)snprintf(text + used, sizeof(text) - used, "%s%g", i > 0 ? " " : "",
                                 fabs(samples[i].values[value]));
    assert_string_equal(text, expected);
}

TEST(test_series_with_missing_or_repeated_partition_is_unknown)
{
    static const int shares[] = {2, 2, 2, 1, 2, 3, 2, 2, 0};
    for (uint64_t i = 0; i < sizeof(shares) / sizeof(shares[0]); i++) {
        for (int k = 0; k < shares[i]; k++)
            add("q", one_of(2, 5 * i));
        advance(1);
    }
    read_all("q", NULL);
    assert_values(LEVEL, "0 10 20 nan 40 nan 60 70 nan");
    assert_values(COUNTER, "nan 2 2 nan nan nan nan 2 nan");
}

TEST(test_rate_after_a_reset_a_new_basis_or_a_pause_is_unknown)
{
    static const uint64_t values[] = {100, 110, 0, 10, 9000, 9010};
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        struct series_contribution share = one_of(1, values[i]);
        share.basis = values[i] > 1000;
        add("g", share);
        advance(1);
    }
    add("g", one_of(1, 9020));
    advance(2);
    read_all("g", NULL);
    assert_values(COUNTER, "nan 2 nan 2 nan 2 nan nan");
}

static bool is_not_secret(const void *context, const unsigned char *suffix)
{
    (void)context;
    return suffix[0] != 's';
}

TEST(test_sum_omits_excluded_series_and_needs_all_siblings)
{
    struct series_contribution share = one_of(1, 7);
    share.siblings = 3;
    for (int i = 0; i < 2; i++) {
        add("g/a", share);
        add("g/secret", share);
        add("h/a", share);
        if (i == 0)
            add("g/b", share);
        advance(1);
    }
    read_all("g/", is_not_secret);
    assert_values(LEVEL, "14 nan");
    read_all("g/a", NULL);
    assert_values(LEVEL, "7 7");
}

TEST(test_table_keeps_an_hour_and_one_point_of_an_idle_series)
{
    add("deleted", one_of(1, 1));
    for (uint64_t i = 0; i < 2 * HISTORY_SAMPLES; i++) {
        add("idle", one_of(1, 7));
        add("busy", one_of(1, i));
        advance(1);
    }
    assert_int_equal(table.points, 1 + HISTORY_SAMPLES + 1);
    assert_int_equal(read_all("idle", NULL), HISTORY_SAMPLES);
    assert_int_equal(read_all("busy", NULL), HISTORY_SAMPLES);
    assert_true(samples[0].values[LEVEL] == HISTORY_SAMPLES);
    advance(-3); /* The clock is set back. */
    assert_int_equal(table.points, 0);
}

TEST(test_table_beyond_its_limits_shortens_omits_and_evicts)
{
    enum { INTERVALS = 20, FAIR_POINTS = SERIES_AVERAGE_POINTS - 1 };
    for (uint64_t i = 0; i < INTERVALS; i++) {
        add("idle", one_of(1, 7));
        for (size_t k = 0; k < CAPACITY; k++)
            add_numbered(k, i);
        advance(1);
        assert_true(table.points <= CAPACITY * SERIES_AVERAGE_POINTS);
    }
    assert_int_equal(read_all("idle", NULL), INTERVALS);
    assert_int_equal(read_all("0", NULL), FAIR_POINTS);
    assert_true(samples[FAIR_POINTS - 1].values[LEVEL] == INTERVALS - 1);
    assert_int_equal(read_all("9999", NULL), 0);
    assert_true(series_table_is_full(&table));
    for (int i = 0; i < 14; i++) {
        add("9999", one_of(1, 7));
        advance(1);
    }
    assert_int_equal(read_all("9999", NULL), 1);
}
