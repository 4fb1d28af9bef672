/* Tests what a filter sees of keys and values, and which records it reports as undecodable. */
#include "node/base/prng.h"
#include "node/selector/selector.h"
#include "proto/contract.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* The last byte of an id selects the behavior of the decoder. The payload of CONVERTED is its own JSON. */
#define CONVERTED   "\0\0\0\0\1"
#define JSON_SCHEMA "\0\0\0\0\2"
#define CORRUPT     "\0\0\0\0\3"
#define DELETED     "\0\0\0\0\4"
#define UNASSIGNED  "\0\0\0\0\5"
#define VALUE(text) .value = (const unsigned char *)(text), .value_size = sizeof(text) - 1
#define KEY(text)   .key = (const unsigned char *)(text), .key_size = sizeof(text) - 1
#define HEADER(name, text)                                                                                   \
    .headers =                                                                                               \
        &(struct record_header){name, sizeof(name) - 1, (const unsigned char *)(text), sizeof(text) - 1},    \
    .header_count = 1

enum { NO = -1, YES = -2 }; /* Other results are faults. */

static unsigned decodings;

static enum content_fault decode(struct content_decoder *decoder, enum content_part part,
                                 const unsigned char *data, size_t size, struct bytes *json)
{
    static const enum content_fault faults[] = {
        [3] = CONTENT_MISMATCH, [4] = CONTENT_DELETED_SCHEMA, [5] = CONTENT_UNASSIGNED_ID};
    (void)decoder, (void)part;
    decodings++;
    if (schema_prefix_id(data, size) == 1)
        bytes_append(json, data + SCHEMA_PREFIX_SIZE, size - SCHEMA_PREFIX_SIZE);
    return faults[schema_prefix_id(data, size)];
}

static int judge(const char *text, const struct record *record, struct content_promises promises)
{
    struct selector *selector;
    assert_int_equal(selector_compile(text, &selector, NULL), 0);
    const struct selector_verdict v =
        selector_judge(selector, record, NULL, &(struct content_decoder){decode, promises});
    selector_destroy(selector);
    assert_false(v.matches && v.problem.fault != CONTENT_READABLE);
    return v.problem.fault != CONTENT_READABLE ? (int)v.problem.fault : v.matches ? YES : NO;
}

