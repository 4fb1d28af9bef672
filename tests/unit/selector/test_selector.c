/* Tests the syntax and the three-valued logic of selectors. */
#include "node/base/prng.h"
#include "proto/error.h"
#include "tests/unit/selector/helper_plain.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

#define TEXT(text) (const unsigned char *)(text), sizeof(text) - 1
#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof(name) - 1, TEXT(value)                                                                  \
    }

enum truth { IS_FALSE, IS_TRUE, IS_UNKNOWN };

static const struct record_header headers[] = {
    HEADER("region", "de"),   HEADER("n", "10"),       HEADER("m", "9"),      HEADER("price", "-2.5"),
    HEADER("urgent", "True"), HEADER("key", "other"),  HEADER("x-id", "a_b"), HEADER("city", "Köln"),
    HEADER("quote", "it's"),  {"nothing", 7, NULL, 0},
};
static const struct record sample = {
    42,           1000,
    TEXT("eu-7"), TEXT("{\"total\":120,\"s\":\"5\",\"ok\":true,\"nil\":null,\"a-b\":{\"c\":[1,2.5]}}"),
    headers,      .header_count = sizeof headers / sizeof *headers};

static bool matches(const char *text, const struct record *record)
{
    struct selector *selector;
    struct error error;
    if (selector_compile(text, &selector, &error) != 0)
        fail_msg("%s: %s", text, error.message);
    bool result = matches_plain(selector, record);
    selector_destroy(selector);
    return result;
}

static enum truth truth_of(const char *text, const struct record *record)
{
    char negated[SELECTOR_TEXT_MAX];
    snprintf(negated, sizeof negated, "NOT (%s)", text);
    return matches(text, record) ? IS_TRUE : matches(negated, record) ? IS_FALSE : IS_UNKNOWN;
}

static void check_all(const char *const *texts, enum truth expected)
{
    for (; *texts != NULL; texts++)
        if (truth_of(*texts, &sample) != expected)
            fail_msg("%s: the result is %d instead of %d", *texts, truth_of(*texts, &sample), expected);
}

TEST(test_selector_satisfied_condition_is_true)
{
    static const char *const texts[] = {
        "key = 'eu-7' and \"key\" = 'other' AND KEY IS NULL",
        "offset = 42 AND timestamp >= 1e3",
        "region IN ('fr', 'de') AND n NOT IN (1, 2)",
        "n > 9 AND n < '9' AND n < m AND n + 0 > m",
        "price = -2.5 AND price < .5",
        "urgent AND urgent = TRUE AND urgent <> false",
        "2 + 3 * 4 = 14 AND 10 - 3 - 2 = 5 AND 7 / 2 = 3 AND 7 / 2.0 = 3.5",
        "9223372036854775807 + 1 > 0 AND 9007199254740993 > 9007199254740992",
        "(-9223372036854775807 - 1) / -1 > 0",
        "n BETWEEN 10 AND 11 AND n NOT BETWEEN 1 AND 9",
        "key LIKE 'eu-%' AND key LIKE '%u%7' AND key NOT LIKE 'eu'",
        "city LIKE 'K_ln' AND \"x-id\" LIKE 'a!_b' ESCAPE '!'",
        "quote = 'it''s'",
        "missing IS NULL AND nothing IS NULL",
        "body.total > 100 AND body.ok AND body.\"a-b\".c[1] = 2.5",
        "body.nil IS NULL AND body.total.x IS NULL AND body[0] IS NULL",
        "body.\"a-b\" IS NOT NULL AND body LIKE '{%}'",
        "missing = 1 OR TRUE",
        "TRUE OR FALSE AND FALSE",
        "'a.b.c' MATCHES 'a.*.c' AND 'a.b.c' MATCHES ('b', 'a.>')",
        "'a' NOT MATCHES ('a.>', 'a.*', 'ab', '', 'a*') AND matches IS NULL",
        "'a.b.c' NOT MATCHES ('a.*', 'a.b', '>.c') AND 'a.' NOT MATCHES 'a.*'",
        "n-1 = 9 AND n - m = 1",
        NULL};
    check_all(texts, IS_TRUE);
    assert_true(matches(" ", &sample));
}

