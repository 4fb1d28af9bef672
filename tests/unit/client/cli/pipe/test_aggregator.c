#include "client/cli/pipe/aggregator.h"

#include "node/base/prng.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { TIMEOUT_MS = 100, REMEMBER_MS = 1000, MUTATIONS = 20000 };

/* The buffers hold the latest call of each kind. */
static struct fixture {
    struct aggregator *aggregator;
    struct pipe_message message; /* The key and the headers of the next part. */
    int64_t now_ms;
    unsigned emitted, rejected;
    size_t stored_bytes;
    struct bytes input, key, value, headers, error, state_key, state_value;
} f;

static void keep(struct bytes *b, const void *data, size_t size)
{
    bytes_clear(b);
    bytes_append(b, data, size);
}

static const char *text(struct bytes *b)
{
    bytes_put_u8(b, 0);
    b->size--;
    return (const char *)b->data;
}

static void keep_message(const struct pipe_message *m)
{
    keep(&f.key, m->key, m->key_size);
    keep(&f.value, m->value, m->value_size);
    bytes_clear(&f.headers);
    for (size_t i = 0; i < m->header_count; i++) {
        bytes_append(&f.headers, m->headers[i].key, m->headers[i].key_size);
        bytes_append(&f.headers, "=", m->headers[i].value != NULL ? 1 : 0);
        bytes_append(&f.headers, m->headers[i].value, m->headers[i].value_size);
        bytes_put_u8(&f.headers, ';');
    }
}

static void on_store(void *data, const struct pipe_message *record)
{
    (void)data;
    f.stored_bytes += record->key_size + record->value_size;
    keep(&f.state_key, record->key, record->key_size);
    keep(&f.state_value, record->value, record->value_size);
}

static void on_emit(void *data, const struct pipe_message *aggregate)
{
    (void)data;
    f.emitted++;
    keep_message(aggregate);
}

static void on_reject(void *data, const struct pipe_message *part, const char *error)
{
    (void)data;
    f.rejected++;
    keep_message(part);
    keep(&f.error, error, strlen(error));
}

static void start(size_t memory_bytes)
{
    aggregator_destroy(f.aggregator);
    f.aggregator = aggregator_create(&(struct aggregate_rules){TIMEOUT_MS, REMEMBER_MS, memory_bytes},
                                     &(struct aggregator_sink){NULL, on_store, on_emit, on_reject});
}

static int set_up(void **)
{
    f = (struct fixture){0};
    start(0);
    return 0;
}

