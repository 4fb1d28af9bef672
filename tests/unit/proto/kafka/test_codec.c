/* Tests the Kafka codec with round trips of random messages, and with inputs that have invalid lengths and
 * counts. */
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "tests/unit/proto/helper_kafka.h"
#include "tests/unit/proto/helper_random.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { ROUNDS = 20, MAX_DEPTH = 6 };

/* ---- the table ---- */

static void check_type(const struct kafka_type *type, int depth)
{
    int last_tag = -1;

    assert_true(depth <= MAX_DEPTH);
    for (size_t i = 0; i < type->field_count; i++) {
        const struct kafka_field *f = &type->fields[i];
        bool has_null = f->kind == KAFKA_KIND_STRING || f->kind >= KAFKA_KIND_BYTES;
        assert_true(f->since <= f->until && f->offset < type->size);
        assert_true(has_null || f->nullable_since == KAFKA_NEVER);
        if (kafka_field_is_tagged(f)) {
            assert_true(f->tag > last_tag);
            last_tag = f->tag;
        }
        if (f->of != NULL)
            check_type(f->of(), depth + 1);
    }
}

TEST(test_message_table_is_consistent)
{
    for (size_t i = 0; i < kafka_api_count(); i++) {
        const struct kafka_api *api = kafka_api_at(i);
        assert_ptr_equal(kafka_api_find(api->key), api);
        assert_true(i == 0 || kafka_api_at(i - 1)->key < api->key);
        assert_true(api->oldest_version <= api->newest_version);
        check_type(api->request_type(), 1);
        check_type(api->response_type(), 1);
    }
    assert_null(kafka_api_find(-1));
    assert_null(kafka_api_find(4)); /* Key 4 is an inter-broker API, which is not supported. */
    assert_null(kafka_api_find(INT16_MAX));
}

/* docs/reference/kafka.md must list every supported API with its version range. */
TEST(test_documentation_lists_every_api_version)
{
    enum { PAGE_MAX_SIZE = 1024 * 1024 };
    char *text = calloc(1, PAGE_MAX_SIZE), row[128];
    FILE *file = fopen(GOLDEN_DIR "/../../docs/reference/kafka.md", "r");

    assert_non_null(file);
    assert_in_range(fread(text, 1, PAGE_MAX_SIZE - 1, file), 1, PAGE_MAX_SIZE - 2);
    fclose(file);
    for (size_t i = 0; i < kafka_api_count(); i++) {
        const struct kafka_api *api = kafka_api_at(i);
        snprintf(row, sizeof(row), "\n| %d | %s | %d to %d |", api->key, api->name, api->oldest_version,
                 api->newest_version);
        if (strstr(text, row) == NULL)
            fail_msg("docs/reference/kafka.md lacks the row%s", row);
    }
    free(text);
}

/* ---- round trips ---- */

static void round_trip(struct prng *p, const struct kafka_api *api, enum kafka_direction direction,
                       int16_t version)
{
    const struct kafka_type *type = kafka_api_type(api, direction);
    struct arena arena;
    struct bytes first, second;

    arena_init(&arena, KAFKA_TEST_ARENA);
    bytes_init(&first);
    bytes_init(&second);
    const void *message = kafka_random(p, type, version, &arena);
    void *decoded = arena_alloc(&arena, type->size);
    assert_int_equal(kafka_encode(direction, api->key, version, message, &first), 0);
    assert_int_equal(kafka_decode(direction, api->key, version, first.data, first.size, &arena, decoded), 0);
    assert_int_equal(kafka_encode(direction, api->key, version, decoded, &second), 0);
    if (!bytes_hold(&first, second.data, second.size))
        fail_msg("%s version %d changed in a round trip", type->name, version);
    bytes_close(&second);
    bytes_close(&first);
    arena_close(&arena);
}

TEST(test_random_messages_survive_round_trip)
{
    struct prng p;

    random_init(&p, __func__);
    for (size_t i = 0; i < kafka_api_count(); i++) {
        const struct kafka_api *api = kafka_api_at(i);
        for (int16_t version = api->oldest_version; version <= api->newest_version; version++)
            for (int round = 0; round < ROUNDS; round++) {
                round_trip(&p, api, KAFKA_REQUEST, version);
                round_trip(&p, api, KAFKA_RESPONSE, version);
            }
    }
}