TEST(test_content_is_plain_decoded_or_undecodable_by_its_claims)
{
    const struct content_promises none = {0}, schemas = {{true, true}, false}, json = {{false, true}, true};
    const struct {
        const char *filter;
        struct record record;
        struct content_promises promises;
        int expected;
    } rows[] = {
        {"body.n > 9", {VALUE(CONVERTED "{\"n\":10}")}, none, YES},
        {"body.n > 9", {VALUE(JSON_SCHEMA "{\"n\":10}")}, none, YES},
        {"body.n > 9 AND body.n = '10'", {VALUE(CONVERTED "{\"n\":\"10\"}")}, none, YES},
        {"body.n > body.m", {VALUE(CONVERTED "{\"n\":\"10\",\"m\":\"9.5\"}")}, none, YES},
        {"body.n = 9007199254740993", {VALUE(CONVERTED "{\"n\":\"9007199254740992\"}")}, none, NO},
        {"body.n = 10", {VALUE(CONVERTED "{\"n\":\"010\"}")}, none, NO},
        {"body.n = 10", {VALUE(JSON_SCHEMA "{\"n\":\"10\"}")}, none, NO},
        {"key = 'A17'", {KEY(CONVERTED "\"A17\"")}, none, YES},
        {"body LIKE '{_n%'", {VALUE(CONVERTED "{\"n\":1}")}, none, YES},
        {"body.n > 9", {VALUE(CORRUPT)}, none, CONTENT_MISMATCH},
        {"body.n IS NULL", {VALUE(DELETED)}, none, CONTENT_DELETED_SCHEMA},
        {"body.n > 9", {VALUE(UNASSIGNED)}, none, NO},
        {"body LIKE '%x'", {VALUE(UNASSIGNED "x")}, none, YES},
        {"body.n > 9", {VALUE(UNASSIGNED)}, schemas, CONTENT_UNASSIGNED_ID},
        {"key = 'a'", {KEY(CORRUPT)}, none, NO},
        {"key = 'a'", {KEY(CORRUPT)}, schemas, CONTENT_MISMATCH},
        {"body.n > 9", {VALUE("text")}, schemas, NO},
        {"body.n > 9", {VALUE("text")}, json, CONTENT_MALFORMED_JSON},
        {"body = 'text'", {VALUE("text")}, json, YES},
        {"body.n > 9", {KEY("tombstone")}, json, NO},
        {"body.n > 9", {VALUE(JSON_SCHEMA "{")}, none, CONTENT_MALFORMED_JSON},
        {"body.n > 9", {VALUE("{"), HEADER("content-type", "text/plain")}, none, NO},
        {"body.n > 9",
         {VALUE("{"), HEADER("content-type", "Application/JSON; v=1")},
         none,
         CONTENT_MALFORMED_JSON},
        {"body.n > 9",
         {VALUE("{"), HEADER("content-type", "application/ld+json")},
         none,
         CONTENT_MALFORMED_JSON},
        {"body.n > 9", {VALUE("\2"), HEADER("flotilla-pulsar-schema", "1")}, none, CONTENT_FOREIGN_SCHEMA},
        {"body.n > 9 AND region = 'de'", {VALUE(CORRUPT), HEADER("region", "fr")}, none, NO},
        {"body.n > 9 OR region = 'fr'", {VALUE(CORRUPT), HEADER("region", "fr")}, none, YES},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        if (judge(rows[i].filter, &rows[i].record, rows[i].promises) != rows[i].expected)
            fail_msg("row %zu: %s", i, rows[i].filter);
}

TEST(test_value_is_decoded_once_and_only_if_it_is_needed)
{
    const struct record record = {VALUE(CONVERTED "{\"n\":1}")};
    decodings = 0;
    assert_int_equal(judge("offset = 1 AND body.n = 1", &record, (struct content_promises){0}), NO);
    assert_int_equal(decodings, 0);
    assert_int_equal(judge("body.n = 1 AND body.n < 2", &record, (struct content_promises){0}), YES);
    assert_int_equal(decodings, 1);
}

/* Writes a condition in which each field occurs once. */
static char *write_condition(struct prng *prng, char *at, unsigned depth, unsigned *fields)
{
    static const char *const known[] = {"offset = 0", "offset = 1", "missing = 1"};
    if (depth == 0 && prng_below(prng, 2) == 0)
        return at + sprintf(at, "body[%u] = 1", (*fields)++);
    if (depth == 0)
        return stpcpy(at, known[prng_below(prng, 3)]);
    at = write_condition(prng, stpcpy(at, prng_below(prng, 3) == 0 ? "NOT (" : "("), depth - 1, fields);
    at = write_condition(prng, stpcpy(at, prng_below(prng, 2) == 0 ? " AND " : " OR "), depth - 1, fields);
    return stpcpy(at, ")");
}

TEST(test_record_is_undecodable_exactly_if_its_value_could_change_the_result)
{
    static const char *const values[] = {"0", "1", "null"};
    struct prng prng;
    prng_init(&prng, 1);
    for (unsigned round = 0; round < 500; round++) {
        char text[SELECTOR_TEXT_MAX], body[64];
        unsigned fields = 0, matches = 0;
        write_condition(&prng, text, 2, &fields);
        for (unsigned n = 0; n < 81; n++) {
            const int size = sprintf(body, "[%s,%s,%s,%s]", values[n % 3], values[n / 3 % 3],
                                     values[n / 9 % 3], values[n / 27]);
            const struct record record = {.value = (unsigned char *)body, .value_size = (size_t)size};
            matches += judge(text, &record, (struct content_promises){0}) == YES;
        }
        const int expected = matches == 81 ? YES : matches == 0 ? NO : CONTENT_MISMATCH;
        if (judge(text, &(struct record){VALUE(CORRUPT)}, (struct content_promises){0}) != expected)
            fail_msg("%s", text);
    }
}