static int tear_down(void **)
{
    aggregator_destroy(f.aggregator);
    struct bytes *all[] = {&f.input, &f.key, &f.value, &f.headers, &f.error, &f.state_key, &f.state_value};
    for (size_t i = 0; i < sizeof(all) / sizeof(*all); i++)
        bytes_close(all[i]);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void add(const char *group, const char *id, uint32_t count, const char *value)
{
    f.message.value = value;
    f.message.value_size = strlen(value);
    aggregator_encode_part(&f.input, &f.message, &(struct pipe_part){group, id, count}, f.now_ms);
    aggregator_apply(f.aggregator, f.input.data, f.input.size);
}

static void tick(int64_t now_ms)
{
    f.now_ms = now_ms;
    aggregator_encode_tick(&f.input, now_ms);
    aggregator_apply(f.aggregator, f.input.data, f.input.size);
}

static const char *decimal(unsigned n)
{
    static char digits[16];
    snprintf(digits, sizeof(digits), "%u", n);
    return digits;
}

static void expect_one_rejection(const char *cause)
{
    assert_int_equal(f.rejected, 1);
    assert_non_null(strstr(text(&f.error), cause));
    f.rejected = 0;
}

TEST(test_values_are_verbatim_and_ordered_by_integer_ids)
{
    add("a\"\\\né", "10", 3, "12345678901234567890123");
    add("a\"\\\né", "9", 3, "{\"b\": 1.0}");
    add("a\"\\\né", "-1", 3, "null");
    assert_string_equal(text(&f.key), "a\"\\\né");
    assert_string_equal(text(&f.value), "{\"id\":\"a\\\"\\\\\\u000aé\",\"complete\":true,\"count\":3,"
                                        "\"parts\":[null,{\"b\": 1.0},12345678901234567890123]}");
}

TEST(test_values_are_ordered_by_arrival_if_an_id_is_text)
{
    add("g", "2", 3, "1");
    add("g", "0/7", 3, "2");
    add("g", "1", 3, "3");
    assert_non_null(strstr(text(&f.value), "[1,2,3]"));
}

TEST(test_aggregate_has_headers_of_first_part)
{
    const struct flotilla_header headers[] = {
        {"part", 4, "1", 1},  {"parts", 5, "2", 1}, {"message-id", 10, "m", 1}, {"partner", 7, "p", 1},
        {"null", 4, NULL, 0}, {"empty", 5, "", 0},  {"other", 5, "o", 1}};
    f.message = (struct pipe_message){.headers = headers, .header_count = 6};
    add("g", "1", 2, "1");
    f.message.header_count = 7;
    add("g", "0", 2, "0");
    assert_string_equal(text(&f.headers), "partner=p;null;empty=;");
}

TEST(test_late_part_is_rejected_unchanged)
{
    add("g", "0", 2, "0");
    tick(TIMEOUT_MS - 1);
    assert_int_equal(f.emitted, 0);
    tick(TIMEOUT_MS);
    assert_string_equal(text(&f.value), "{\"id\":\"g\",\"complete\":false,\"count\":1,\"parts\":[0]}");
    add("g", "0", 2, "0");
    const struct flotilla_header header = {"part", 4, "1", 1};
    f.message = (struct pipe_message){.key = "k", .key_size = 1, .headers = &header, .header_count = 1};
    add("g", "1", 2, "7");
    expect_one_rejection("late");
    assert_string_equal(text(&f.key), "k");
    assert_string_equal(text(&f.value), "7");
    assert_string_equal(text(&f.headers), "part=1;");
}

TEST(test_repeat_is_dropped_until_forgotten)
{
    add("g", "0", 1, "0");
    tick(REMEMBER_MS - 1);
    add("g", "0", 1, "0");
    assert_int_equal(f.emitted, 1);
    tick(REMEMBER_MS);
    add("g", "0", 1, "0");
    assert_int_equal(f.emitted, 2);
}

TEST(test_part_is_rejected_with_bad_count_or_id)
{
    add("g", "0", 2, "0");
    add("g", "1", 3, "0");
    expect_one_rejection("must agree");
    add("h", "0", AGGREGATE_MAX_PARTS + 1, "0");
    expect_one_rejection("10000 parts");
    char id[AGGREGATE_MAX_ID_SIZE + 2] = {0};
    memset(id, 'x', sizeof(id) - 1);
    add(id, "0", 1, "0");
    expect_one_rejection("1024 bytes");
    add("h", id, 1, "0");
    expect_one_rejection("1024 bytes");
}

TEST(test_state_grows_linearly_up_to_part_limit)
{
    for (unsigned i = 0; i <= AGGREGATE_MAX_PARTS; i++)
        add("g", decimal(i), 0, "0");
    expect_one_rejection("10000 parts");
    tick(TIMEOUT_MS);
    assert_non_null(strstr(text(&f.value), "\"count\":10000,"));
    assert_in_range(f.stored_bytes, 1, 50 * AGGREGATE_MAX_PARTS);
}

TEST(test_aggregate_stays_within_byte_limit)
{
    char value[5000] = {0};
    memset(value, '1', sizeof(value) - 1);
    for (unsigned i = 0; f.rejected == 0; i++)
        add("g", decimal(i), 0, value);
    expect_one_rejection("1000000 bytes");
    tick(TIMEOUT_MS);
    assert_in_range(f.value.size, AGGREGATE_MAX_BYTES - 2 * sizeof(value), AGGREGATE_MAX_BYTES);
}

TEST(test_memory_is_limited_and_fully_returned)
{
    size_t open[2];
    start(100000);
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; f.rejected == 0 && i < 1000; i++)
            add(decimal(i), "0", 2, "0");
        expect_one_rejection("memory");
        open[round] = aggregator_open_count(f.aggregator);
        for (unsigned i = 0; i < 10; i++)
            add(decimal(i), "1", 2, "0"); /* An aggregate can still complete. */
        assert_int_equal(f.rejected, 0);
        tick(f.now_ms + TIMEOUT_MS);
        tick(f.now_ms + REMEMBER_MS);
    }
    assert_int_equal(open[0], open[1]);
}

TEST(test_waits_only_with_count_and_free_memory)
{
    start(100000);
    add("window", "0", 0, "0");
    assert_false(aggregator_can_wait(f.aggregator));
    add("pair", "0", 2, "0");
    assert_true(aggregator_can_wait(f.aggregator));
    add("pair", "1", 2, "0");
    assert_false(aggregator_can_wait(f.aggregator));
    for (unsigned i = 0; i < 250; i++)
        add(decimal(i), "0", 2, "0");
    assert_int_equal(f.rejected, 0);
    assert_false(aggregator_can_wait(f.aggregator));
}