TEST(test_field_absent_from_version_decodes_to_default)
{
    struct kafka_metadata_request sent = kafka_metadata_request_default, got;
    struct arena arena;
    struct bytes out;

    arena_init(&arena, KAFKA_TEST_ARENA);
    bytes_init(&out);
    sent.allow_auto_topic_creation = false; /* Version 3 lacks this field. */
    sent.topics.count = KAFKA_NULL;
    assert_int_equal(kafka_encode(KAFKA_REQUEST, KAFKA_API_METADATA, 3, &sent, &out), 0);
    assert_int_equal(kafka_decode(KAFKA_REQUEST, KAFKA_API_METADATA, 3, out.data, out.size, &arena, &got), 0);
    assert_true(got.allow_auto_topic_creation);
    assert_int_equal(got.topics.count, KAFKA_NULL);
    bytes_clear(&out); /* Version 0 encodes null as an empty array. */
    assert_int_equal(kafka_encode(KAFKA_REQUEST, KAFKA_API_METADATA, 0, &sent, &out), 0);
    assert_int_equal(kafka_decode(KAFKA_REQUEST, KAFKA_API_METADATA, 0, out.data, out.size, &arena, &got), 0);
    assert_int_equal(got.topics.count, 0);
    bytes_close(&out);
    arena_close(&arena);
}

TEST(test_encoding_fails_if_string_is_too_long_for_version)
{
    struct kafka_find_coordinator_request request = kafka_find_coordinator_request_default;
    char *key = calloc(1, INT16_MAX + 1);
    struct bytes out;

    bytes_init(&out);
    request.key = (struct kafka_string){key, INT16_MAX};
    assert_int_equal(kafka_encode(KAFKA_REQUEST, KAFKA_API_FIND_COORDINATOR, 2, &request, &out), 0);
    request.key.size++;
    assert_int_equal(kafka_encode(KAFKA_REQUEST, KAFKA_API_FIND_COORDINATOR, 2, &request, &out),
                     ERR_TOO_LARGE);
    assert_int_equal(kafka_encode(KAFKA_REQUEST, KAFKA_API_FIND_COORDINATOR, 3, &request, &out), 0);
    bytes_close(&out);
    free(key);
}

struct gap_seen {
    struct bytes *out;
    size_t position;
    int32_t size;
    int count;
};

static void see_gap(void *data, size_t position, struct kafka_bytes records)
{
    struct gap_seen *seen = data;

    seen->position = position;
    seen->size = records.size;
    seen->count++;
}

TEST(test_encode_with_gaps_omits_record_bytes)
{
    struct kafka_produce_request_partition partition = kafka_produce_request_partition_default;
    struct kafka_produce_request_topic topic = kafka_produce_request_topic_default;
    struct kafka_produce_request request = kafka_produce_request_default;
    struct bytes complete, with_gaps;
    struct gap_seen seen = {.out = &with_gaps};
    static const unsigned char records[300] = "records";

    bytes_init(&complete);
    bytes_init(&with_gaps);
    partition.records = (struct kafka_bytes){records, sizeof(records)};
    topic.partition_data.items = &partition;
    topic.partition_data.count = 1;
    request.topic_data.items = &topic;
    request.topic_data.count = 1;
    assert_int_equal(kafka_encode(KAFKA_REQUEST, KAFKA_API_PRODUCE, 9, &request, &complete), 0);
    partition.records.data = NULL; /* The encoder must use only the size. */
    assert_int_equal(
        kafka_encode_with_gaps(KAFKA_REQUEST, KAFKA_API_PRODUCE, 9, &request, &with_gaps, see_gap, &seen), 0);
    assert_int_equal(seen.count, 1);
    assert_int_equal(seen.size, sizeof(records));
    assert_int_equal(with_gaps.size + sizeof(records), complete.size);
    assert_memory_equal(complete.data, with_gaps.data, seen.position);
    assert_memory_equal(complete.data + seen.position, records, sizeof(records));
    assert_memory_equal(complete.data + seen.position + sizeof(records), with_gaps.data + seen.position,
                        with_gaps.size - seen.position);
    bytes_close(&with_gaps);
    bytes_close(&complete);
}