TEST(test_selector_different_values_or_types_is_false)
{
    static const char *const texts[] = {
        "region = 'DE'",         "region = 5",         "region <> 5",        "region != 'de'",
        "region = TRUE",         "body.s = 5",         "body.total = '120'", "body.\"a-b\" = body.\"a-b\"",
        "body.total LIKE '%'",   "key LIKE 'eu-7_'",   "key LIKE ''",        "key LIKE 'eu!%' ESCAPE '!'",
        "missing = 1 AND FALSE", "NOT TRUE AND FALSE", "n IN (1, 2)",        NULL};
    check_all(texts, IS_FALSE);
}

TEST(test_selector_missing_operand_is_unknown)
{
    static const char *const texts[] = {"missing = 1",
                                        "missing",
                                        "region",
                                        "missing IN ('a')",
                                        "n IN (1, missing)",
                                        "missing LIKE '%'",
                                        "missing MATCHES '>'",
                                        "missing BETWEEN 1 AND 2",
                                        "n / 0 = 1",
                                        "region + 1 = 1",
                                        "body.nil = 1",
                                        "missing = 1 AND TRUE",
                                        "FALSE OR missing = 1",
                                        NULL};
    check_all(texts, IS_UNKNOWN);
}

TEST(test_selector_invalid_text_reports_position_and_cause)
{
    static const char *const cases[][2] = {
        {"a =", "at position 4: expected a value, but the filter ends"},
        {"a = 'x", "at position 5: expected a closing quote, but found 'x"},
        {"a == 1", "at position 4: expected a value, but found ="},
        {"a = NULL", "use IS NULL"},
        {"content-type = 'x'",
         "double quotes around a header name that contains - or ., but found content-type"},
        {"(a = 1", "expected an operator or )"},
        {"a = 1 b", "at position 7: expected an operator or the end"},
        {"1 + 2", "expected a condition"},
        {"a + 'x' = 1", "at position 5: expected a number"},
        {"offset LIKE 'x'", "at position 1: expected a string"},
        {"a = 1x", "expected a decimal number"},
        {"a IN ()", "expected a value"},
        {"a NOT 1", "expected BETWEEN, IN, LIKE or MATCHES"},
        {"a LIKE 'x!' ESCAPE '!'", "does not end with its escape character"},
        {"a LIKE 'x' ESCAPE ''", "one ASCII character"},
        {"body[-1] = 1", "expected an array index"},
        {"TRUE BETWEEN a AND b", "expected a number or a string"},
        {"((((((((((((((((((((((((((((((((((a", "fewer levels of nesting"},
    };
    struct selector *selector;
    struct error error;
    char long_text[SELECTOR_TEXT_MAX + 2] = "";
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(selector_compile(cases[i][0], &selector, &error), ERR_INVALID_SELECTOR);
        if (strstr(error.message, cases[i][1]) == NULL)
            fail_msg("%s: %s", cases[i][0], error.message);
    }
    memset(long_text, 'a', SELECTOR_TEXT_MAX + 1);
    assert_int_equal(selector_compile(long_text, &selector, &error), ERR_INVALID_SELECTOR);
}

TEST(test_selector_large_body_limits_work)
{
    size_t size = 300 * 1024;
    unsigned char *body = memset(malloc(size), ' ', size);
    memcpy(body, "[1]", 3);
    struct record record = {.value = body, .value_size = size};
    assert_int_equal(truth_of("body[0] = 1", &record), IS_TRUE);
    assert_int_equal(truth_of("body LIKE '% % % % % % % % % % % % % % %x'", &record), IS_FALSE);
    assert_int_equal(truth_of("body LIKE '%________________________________x'", &record), IS_FALSE);
    body[size - 1] = 'x';
    assert_int_equal(truth_of("body LIKE '%________________________________x'", &record), IS_TRUE);
    free(body);
}