TEST(test_tick_ends_limited_number_of_aggregates)
{
    enum { COUNT = 5000 };
    for (unsigned i = 0; i < COUNT; i++)
        add(decimal(i), "0", 2, "0");
    tick(TIMEOUT_MS);
    assert_in_range(f.emitted, 1, COUNT - 1);
    while (aggregator_next_tick_ms(f.aggregator) <= TIMEOUT_MS)
        tick(TIMEOUT_MS);
    assert_int_equal(f.emitted, COUNT);
}

/* Topics keep these encodings, so later versions must still read them. */
#define TIME    "\0\0\0\0\0\0\0\5"
#define CONTENT "\0\0\0\2{}\0\0\0\1h\0\0\0\1v"
static const char PART_V1[] = "\1\1" TIME "g\0p\0\0\0\0\2" TIME "\377\377\377\377" CONTENT;
static const char TICK_V1[] = "\1\2" TIME;
static const char KEY_V1[] = "g\0p\0";
static const char OPEN_V1[] = "\1\1" TIME "\0\0\0\2\0\0\0\0" CONTENT;
static const char TIMED_OUT_V1[] = "\1\3" TIME;
#define DATA(literal) literal, sizeof(literal) - 1

static void expect_bytes(const struct bytes *b, const char *data, size_t size)
{
    assert_int_equal(b->size, size);
    assert_memory_equal(b->data, data, size);
}

static bool restore(const void *key, size_t key_size, const void *value, size_t value_size)
{
    struct pipe_message record = {.key = key, .key_size = key_size, .value = value, .value_size = value_size};
    return aggregator_restore(f.aggregator, &record);
}

TEST(test_version_1_encodings_are_stable)
{
    tick(5);
    expect_bytes(&f.input, DATA(TICK_V1));
    aggregator_apply(f.aggregator, DATA(PART_V1));
    expect_bytes(&f.state_key, DATA(KEY_V1));
    expect_bytes(&f.state_value, DATA(OPEN_V1));
    start(0);
    assert_true(restore(DATA(KEY_V1), DATA(OPEN_V1)));
    add("g", "q", 2, "1");
    assert_non_null(strstr(text(&f.value), "[{},1]"));
    assert_string_equal(text(&f.headers), "h=v;");
    assert_true(restore(DATA(KEY_V1), DATA(TIMED_OUT_V1)));
    add("g", "r", 2, "1");
    expect_one_rejection("late");
}

TEST(test_unknown_version_and_missing_data_are_refused)
{
    aggregator_apply(f.aggregator, DATA("\2\2" TIME));
    expect_one_rejection("malformed");
    aggregator_apply(f.aggregator, NULL, 0);
    expect_one_rejection("malformed");
    assert_false(restore(DATA(KEY_V1), DATA("\2\2" TIME)));
    assert_false(restore(NULL, 0, DATA(OPEN_V1)));
}

/* Returns a damaged copy without spare capacity, so that a memory checker sees every read past its end. */
static struct bytes mutate(struct prng *prng, const char *data, size_t size)
{
    if (prng_below(prng, 8) == 0)
        size = 1 + prng_below(prng, size + 1); /* This may add the literal's final zero. */
    unsigned char *copy = memory_dup(data, size);
    for (uint64_t n = prng_below(prng, 3); n > 0; n--) {
        uint64_t byte = prng_below(prng, 2) ? prng_next(prng) : prng_below(prng, 5) - 1;
        copy[prng_below(prng, size)] = (unsigned char)byte;
    }
    return (struct bytes){copy, size, size};
}

TEST(test_aggregator_drains_after_mutated_inputs_and_records)
{
    unsigned long seed = getenv("SEED") != NULL ? strtoul(getenv("SEED"), NULL, 10) : 1;
    print_message("SEED=%lu\n", seed);
    struct prng prng;
    prng_init(&prng, seed);
    unsigned restored = 0;
    for (unsigned i = 1; i <= MUTATIONS; i++) {
        struct bytes input = i % 5 ? mutate(&prng, DATA(PART_V1)) : mutate(&prng, DATA(TICK_V1));
        struct bytes key = mutate(&prng, DATA(KEY_V1));
        struct bytes value = i % 7 ? mutate(&prng, DATA(OPEN_V1)) : mutate(&prng, DATA(TIMED_OUT_V1));
        aggregator_apply(f.aggregator, input.data, input.size);
        restored += restore(key.data, key.size, i % 3 ? value.data : NULL, value.size);
        bytes_close(&input);
        bytes_close(&key);
        bytes_close(&value);
        if (i % 100 == 0) {
            tick(INT64_MAX);
            assert_int_equal(aggregator_open_count(f.aggregator), 0);
        }
    }
    assert_in_range(restored, MUTATIONS / 10, MUTATIONS * 9 / 10);
    assert_in_range(f.rejected, MUTATIONS / 10, MUTATIONS * 9 / 10);
}