TEST(test_response_gets_a_message_only_for_an_error_without_one)
{
    static const struct {
        int16_t code;
        const char *given, *sent;
    } cases[] = {{KAFKA_ERR_NOT_COORDINATOR, NULL, "Not coordinator"},
                 {KAFKA_ERR_NOT_COORDINATOR, "", "Not coordinator"},
                 {KAFKA_ERR_NOT_COORDINATOR, "ask node 2", "ask node 2"},
                 {KAFKA_ERR_NONE, NULL, NULL}};

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct kafka_find_coordinator_response response = kafka_find_coordinator_response_default;
        struct bytes out = {0};
        struct arena memory;
        arena_init(&memory, 4096);
        response.error_code = cases[i].code;
        response.error_message = kafka_string_of(cases[i].given);

        assert_int_equal(kafka_encode_response(KAFKA_API_FIND_COORDINATOR, 3, &response, &out, NULL, NULL),
                         0);
        assert_int_equal(kafka_decode(KAFKA_RESPONSE, KAFKA_API_FIND_COORDINATOR, 3, out.data, out.size,
                                      &memory, &response),
                         0);
        assert_true(kafka_string_equal(response.error_message, kafka_string_of(cases[i].sent)));
        arena_close(&memory);
        bytes_close(&out);
    }
}

/* ---- malformed input ---- */

static int decode_limited(int16_t key, int16_t version, const void *data, size_t size, size_t arena_limit)
{
    _Alignas(max_align_t) unsigned char message[512];
    struct arena arena;

    assert_true(kafka_message_size(KAFKA_REQUEST, key) <= sizeof(message));
    arena_init(&arena, arena_limit);
    int rc = kafka_decode(KAFKA_REQUEST, key, version, data, size, &arena, message);
    assert_true(arena.allocated_bytes <= arena_limit);
    arena_close(&arena);
    return rc;
}

static int decode(int16_t key, int16_t version, const void *data, size_t size)
{
    return decode_limited(key, version, data, size, KAFKA_TEST_ARENA);
}
#define DECODE(key, version, ...)                                                                            \
    decode(key, version, (const unsigned char[]){__VA_ARGS__}, sizeof((const unsigned char[]){__VA_ARGS__}))

TEST(test_invalid_string_length_is_rejected)
{
    /* The body of FindCoordinator v0 is one string. */
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 0, 0, 1, 'a'), 0);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 0, 0, 2, 'a'), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 0, 0x7f, 0xff, 'a'), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 0, 0xff, 0xff),
                     ERR_PROTOCOL); /* The string is not nullable. */
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 0, 0xff, 0xfe), ERR_PROTOCOL);
    /* Version 3 uses a compact string. */
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 2, 'a', 0, 0), 0);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 0, 0, 0), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 0xff, 0xff, 0xff, 0xff, 0x1f, 0, 0), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 0x80, 0x80, 0x80, 0x80, 0x80, 0, 0), ERR_PROTOCOL);
}

TEST(test_invalid_array_count_is_rejected)
{
    /* The body of Metadata v0 is an array of structs that each hold one string. */
    assert_int_equal(DECODE(KAFKA_API_METADATA, 0, 0, 0, 0, 1, 0, 1, 'a'), 0);
    assert_int_equal(DECODE(KAFKA_API_METADATA, 0, 0x7f, 0xff, 0xff, 0xff, 0, 1, 'a'), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_METADATA, 0, 0, 0, 0, 2, 0, 1, 'a'), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_METADATA, 0, 0xff, 0xff, 0xff, 0xff), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_METADATA, 1, 0xff, 0xff, 0xff, 0xff), 0);
    assert_int_equal(DECODE(KAFKA_API_METADATA, 1, 0xff, 0xff, 0xff, 0xfe), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_METADATA, 9, 0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0, 0), ERR_PROTOCOL);
}

/* Decodes an OffsetFetch v1 request with the given numbers of topics and partitions per topic, and returns
 * the result. */
static int decode_topics(unsigned topics, unsigned partitions)
{
    struct kafka_offset_fetch_request_topic asked[2] = {0};
    struct kafka_offset_fetch_request request = kafka_offset_fetch_request_default;
    struct bytes body;

    bytes_init(&body);
    for (unsigned i = 0; i < topics; i++) {
        asked[i].partition_indexes.items = calloc(partitions, sizeof(int32_t));
        asked[i].partition_indexes.count = (int32_t)partitions;
    }
    request.topics.items = asked;
    request.topics.count = (int32_t)topics;
    assert_int_equal(kafka_encode(KAFKA_REQUEST, KAFKA_API_OFFSET_FETCH, 1, &request, &body), 0);
    int rv = decode_limited(KAFKA_API_OFFSET_FETCH, 1, body.data, body.size, SIZE_MAX);
    for (unsigned i = 0; i < topics; i++)
        free(asked[i].partition_indexes.items);
    bytes_close(&body);
    return rv;
}