TEST(test_selector_json_with_huge_integer_keeps_other_fields)
{
    struct record record = {0, 0, NULL, 0, TEXT("{\"id\":18446744073709551615,\"n\":1}"), .headers = NULL};
    assert_true(matches("body.n = 1 AND body.id > 1e19", &record));
}

/* The definition of LIKE, for valid UTF-8. */
static bool is_like(const char *pattern, const char *text)
{
    if (*text == '\0' || *pattern == '\0')
        return *text == '\0' && pattern[strspn(pattern, "%")] == '\0';
    const char *next = text + 1;
    while ((*next & 0xc0) == 0x80)
        next++;
    if (*pattern == '%')
        return is_like(pattern + 1, text) || is_like(pattern, next);
    return *pattern == '_' ? is_like(pattern + 1, next) : *pattern == *text && is_like(pattern + 1, text + 1);
}

TEST(test_selector_like_agrees_with_its_definition)
{
    static const char *const letters[] = {"a", "a", "b", "\xc3\xb6", "\xe2\x82\xac", "_", "%", "%"};
    enum { ROUNDS = 20000, SEED = 1 };
    struct prng prng;
    unsigned matched = 0;
    prng_init(&prng, SEED);
    for (unsigned round = 0; round < ROUNDS; round++) {
        /* A common prefix moves the elements across the boundary between two words of the state. */
        char pattern[128] = "", text[128] = "", filter[160];
        size_t prefix = round % 2 == 0 ? 0 : 58 + round % 7;
        memset(pattern, 'p', prefix);
        memset(text, 'p', prefix);
        for (uint64_t n = prng_next(&prng) % 6; n > 0; n--)
            strcat(pattern, letters[prng_next(&prng) % 8]);
        for (uint64_t n = prng_next(&prng) % 6; n > 0; n--)
            strcat(text, letters[prng_next(&prng) % 5]);
        snprintf(filter, sizeof filter, "body LIKE '%s'", pattern);
        const struct record record = {.value = (const unsigned char *)text, .value_size = strlen(text)};
        if (matches(filter, &record) != is_like(pattern, text))
            fail_msg("%s for %s", filter, text);
        matched += is_like(pattern, text);
    }
    assert_in_range(matched, ROUNDS / 20, ROUNDS / 2);
}

static uint64_t cost_of(const char *text, struct record_sizes sizes)
{
    struct selector *selector;
    assert_int_equal(selector_compile(text, &selector, NULL), 0);
    uint64_t cost = selector_cost(selector, sizes);
    selector_destroy(selector);
    return cost;
}

TEST(test_selector_cost_grows_with_the_parts_that_it_reads)
{
    enum { N = 100000 };
    assert_true(cost_of("key LIKE '%a' AND x = 1 AND body <> 'a'", (struct record_sizes){.body_bytes = N}) <
                1000);
    assert_true(cost_of("NOT body LIKE '%a'", (struct record_sizes){.body_bytes = N}) > N);
    assert_true(cost_of("'a' IN (body.a)", (struct record_sizes){.body_bytes = N}) > N);
    assert_true(cost_of("key IN ('a', x)", (struct record_sizes){.other_bytes = N}) > N);
    assert_true(cost_of("key MATCHES '*.a'", (struct record_sizes){.other_bytes = N}) > N);
    assert_true(cost_of("body > 1", (struct record_sizes){.body_bytes = N}) > N);
    assert_true(cost_of("x IS NULL", (struct record_sizes){.headers = N}) > N);
}

TEST(test_selector_like_takes_a_latin_1_byte_as_a_character)
{
    const struct record record = {.value = (const unsigned char *)"20\xb0 C", .value_size = 5};
    assert_true(matches("body LIKE '20_ C'", &record));
    assert_true(matches("body LIKE '20%_ C'", &record));
    assert_false(matches("body LIKE '20__ C'", &record));
}
