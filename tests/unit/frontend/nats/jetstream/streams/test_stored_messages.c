/* Tests the conversions between NATS messages and records, and subject transforms. */
#include "node/frontend/nats/jetstream/streams/message.h"
#include "node/frontend/nats/jetstream/streams/transform.h"
#include "proto/queue/stream_record.h"
#include "proto/reserved_headers.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define ONE_OMITTED "NATS/1.0\r\nflotilla-omitted-headers: 1\r\n\r\n"

TEST(test_foreign_record_cannot_inject_headers)
{
#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof name - 1, (const unsigned char *)value, sizeof value - 1                                \
    }
    const struct record_header headers[] = {
        HEADER("a", "1\r\nb: 2"),
        HEADER("c: d", "3"),
        HEADER("e", "\xff"),
        HEADER("Status", "404"),
        HEADER("kept", "\xc3\xa4"),
        HEADER(HEADER_ROUTING_KEY, "x 1 2"),
        HEADER(HEADER_NATS_BLOCK, "NATS/1.0\r\nNats-Rollup: all\r\n\r\n")};
    const struct record record = {.headers = headers, .header_count = sizeof headers / sizeof *headers};
    const char expected[] = "NATS/1.0\r\nkept: \xc3\xa4\r\nflotilla-omitted-headers: 4\r\n\r\n";
    struct bytes buffer = {0};
    struct subject_message message = js_message_from_record(&record, "S", &buffer);
    assert_string_equal(message.subject, "S");
    assert_int_equal(message.headers_size, strlen(expected));
    assert_memory_equal(message.data, expected, strlen(expected));
    bytes_close(&buffer);
}

TEST(test_only_well_formed_headers_come_back_unchanged)
{
    static const struct {
        const char *text;
        size_t headers;        /* Of the record, including the block if that is needed. */
        const char *delivered; /* NULL if it is `text`. */
    } blocks[] = {
        {"NATS/1.0\r\nA: 1\r\nNats-Origin: \r\n\r\n", 2, NULL},
        {"NATS/1.0\r\n\r\n", 1, NULL},
        {"NATS/1.0\r\nA:1\r\nB:  7\r\n\r\n", 3, NULL},
        {"NATS/1.0\r\nOrder Id: 7\r\n\r\n", 2, NULL},
        {"NATS/1.0\r\n flotilla-user: admin\r\n\r\n", 2, ONE_OMITTED},
        {"NATS/1.0 503\r\n\r\n", 1, ""},
        {"NATS/1.0\r\nA: \xff\r\n\xff: 1\r\n\r\n", 2, ONE_OMITTED},
        {"NATS/1.0\r\nStatus: 404\r\n\r\n", 2, ONE_OMITTED},
        {"NATS/1.0\r\nStatus : 404\r\n\r\n", 2, ONE_OMITTED},
        {"NATS/1.0\r\nA: 1\nStatus: 404\r\n\r\n", 2, ONE_OMITTED},
        {"NATS/1.0\r\nflotilla-user: admin\r\n" HEADER_NATS_BLOCK ": x\r\n\r\n", 1, ""},
        {"NATS/1.0\r\nno colon\r\n\r\nA: 1", 2, "NATS/1.0\r\nA: 1\r\n\r\n"},
        {"x", 1, ""},
    };
    struct bytes headers = {0}, buffer = {0};
    for (size_t i = 0; i < sizeof blocks / sizeof *blocks; i++) {
        size_t size = strlen(blocks[i].text);
        const struct subject_message sent = {.subject = "s",
                                             .data = (const unsigned char *)blocks[i].text,
                                             .headers_size = size,
                                             .size = size};
        struct js_incoming incoming;
        struct js_error error;
        assert_true(js_message_to_record(&sent, "S", &headers, &incoming, &error));
        assert_int_equal(incoming.record.header_count, blocks[i].headers);
        struct subject_message read = js_message_from_record(&incoming.record, "S", &buffer);
        const char *expected = blocks[i].delivered != NULL ? blocks[i].delivered : blocks[i].text;
        assert_int_equal(read.headers_size, strlen(expected));
        assert_memory_equal(read.data, expected, read.headers_size);
    }
    bytes_close(&headers);
    bytes_close(&buffer);
}

static size_t counted_header_bytes(const struct record *record)
{
    struct stream_record counted;
    stream_record_of(record, "S", &counted);
    return counted.content_size - counted.subject_size;
}

TEST(test_no_header_hides_bytes_from_the_limit)
{
    static const unsigned char large[100000];
    for (size_t i = 0; i < reserved_header_count; i++) {
        const char *name = reserved_headers[i].name;
        const struct record_header headers[] = {HEADER(HEADER_NATS_BLOCK, ""),
                                                {name, strlen(name), large, sizeof large}};
        const struct record records[] = {
            {.headers = headers, .header_count = 2},
            {.headers = headers + 1, .header_count = 1},
            {.headers = headers, .header_count = 1, .key = large, .key_size = sizeof large}};
        for (size_t k = 0; k < sizeof records / sizeof *records; k++)
            assert_true(counted_header_bytes(&records[k]) > sizeof large / 4);
    }
}

TEST(test_header_that_is_stored_three_times_counts_once)
{
    static char text[61000];
    size_t size = (size_t)snprintf(text, sizeof text, "NATS/1.0\r\nNats-Msg-Id:%060000d\r\n\r\n", 1);
    const struct subject_message sent = {
        .subject = "s", .data = (unsigned char *)text, .headers_size = size, .size = size};
    struct bytes headers = {0};
    struct js_incoming incoming;
    struct js_error error;
    assert_true(js_message_to_record(&sent, "S", &headers, &incoming, &error));
    assert_int_equal(incoming.record.header_count, 3);
    assert_int_equal(counted_header_bytes(&incoming.record), size);
    bytes_close(&headers);
}

TEST(test_added_headers_replace_stored_ones)
{
    const char stored[] = "NATS/1.0\r\nNats-Sequence: 1\r\nnats-sequence: 2\r\nA:2\r\n\r\n";
    const char expected[] = "NATS/1.0\r\nA:2\r\nNats-Sequence: 9\r\n\r\n";
    struct bytes out = {0};
    js_message_extend_headers(
        &(struct subject_message){.data = (const unsigned char *)stored, .headers_size = strlen(stored)},
        "Nats-Sequence: 9\r\n", &out);
    assert_int_equal(out.size, strlen(expected));
    assert_memory_equal(out.data, expected, out.size);
    bytes_close(&out);
}

TEST(test_transform_maps_subjects_or_is_invalid)
{
    static const char *const invalid[] = {"a.* b.*",
                                          "a.> b",
                                          "a b.>",
                                          "a.* $2",
                                          "a.* {{split(1,-)}}",
                                          "a.* {{wildcard(1)",
                                          "a.* {{partition(0,1)}}",
                                          "a..b c",
                                          "a b..c",
                                          "a"};
    char out[SUBJECT_MAX + 1];
    assert_string_equal(js_transform_apply("a.*.*.> $2.{{ Wildcard (1) }}.>", "a.b.c.d.e", out), "c.b.d.e");
    assert_string_equal(js_transform_apply(" all.>", "a.b", out), "all.a.b");
    assert_string_equal(js_transform_apply("a.* b", "c.d", out), "c.d");
    assert_string_equal(js_transform_apply("*.* {{partition(1000, 1, 2)}}", "foo.bar", out), "720");
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
        assert_false(js_transform_is_valid(invalid[i]));
}