/* Decodes an ApiVersions v3 request with `count` unknown two-byte tagged fields, and returns the result. */
static int decode_tags(uint32_t count)
{
    struct bytes body;

    bytes_init(&body);
    bytes_append(&body, "\1\1", 2);
    kafka_put_uvarint(&body, count);
    for (uint32_t i = 0; i < count; i++)
        bytes_append(&body, "\7", 2);
    int rv = decode_limited(KAFKA_API_API_VERSIONS, 3, body.data, body.size, SIZE_MAX);
    bytes_close(&body);
    return rv;
}

/* These messages are well-formed but exceed the element limit. */
TEST(test_request_beyond_element_limit_is_rejected)
{
    size_t size = 4 + ((size_t)KAFKA_REQUEST_MAX_COUNT + 1) * 2;
    unsigned char *data = calloc(1, size);

    store_be32(data, KAFKA_REQUEST_MAX_COUNT + 1);
    assert_int_equal(decode_limited(KAFKA_API_METADATA, 0, data, size, SIZE_MAX), ERR_TOO_LARGE);
    store_be32(data, KAFKA_REQUEST_MAX_COUNT);
    assert_int_equal(decode_limited(KAFKA_API_METADATA, 0, data, size, SIZE_MAX), 0);
    assert_int_equal(decode_limited(KAFKA_API_METADATA, 0, data, size, KAFKA_TEST_ARENA), ERR_TOO_LARGE);
    free(data);
    assert_int_equal(decode_topics(2, KAFKA_REQUEST_MAX_COUNT / 2 - 1), 0);
    assert_int_equal(decode_topics(2, KAFKA_REQUEST_MAX_COUNT / 2), ERR_TOO_LARGE);
    assert_int_equal(decode_tags(KAFKA_REQUEST_MAX_COUNT), 0);
    assert_int_equal(decode_tags(KAFKA_REQUEST_MAX_COUNT + 1), ERR_TOO_LARGE);
}

/* Decodes a FindCoordinator v3 request with a key of `size` bytes, and returns the result. */
static int decode_compact_text(uint32_t size)
{
    struct bytes body;

    bytes_init(&body);
    kafka_put_uvarint(&body, size + 1);
    memset(bytes_extend(&body, size + 2), 0, size + 2);
    int rv = decode_limited(KAFKA_API_FIND_COORDINATOR, 3, body.data, body.size, SIZE_MAX);
    bytes_close(&body);
    return rv;
}

TEST(test_compact_string_over_32767_bytes_is_rejected)
{
    assert_int_equal(decode_compact_text(INT16_MAX), 0);
    assert_int_equal(decode_compact_text(INT16_MAX + 1), ERR_TOO_LARGE);
}

TEST(test_unknown_tagged_fields_are_skipped_unless_malformed)
{
    /* This is FindCoordinator v3 with key "a" and type 0, followed by two unknown tagged fields. */
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 2, 'a', 0, 2, 5, 1, 9, 100, 2, 9, 9), 0);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 2, 'a', 0, 2, 5, 1, 9), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 2, 'a', 0, 1, 5, 3, 9), ERR_PROTOCOL);
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 2, 'a', 0, 0xff, 0xff, 0xff, 0xff, 0x0f),
                     ERR_PROTOCOL);
    /* Trailing bytes may come from a newer version and are ignored. */
    assert_int_equal(DECODE(KAFKA_API_FIND_COORDINATOR, 3, 2, 'a', 0, 0, 1, 2, 3), 0);
}

/* Decodes a Fetch v12 request with one tagged field. Tag 0 is the cluster id, a nullable string. */
static int decode_fetch_tag(const unsigned char *tag, size_t size, struct kafka_fetch_request *request)
{
    unsigned char data[64] = {0};
    struct arena arena;

    /* The 25 fixed bytes are followed by two empty arrays, an empty rack and the tag count. */
    data[25] = 1;
    data[26] = 1;
    data[27] = 1;
    data[28] = 1;
    memcpy(data + 29, tag, size);
    arena_init(&arena, KAFKA_TEST_ARENA);
    int rc = kafka_decode(KAFKA_REQUEST, KAFKA_API_FETCH, 12, data, 29 + size, &arena, request);
    arena_close(&arena);
    return rc;
}

