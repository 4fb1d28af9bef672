/* Tests the headers of dead letters and redriven messages, and the text form of their history. */
#include "node/queue/move/letter.h"

#include <stdio.h>

#include "tests/runner/c_test.h"

enum { HEADERS_MAX = 100, TEXT_SIZE = 16384 };

struct composition {
    const char *headers; /* One "name: value" per line, in which "~" stands for "flotilla-". */
    enum death_reason reason;
    const char *error;
    struct queue_settings settings;
    const char *cycle_queue; /* The result ends in "cycle" if the letter would complete one in this queue. */
    bool adds_first_position, is_from_inbox;
};

static size_t parse_headers(const char *lines, char text[TEXT_SIZE], struct record_header *headers)
{
    char *out = text, *rest;
    for (; *lines != 0; lines++)
        out = *lines == '~' ? stpcpy(out, HEADER_RESERVED_PREFIX) : mempcpy(out, lines, 1);
    *out = 0;
    size_t count = 0;
    for (char *line = strtok_r(text, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        const char *value = strstr(line, ": ") + 2;
        headers[count++] = (struct record_header){line, (size_t)(value - 2 - line),
                                                  (const unsigned char *)value, strlen(value)};
    }
    return count;
}

static bool always(const void *data, const char *queue)
{
    (void)data;
    (void)queue;
    return true;
}

/* Returns the letter's headers in the form of the input. */
static const char *compose(struct composition c)
{
    static char input[TEXT_SIZE], result[TEXT_SIZE];
    struct record_header headers[HEADERS_MAX];
    struct record record = {
        .key = (const unsigned char *)"k", .key_size = 1, .headers = headers, .timestamp_ms = 1};
    record.header_count = parse_headers(c.headers, input, headers);
    struct departure departure = {
        .reason = c.reason, .time_ms = 50, .deliveries = 3, .error = c.error != NULL ? c.error : ""};
    unsigned char memory[ENVELOPE_MAX];
    struct slice envelope = envelope_of(&c.settings, memory);
    struct letter letter = {0};
    letter_compose(&letter,
                   &(struct letter_input){&record, &departure, "q", &envelope, .target = LETTER_TO_QUEUE,
                                          .is_from_inbox = c.is_from_inbox,
                                          .adds_first_position = c.adds_first_position});
    assert_ptr_equal(letter.record.key, record.key);
    assert_int_equal(letter.record.timestamp_ms, 50);

    FILE *out = fmemopen(result, sizeof(result), "w");
    for (size_t i = 0; i < letter.record.header_count; i++) {
        const struct record_header *h = &letter.record.headers[i];
        size_t prefix = message_header_is_reserved(h) ? strlen(HEADER_RESERVED_PREFIX) : 0;
        fprintf(out, "%s%.*s: %.*s\n", prefix > 0 ? "~" : "", (int)(h->key_size - prefix), h->key + prefix,
                (int)h->value_size, h->value);
    }
    for (size_t i = 0; letter.exchange != NULL && i < letter.routing_key_count; i++)
        fprintf(out, "route %s %s\n", letter.exchange, letter.routing_keys[i]);
    if (c.cycle_queue != NULL && letter_completes_cycle(&letter, c.cycle_queue, always, NULL))
        fputs("cycle", out);
    fclose(out);
    letter_close(&letter);
    return result;
}

#define COMPOSE(...) compose((struct composition){.headers = __VA_ARGS__})
#define EXCHANGE(name, routing_key)                                                                          \
    {                                                                                                        \
        .dead_letter = DEAD_LETTER_EXCHANGE, .dead_letter_exchange = name,                                   \
        .dead_letter_routing_key = routing_key                                                               \
    }
#define assert_contains(text, part) assert_non_null(strstr(text, part))

TEST(test_dead_letter_first_death_replaces_timing_with_history)
{
    assert_string_equal(
        COMPOSE("a: 1\n~ttl: 500\n~due: 9\n~exchange: shop\n~routing-key: paid\n", DEATH_REJECTED, "oops"),
        "a: 1\n~exchange: shop\n~routing-key: paid\n"
        "~death: queue=q&reason=rejected&count=1&time=50&exchange=shop&routing-key=paid&original-ttl=500\n"
        "~first-death: "
        "queue=q&reason=rejected&count=1&time=50&exchange=shop&routing-key=paid&original-ttl=500\n"
        "~dead-queue: q\n~dead-reason: rejected\n~dead-error: oops\n~dead-deliveries: 3\n~dead-chain: 1\n");
}

TEST(test_dead_letter_repeated_death_moves_to_front_and_counts)
{
    assert_string_equal(
        COMPOSE("~death: queue=wait&reason=expired&count=1\n~death: malformed\n"
                "~death: queue=q&reason=rejected&count=4&time=7\n~first-death: x\n~dead-error: old\n",
                DEATH_REJECTED),
        "~first-death: x\n~death: queue=q&reason=rejected&count=5&time=7\n"
        "~death: queue=wait&reason=expired&count=1\n~dead-queue: q\n~dead-reason: "
        "rejected\n~dead-deliveries: 3\n~dead-chain: 1\n");
}

TEST(test_letter_without_an_id_keeps_its_first_position)
{
    assert_contains(COMPOSE("", DEATH_REJECTED, .adds_first_position = true), "~first-position: q:0:0:1\n");
    assert_string_equal(COMPOSE("message-id: \n", .adds_first_position = true),
                        "message-id: \n~first-position: q:0:0:1\n");
    assert_null(strstr(COMPOSE("", .adds_first_position = true, .is_from_inbox = true), "q:0:0:"));
    assert_string_equal(COMPOSE("~first-position: p\n", .adds_first_position = true), "~first-position: p\n");
    assert_string_equal(COMPOSE("message-id: m\n", .adds_first_position = true), "message-id: m\n");
    assert_string_equal(COMPOSE("a: 1\n~dead-queue: p\n", .adds_first_position = true), "a: 1\n");
}

TEST(test_dead_letter_history_at_limit_drops_the_oldest)
{
    char headers[TEXT_SIZE], *at = headers;
    for (int i = 0; i < DEATHS_MAX; i++)
        at += sprintf(at, "~death: queue=%d&reason=expired&count=1\n", i);
    const char *result = COMPOSE(headers, DEATH_EXPIRED);
    assert_contains(result, "queue=62&");
    assert_null(strstr(result, "queue=63&"));
}

TEST(test_dead_letter_exchange_rewrites_the_route)
{
    const char *published = "~exchange: shop\n~routing-key: paid\n~cc: audit\n";
    const char *result = COMPOSE(published, DEATH_MAXLEN, .settings = EXCHANGE("dlx", NULL));
    assert_contains(
        result, "&exchange=shop&routing-key=paid&routing-key=audit\n~exchange: dlx\n~routing-key: paid\n");
    assert_contains(result, "~cc: audit\n");
    assert_contains(result, "route dlx paid\nroute dlx audit\n");

    result = COMPOSE(published, DEATH_MAXLEN, .settings = EXCHANGE("", "retry"));
    assert_contains(result, "~routing-key: retry\n");
    assert_null(strstr(result, "~exchange:"));
    assert_null(strstr(result, "~cc:"));
    assert_string_equal(strstr(result, "route "), "route  retry\n");

    assert_contains(COMPOSE("", DEATH_MAXLEN, .settings = EXCHANGE("dlx", NULL)), "~routing-key: q\n");
}

TEST(test_redrive_removes_only_dead_headers)
{
    assert_string_equal(
        COMPOSE("a: 1\n~death: x\n~dead-queue: q\n~dead-reason: r\n~dead-error: e\n~dead-deliveries: 1\n"
                "~dead-chain: 1\n~ttl: 5\n",
                .cycle_queue = NULL),
        "a: 1\n~death: x\n~ttl: 5\n");
}

static bool is_cycle(const char *headers, enum death_reason reason, const char *queue)
{
    return strstr(COMPOSE(headers, reason, .cycle_queue = queue), "\ncycle") != NULL;
}

TEST(test_cycle_is_detected_only_without_a_consumer_failure)
{
    assert_true(is_cycle("", DEATH_EXPIRED, "q"));
    assert_false(is_cycle("", DEATH_EXPIRED, "other"));
    assert_false(is_cycle("", DEATH_REJECTED, "q"));
    assert_false(is_cycle("~death: queue=work&reason=delivery_limit&count=1\n~dead-chain: 1\n", DEATH_EXPIRED,
                          "work"));
    assert_true(is_cycle("~death: queue=b&reason=maxlen&count=1\n~death: queue=a&reason=rejected&count=1\n"
                         "~dead-chain: 2\n",
                         DEATH_EXPIRED, "b"));
}

TEST(test_cycle_ignores_deaths_before_the_last_publish)
{
#define HISTORY "~death: queue=b&reason=expired&count=1\n~death: queue=a&reason=expired&count=1\n"
    assert_false(is_cycle(HISTORY, DEATH_EXPIRED, "b"));
    assert_true(is_cycle(HISTORY "~dead-chain: 1\n", DEATH_EXPIRED, "b"));
    assert_false(is_cycle(HISTORY "~dead-chain: 1\n", DEATH_EXPIRED, "a"));
    assert_false(is_cycle(HISTORY "~dead-chain: x\n", DEATH_EXPIRED, "b"));
    assert_contains(COMPOSE(HISTORY "~dead-chain: 99\n", DEATH_EXPIRED), "~dead-chain: 3\n");
    assert_contains(
        COMPOSE("~death: queue=q&reason=expired&count=1\n" HISTORY "~dead-chain: 2\n", DEATH_EXPIRED),
        "~dead-chain: 2\n");
}

TEST(test_death_with_any_bytes_survives_encoding)
{
    struct death death = {.reason = DEATH_DELIVERY_LIMIT,
                          .count = INT64_MAX,
                          .time_ms = 5,
                          .exchange = "a&b=c%+",
                          .routing_key_count = 2,
                          .routing_keys = {"", "k"}},
                 decoded;
    for (int i = 0; i < QUEUE_NAME_MAX; i++)
        death.queue[i] = (char)(i + 1);
    struct bytes text = {0};
    death_encode(&death, &text);
    for (size_t i = 0; i < text.size; i++)
        assert_in_range(text.data[i], '!', '~');
    assert_true(death_decode(text.data, text.size, &decoded));
    assert_string_equal(decoded.queue, death.queue);
    assert_string_equal(decoded.exchange, death.exchange);
    assert_int_equal(decoded.routing_key_count, 2);
    assert_string_equal(decoded.routing_keys[1], "k");
    assert_true(decoded.reason == death.reason && decoded.count == INT64_MAX && decoded.time_ms == 5 &&
                decoded.original_ttl_ms == 0);
    bytes_close(&text);
}

TEST(test_death_malformed_is_rejected)
{
    char too_long[400];
    snprintf(too_long, sizeof(too_long), "reason=expired&count=1&queue=%0256d", 0);
#define VALID "queue=q&reason=expired&count=1"
#define KEYS  "&routing-key=a&routing-key=b&routing-key=c"
    const char *const malformed[] = {"",
                                     "queue=q&count=1",
                                     "reason=expired&count=1",
                                     "queue=q&reason=expired",
                                     VALID "&",
                                     VALID "&reason=old",
                                     VALID "&time=-1",
                                     VALID "&time=",
                                     VALID "&time=9223372036854775808",
                                     VALID "&exchange=%4",
                                     VALID "&exchange=%zz",
                                     VALID "&exchange=%00",
                                     VALID KEYS KEYS KEYS,
                                     too_long};
    struct death death;
    for (size_t i = 0; i < sizeof(malformed) / sizeof(malformed[0]); i++)
        if (death_decode(malformed[i], strlen(malformed[i]), &death))
            fail_msg("accepted %s", malformed[i]);
    assert_true(death_decode(VALID "&future=1", strlen(VALID "&future=1"), &death));
}