TEST(test_tagged_field_cannot_exceed_declared_size)
{
    struct kafka_fetch_request request;

    assert_int_equal(decode_fetch_tag((const unsigned char[]){0, 3, 3, 'i', 'd'}, 5, &request), 0);
    assert_int_equal(request.cluster_id.size, 2);
    assert_int_equal(decode_fetch_tag((const unsigned char[]){0, 1, 0}, 3, &request), 0);
    assert_true(kafka_string_is_null(request.cluster_id));
    assert_int_equal(decode_fetch_tag((const unsigned char[]){0, 4, 3, 'i', 'd', 7}, 6, &request), 0);
    assert_int_equal(decode_fetch_tag((const unsigned char[]){0, 2, 3, 'i', 'd'}, 5, &request), ERR_PROTOCOL);
    assert_int_equal(decode_fetch_tag((const unsigned char[]){0, 0}, 2, &request), ERR_PROTOCOL);
}

TEST(test_unknown_key_or_version_is_rejected)
{
    assert_int_equal(DECODE(4, 0, 0), ERR_UNSUPPORTED_VERSION);
    assert_int_equal(DECODE(KAFKA_API_FETCH, 3, 0), ERR_UNSUPPORTED_VERSION);
    assert_int_equal(DECODE(KAFKA_API_FETCH, 18, 0), ERR_UNSUPPORTED_VERSION);
    assert_int_equal(DECODE(KAFKA_API_FETCH, -1, 0), ERR_UNSUPPORTED_VERSION);
    assert_int_equal(kafka_message_size(KAFKA_REQUEST, 4), 0);
}

/* ---- headers ---- */

TEST(test_request_header_survives_round_trip)
{
    struct kafka_request_header sent = {KAFKA_API_METADATA, 8, 77, kafka_string_of("client")}, got;
    struct bytes out;
    size_t size;

    bytes_init(&out);
    /* Version 8 is not flexible, and version 9 is. */
    for (sent.api_version = 8; sent.api_version <= 9; sent.api_version++) {
        bytes_clear(&out);
        kafka_request_header_encode(&sent, &out);
        assert_int_equal(kafka_request_header_decode(out.data, out.size, &got, &size), 0);
        assert_int_equal(size, out.size);
        assert_int_equal(got.correlation_id, 77);
        assert_true(kafka_string_is(got.client_id, "client"));
        for (size_t cut = 0; cut < out.size; cut++)
            assert_int_equal(kafka_request_header_decode(out.data, cut, &got, &size), ERR_PROTOCOL);
    }
    bytes_close(&out);
}

/* For an unknown version, the decoder must still return the fields needed for an error response. */
TEST(test_header_of_unknown_version_yields_correlation_id)
{
    static const unsigned char data[] = {0, 18, 0, 99, 0, 0, 0, 5, 0xee};
    struct kafka_request_header got;
    size_t size = 1;

    assert_int_equal(kafka_request_header_decode(data, sizeof(data), &got, &size), 0);
    assert_int_equal(size, 0);
    assert_int_equal(got.api_key, KAFKA_API_API_VERSIONS);
    assert_int_equal(got.api_version, 99);
    assert_int_equal(got.correlation_id, 5);
}

TEST(test_response_header_survives_round_trip)
{
    static const struct {
        int16_t key, version;
        size_t size;
    } cases[] = {{KAFKA_API_METADATA, 8, 4}, {KAFKA_API_METADATA, 9, 5}, {KAFKA_API_API_VERSIONS, 3, 4}};
    struct bytes out;

    bytes_init(&out);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        int32_t correlation = 0;
        size_t size;
        bytes_clear(&out);
        kafka_response_header_encode(cases[i].key, cases[i].version, 42, &out);
        assert_int_equal(out.size, cases[i].size);
        assert_int_equal(kafka_response_header_decode(cases[i].key, cases[i].version, out.data, out.size,
                                                      &correlation, &size),
                         0);
        assert_int_equal(size, cases[i].size);
        assert_int_equal(correlation, 42);
        assert_int_equal(kafka_response_header_decode(cases[i].key, cases[i].version, out.data, out.size - 1,
                                                      &correlation, &size),
                         ERR_PROTOCOL);
    }
    bytes_close(&out);
}
