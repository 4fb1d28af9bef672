/* Tests batch validation: the header fields that are derived from the records, recompression, and
 * rejections. */
#include "node/partition/validation.h"
#include "proto/codec.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <lz4frame.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

#define NOW_MS INT64_C(1700000000000)

struct test {
    struct validation_options options;
    /* Header of the batch to send. send_payload fills in the size and codec. */
    struct batch_header header;
    struct bytes records; /* The uncompressed records. */
    struct bytes payload; /* The records as they are sent, possibly compressed. */
    struct slice sent;
    struct validation result;
    struct error error;
};

static int set_up(void **state)
{
    struct test *t = *state = memory_zalloc(sizeof *t);
    t->options = (struct validation_options){.now_ms = NOW_MS, .clock_trusted = true};
    topic_config_defaults(&t->options.config);
    t->header = (struct batch_header){.base_timestamp_ms = NOW_MS,
                                      .max_timestamp_ms = NOW_MS,
                                      .last_offset_delta = -1,
                                      .producer_id = 9,
                                      .producer_epoch = 2,
                                      .base_sequence = 77};
    return 0;
}

static int tear_down(void **state)
{
    struct test *t = *state;
    bytes_close(&t->records);
    bytes_close(&t->payload);
    slice_unref(&t->sent);
    slice_unref(&t->result.recompressed);
    free(t);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void configure(struct test *t, const char *name, const char *value)
{
    assert_int_equal(topic_config_set(&t->options.config, name, value, NULL), 0);
}

static void put_varint(struct bytes *out, int64_t value)
{
    varint_store(bytes_extend(out, varint_size(value)), value);
}

/* Appends a record with a null key and a value that compresses well. */
static void add_record(struct test *t, int64_t timestamp_delta, size_t value_size)
{
    int64_t offset_delta = t->header.record_count++;
    t->header.last_offset_delta++;
    put_varint(&t->records, (int64_t)(3 + varint_size(timestamp_delta) + varint_size(offset_delta) +
                                      varint_size((int64_t)value_size) + value_size));
    bytes_put_u8(&t->records, 0);
    put_varint(&t->records, timestamp_delta);
    put_varint(&t->records, offset_delta);
    put_varint(&t->records, -1);
    put_varint(&t->records, (int64_t)value_size);
    memset(bytes_extend(&t->records, value_size), 'v', value_size);
    put_varint(&t->records, 0);
}

/* Appends records[from, to) to the payload. */
static void encode_part(struct test *t, enum batch_codec codec, size_t from, size_t to)
{
    struct codec_encoder *encoder = codec_encoder_create();
    if (codec == BATCH_NONE)
        bytes_append(&t->payload, t->records.data + from, to - from);
    else
        assert_int_equal(codec_compress(encoder, codec, 0, t->records.data + from, to - from, &t->payload),
                         0);
    codec_encoder_destroy(encoder);
}

static void encode(struct test *t, enum batch_codec codec)
{
    bytes_clear(&t->payload);
    encode_part(t, codec, 0, t->records.size);
}

/* Builds a batch with a valid CRC from the current payload, validates it, and returns the status. */
static int send_payload(struct test *t, enum batch_codec codec)
{
    struct batch_header header = t->header;
    struct bytes batch = {0};
    header.attributes |= (uint16_t)codec;
    header.size = (uint32_t)(BATCH_HEADER_SIZE + t->payload.size);
    bytes_extend(&batch, BATCH_HEADER_SIZE);
    bytes_append(&batch, t->payload.data, t->payload.size);
    batch_seal(batch.data, &header);
    slice_unref(&t->sent);
    slice_unref(&t->result.recompressed);
    t->sent = slice_copy(batch.data, batch.size);
    bytes_close(&batch);
    error_clear(&t->error);
    return validation_run(&t->result, &t->sent, &t->options, &t->error);
}

static int send_records(struct test *t, enum batch_codec codec)
{
    encode(t, codec);
    return send_payload(t, codec);
}

/* Asserts that the resulting batch is intact, is readable by all consumers, and has the records that were
 * sent. Returns its header. */
static struct batch_header assert_stored(const struct test *t, enum batch_codec codec)
{
    const struct slice *batch = t->result.recompressed.size > 0 ? &t->result.recompressed : &t->sent;
    struct batch_header header;
    assert_int_equal(batch_validate(batch->data, batch->size, &header, NULL), 0);
    assert_int_equal(header.attributes, codec);
    assert_int_equal(header.size, t->result.header.size);
    assert_int_equal(header.record_count, t->header.record_count);
    assert_int_equal(header.base_timestamp_ms, t->header.base_timestamp_ms);
    assert_int_equal(header.producer_id, t->header.producer_id);
    assert_int_equal(header.producer_epoch, t->header.producer_epoch);
    assert_int_equal(header.base_sequence, t->header.base_sequence);

    const unsigned char *payload = batch->data + BATCH_HEADER_SIZE;
    size_t size = batch->size - BATCH_HEADER_SIZE;
    struct bytes records = {0};
    bool portable = true;
    if (codec == BATCH_NONE)
        bytes_append(&records, payload, size);
    else
        assert_int_equal(codec_decompress(codec, payload, size, BATCH_MAX_SIZE, &records, &portable), 0);
    assert_true(portable);
    assert_int_equal(records.size, t->records.size);
    assert_true(memcmp(records.data, t->records.data, records.size) == 0);
    bytes_close(&records);
    return header;
}

static void assert_reason(const struct test *t, const char *part)
{
    if (strstr(t->error.message, part) == NULL)
        fail_msg("no \"%s\" in \"%s\"", part, t->error.message);
}

/* ---- the header ---- */

TEST(test_valid_batch_is_stored_as_sent)
{
    struct test *t = *state;
    add_record(t, 0, 100000);
    for (enum batch_codec codec = BATCH_NONE; codec <= BATCH_ZSTD; codec++) {
        assert_int_equal(send_records(t, codec), 0);
        assert_false(t->result.header_repaired);
        assert_int_equal(t->result.recompressed.size, 0);
        assert_stored(t, codec);
    }
}

TEST(test_wrong_max_timestamp_is_corrected_from_records)
{
    static const int64_t claimed[] = {-1, NOW_MS - 500, NOW_MS + 500, INT64_MAX, INT64_MIN};
    struct test *t = *state;
    add_record(t, 0, 10);
    add_record(t, 2000, 10);
    add_record(t, -500, 10);
    for (enum batch_codec codec = BATCH_NONE; codec <= BATCH_ZSTD; codec++) {
        for (size_t i = 0; i < sizeof claimed / sizeof claimed[0]; i++) {
            t->header.max_timestamp_ms = claimed[i];
            assert_int_equal(send_records(t, codec), 0);
            assert_true(t->result.header_repaired && t->result.has_timestamps);
            assert_int_equal(assert_stored(t, codec).max_timestamp_ms, NOW_MS + 2000);
        }
    }
}

TEST(test_attributes_reserved_for_broker_are_cleared)
{
    static const uint16_t bits[] = {0x08, 0x40, 0xff80 & ~BATCH_SKIP};
    struct test *t = *state;
    add_record(t, 0, 10);
    for (size_t i = 0; i < sizeof bits / sizeof bits[0]; i++) {
        t->header.attributes = bits[i];
        assert_int_equal(send_records(t, BATCH_LZ4), 0);
        assert_stored(t, BATCH_LZ4);
    }
}

TEST(test_client_cannot_produce_a_skip)
{
    struct test *t = *state;
    t->header.attributes = BATCH_SKIP | BATCH_SPARSE;
    assert_int_not_equal(send_payload(t, BATCH_NONE), 0);
    add_record(t, 0, 10);
    assert_int_equal(send_records(t, BATCH_NONE), ERR_CORRUPT);
}

/* ---- timestamps ---- */

TEST(test_client_cannot_set_a_time_fraction)
{
    struct test *t = *state;
    t->header.attributes = BATCH_TIME_FRACTION;
    t->header.producer_id = -1;
    add_record(t, 0, 10);
    for (int is_copy = 0; is_copy < 2; is_copy++) {
        t->options.is_copy = is_copy;
        assert_int_equal(send_records(t, BATCH_NONE), 0);
        assert_true(t->result.header_repaired && t->result.header.attributes == 0);
    }
}

TEST(test_batch_is_rejected_if_any_timestamp_exceeds_limit)
{
    struct test *t = *state;
    add_record(t, 0, 10);
    add_record(t, 1000, 10);
    add_record(t, -2000, 10);
    add_record(t, -1 - NOW_MS, 10); /* This record has no timestamp (-1). */
    for (enum batch_codec codec = BATCH_NONE; codec <= BATCH_ZSTD; codec++) {
        configure(t, "message.timestamp.after.max.ms", "1000");
        configure(t, "message.timestamp.before.max.ms", "2000");
        assert_int_equal(send_records(t, codec), 0);
        configure(t, "message.timestamp.before.max.ms", "1999");
        assert_int_equal(send_records(t, codec), ERR_INVALID_TIMESTAMP);
        assert_reason(t, "message.timestamp.before.max.ms=1999");
        configure(t, "message.timestamp.after.max.ms", "999");
        assert_int_equal(send_records(t, codec), ERR_INVALID_TIMESTAMP);
        assert_reason(t, "message.timestamp.after.max.ms=999");
    }
    t->options.clock_trusted = false;
    assert_int_equal(send_records(t, BATCH_NONE), 0);
    t->options.clock_trusted = true;
    configure(t, "message.timestamp.type", "LogAppendTime");
    assert_int_equal(send_records(t, BATCH_NONE), 0);
}

TEST(test_extreme_timestamps_are_accepted_when_no_limit_is_set)
{
    struct test *t = *state;
    t->header.base_timestamp_ms = 0;
    add_record(t, INT64_MIN, 10);
    assert_int_equal(send_records(t, BATCH_NONE), 0);
    assert_true(t->result.has_timestamps);
    assert_int_equal(assert_stored(t, BATCH_NONE).max_timestamp_ms, BATCH_NO_TIMESTAMP);
    add_record(t, INT64_MAX, 10);
    assert_int_equal(send_records(t, BATCH_NONE), ERR_INVALID_TIMESTAMP);
    configure(t, "message.timestamp.after.max.ms", "9223372036854775807");
    assert_int_equal(send_records(t, BATCH_NONE), 0);
}

/* ---- records ---- */

TEST(test_malformed_records_are_rejected_in_every_codec)
{
    static const struct {
        int32_t count;
        size_t size;
        unsigned char bytes[20];
        const char *reason;
    } cases[] = {
        {2, 7, {12, 0, 0, 0, 1, 1, 0}, "record 1 of 2 is missing"},
        {1, 8, {12, 0, 0, 0, 1, 1, 0, 0}, "1 bytes follow"},
        {1, 7, {12, 0, 0, 2, 1, 1, 0}, "offset delta"},
        {1, 7, {14, 0, 0, 0, 1, 1, 0}, "malformed"},               /* The record is longer than the batch. */
        {1, 7, {12, 0, 0, 0, 3, 1, 0}, "malformed"},               /* The key length is -2. */
        {1, 7, {12, 0, 0, 0, 1, 1, 1}, "malformed"},               /* The header count is -1. */
        {1, 9, {16, 0, 0, 0, 1, 1, 2, 1, 1}, "malformed headers"}, /* A header key is null. */
        /* The length is a six-byte varint. */
        {1, 12, {0x8c, 0x80, 0x80, 0x80, 0x80, 0, 0, 0, 0, 1, 1, 0}, "malformed"},
    };
    struct test *t = *state;
    for (enum batch_codec codec = BATCH_NONE; codec <= BATCH_ZSTD; codec++) {
        for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
            bytes_clear(&t->records);
            bytes_append(&t->records, cases[i].bytes, cases[i].size);
            t->header.record_count = cases[i].count;
            t->header.last_offset_delta = cases[i].count - 1;
            assert_int_equal(send_records(t, codec), ERR_INVALID_ARGUMENT);
            assert_reason(t, cases[i].reason);
        }
    }
}

TEST(test_payload_with_missing_or_extra_bytes_is_rejected)
{
    struct test *t = *state;
    add_record(t, 0, 1000);
    for (enum batch_codec codec = BATCH_NONE; codec <= BATCH_ZSTD; codec++) {
        encode(t, codec);
        bytes_append(&t->payload, "junk", 4);
        size_t intact = t->payload.size - 4;
        for (size_t size = intact + 5; size-- > 0;) {
            t->payload.size = size;
            assert_int_equal(send_payload(t, codec), size == intact ? 0 : ERR_INVALID_ARGUMENT);
        }
    }
}

TEST(test_records_over_decompression_limit_are_rejected)
{
    enum { RECORD_OVERHEAD = 13 };
    struct test *t = *state;
    add_record(t, 0, BATCH_MAX_SIZE - RECORD_OVERHEAD);
    assert_int_equal(t->records.size, BATCH_MAX_SIZE);
    assert_int_equal(send_records(t, BATCH_ZSTD), 0);
    add_record(t, 0, 1);
    assert_int_equal(send_records(t, BATCH_ZSTD), ERR_TOO_LARGE);
    assert_reason(t, "after decompression");
}

/* ---- compression formats that some consumers cannot read ---- */

static void assert_made_portable(struct test *t, enum batch_codec codec)
{
    assert_int_equal(send_payload(t, codec), 0);
    assert_true(t->result.recompressed.size > 0);
    assert_stored(t, codec);
}

TEST(test_multiple_compression_frames_are_merged_into_one)
{
    static const enum batch_codec codecs[] = {BATCH_GZIP, BATCH_LZ4, BATCH_ZSTD};
    static const unsigned char skippable_frame[] = {0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0};
    struct test *t = *state;
    add_record(t, 0, 1000);
    for (size_t i = 0; i < sizeof codecs / sizeof codecs[0]; i++) {
        bytes_clear(&t->payload);
        encode_part(t, codecs[i], 0, 500);
        encode_part(t, codecs[i], 500, t->records.size);
        assert_made_portable(t, codecs[i]);
        if (codecs[i] == BATCH_GZIP)
            continue;
        bytes_clear(&t->payload);
        bytes_append(&t->payload, skippable_frame, sizeof skippable_frame);
        encode_part(t, codecs[i], 0, t->records.size);
        assert_made_portable(t, codecs[i]);
    }
}

static void encode_lz4(struct test *t, LZ4F_frameInfo_t frame)
{
    const LZ4F_preferences_t preferences = {.frameInfo = frame};
    size_t capacity = LZ4F_compressFrameBound(t->records.size, &preferences);
    bytes_clear(&t->payload);
    bytes_reserve(&t->payload, capacity);
    t->payload.size =
        LZ4F_compressFrame(t->payload.data, capacity, t->records.data, t->records.size, &preferences);
    assert_false(LZ4F_isError(t->payload.size));
}

TEST(test_linked_lz4_blocks_are_recompressed_as_independent_blocks)
{
    struct test *t = *state;
    add_record(t, 0, 200000);
    encode_lz4(t, (LZ4F_frameInfo_t){.blockMode = LZ4F_blockLinked});
    assert_made_portable(t, BATCH_LZ4);
    encode_lz4(t, (LZ4F_frameInfo_t){.blockMode = LZ4F_blockIndependent,
                                     .contentSize = t->records.size,
                                     .contentChecksumFlag = LZ4F_contentChecksumEnabled,
                                     .blockChecksumFlag = LZ4F_blockChecksumEnabled});
    assert_int_equal(send_payload(t, BATCH_LZ4), 0);
    assert_int_equal(t->result.recompressed.size, 0);
}

TEST(test_snappy_stream_with_unknown_version_is_recompressed)
{
    enum { VERSION_AT = 8 };
    struct test *t = *state;
    add_record(t, 0, 1000);
    encode(t, BATCH_SNAPPY);
    store_le32(t->payload.data + VERSION_AT, 1);
    assert_made_portable(t, BATCH_SNAPPY);
}

TEST(test_zstd_frame_with_huge_window_is_recompressed)
{
    struct test *t = *state;
    add_record(t, 0, 10);
    /* This frame header declares a content size and a 1 GiB window. It is followed by a single raw block. */
    unsigned char head[] = {0x28, 0xb5, 0x2f, 0xfd, 0x80, 20 << 3, 0, 0, 0, 0, 0, 0, 0};
    head[6] = (unsigned char)t->records.size;
    head[10] = (unsigned char)(t->records.size << 3 | 1);
    bytes_append(&t->payload, head, sizeof head);
    bytes_append(&t->payload, t->records.data, t->records.size);
    assert_made_portable(t, BATCH_ZSTD);
}

/* ---- compression.type ---- */

TEST(test_compression_type_converts_every_codec)
{
    static const char *const types[] = {"uncompressed", "gzip", "snappy", "lz4", "zstd"};
    struct test *t = *state;
    add_record(t, 5, 1); /* The record is too small to shrink, but must still be converted. */
    for (enum batch_codec stored = BATCH_NONE; stored <= BATCH_ZSTD; stored++) {
        configure(t, "compression.type", types[stored]);
        for (enum batch_codec sent = BATCH_NONE; sent <= BATCH_ZSTD; sent++) {
            assert_int_equal(send_records(t, sent), 0);
            assert_int_equal(t->result.recompressed.size > 0, sent != stored);
            assert_int_equal(assert_stored(t, stored).max_timestamp_ms, NOW_MS + 5);
        }
    }
}

TEST(test_higher_compression_level_produces_smaller_batch)
{
    static const char *const cases[][4] = {{"gzip", "compression.gzip.level", "1", "-1"},
                                           {"lz4", "compression.lz4.level", "9", "17"},
                                           {"zstd", "compression.zstd.level", "-131072", "22"}};
    struct test *t = *state;
    for (size_t i = 0; i < 2000; i++)
        add_record(t, (int64_t)(i * i % 7), i * 31 % 53);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        configure(t, "compression.type", cases[i][0]);
        configure(t, cases[i][1], cases[i][2]);
        assert_int_equal(send_records(t, BATCH_NONE), 0);
        size_t fast_size = t->result.recompressed.size;
        configure(t, cases[i][1], cases[i][3]);
        assert_int_equal(send_records(t, BATCH_NONE), 0);
        assert_true(t->result.recompressed.size < fast_size);
        assert_stored(t, (enum batch_codec)t->options.config.compression);
    }
}

TEST(test_max_message_bytes_applies_after_recompression)
{
    struct test *t = *state;
    add_record(t, 0, 10000);
    configure(t, "max.message.bytes", "5000");
    assert_int_equal(send_records(t, BATCH_GZIP), 0);
    configure(t, "compression.type", "uncompressed");
    assert_int_equal(send_records(t, BATCH_GZIP), ERR_TOO_LARGE);
    assert_reason(t, "after recompression");
}

TEST(test_record_without_key_is_rejected_on_compacted_topic)
{
    struct test *t = *state;
    add_record(t, 0, 10);
    configure(t, "cleanup.policy", "compact,delete");
    for (enum batch_codec codec = BATCH_NONE; codec <= BATCH_ZSTD; codec++) {
        assert_int_equal(send_records(t, codec), ERR_INVALID_ARGUMENT);
        assert_non_null(strstr(t->error.message, "record 0 of the batch has no key"));
    }
    t->records.data[4] = 0; /* The key's length: an empty key is a key. */
    assert_int_equal(send_records(t, BATCH_NONE), 0);
}

static void assert_named(struct test *t, int status, uint32_t first, uint32_t second)
{
    assert_int_equal(send_records(t, BATCH_LZ4), status);
    assert_int_equal(t->result.record_error_count, 2);
    assert_int_equal(t->result.record_errors[0].index, first);
    assert_int_equal(t->result.record_errors[1].index, second);
    free(t->result.record_errors);
}

TEST(test_rejection_names_each_invalid_record)
{
    struct test *t = *state;
    t->options.names_records = true;
    for (int i = 0; i < 4; i++)
        add_record(t, i % 2 * 7200000, 10);
    configure(t, "message.timestamp.after.max.ms", "3600000");
    assert_named(t, ERR_INVALID_TIMESTAMP, 1, 3);

    bytes_clear(&t->records);
    t->header.record_count = 0;
    t->header.last_offset_delta = -1;
    for (int i = 0; i < 3; i++)
        add_record(t, 0, 10);
    t->records.data[4] = 0; /* The first record gets an empty key. */
    configure(t, "cleanup.policy", "compact");
    assert_named(t, ERR_INVALID_ARGUMENT, 1, 2);
}

/* ---- memory ---- */

static void add_record_with_headers(struct test *t, size_t count)
{
    t->header.last_offset_delta++;
    put_varint(&t->records, (int64_t)(5 + varint_size((int64_t)count) + 2 * count));
    bytes_append(&t->records, "\0\0", 2);
    put_varint(&t->records, t->header.record_count++);
    bytes_append(&t->records, "\1\1", 2);
    put_varint(&t->records, (int64_t)count);
    memset(bytes_extend(&t->records, 2 * count), 0, 2 * count);
}

TEST(test_record_with_too_many_headers_is_rejected_only_from_client)
{
    struct test *t = *state;
    t->options.is_from_client = true;
    add_record_with_headers(t, RECORD_HEADERS_MAX);
    assert_int_equal(send_records(t, BATCH_GZIP), 0);
    add_record_with_headers(t, RECORD_HEADERS_MAX + 1);
    assert_int_equal(send_records(t, BATCH_NONE), ERR_TOO_LARGE);
    assert_int_equal(send_records(t, BATCH_GZIP), ERR_TOO_LARGE);
    assert_reason(t, "record 1 has 16385 headers");
    t->options.is_from_client = false;
    assert_int_equal(send_records(t, BATCH_NONE), 0);
}

TEST(test_record_beyond_the_decoding_limit_is_neither_stored_nor_read)
{
    struct test *t = *state;
    struct batch_reader reader;
    struct record record;
    add_record_with_headers(t, RECORD_DECODED_HEADERS_MAX + 1);
    assert_int_equal(send_records(t, BATCH_ZSTD), ERR_TOO_LARGE);
    assert_int_equal(batch_reader_init(&reader, t->sent.data, t->sent.size, BATCH_MAX_SIZE), 0);
    assert_true(batch_reader_next(&reader, &record) < 0);
    batch_reader_close(&reader);
}

TEST(test_compressed_record_larger_than_any_message_needs_max_message_bytes)
{
    struct test *t = *state;
    t->options.is_from_client = true;
    add_record(t, 0, 16 << 20);
    assert_int_equal(send_records(t, BATCH_ZSTD), 0);
    add_record(t, 0, 17 << 20);
    assert_int_equal(send_records(t, BATCH_ZSTD), ERR_TOO_LARGE);
    assert_reason(t, "max.message.bytes");
    configure(t, "max.message.bytes", "20000000");
    assert_int_equal(send_payload(t, BATCH_ZSTD), 0);
}

static void visit_nothing(struct record_visitor *visitor, uint32_t index, const struct record_fields *record)
{
    (void)visitor;
    (void)index;
    (void)record;
}

TEST(test_validation_gives_up_beyond_its_memory)
{
    enum { SIZE = 100 * 1000 };
    struct test *t = *state;
    add_record(t, 0, SIZE);
    t->options.memory_bytes = SIZE / 2;
    assert_int_equal(send_records(t, BATCH_LZ4), VALIDATION_GAVE_UP);
    assert_in_range(t->result.decompressed_bytes, 0, SIZE / 2);
    t->options.memory_bytes = 2 * SIZE;
    t->options.visitor = &(struct record_visitor){visit_nothing};
    assert_int_equal(send_records(t, BATCH_LZ4), 0);
    memset(t->records.data + SIZE / 2, '{', SIZE / 10);
    assert_int_equal(send_records(t, BATCH_LZ4), VALIDATION_GAVE_UP);
}

TEST(test_batch_beyond_the_memory_of_a_job_is_rejected)
{
    enum { SIZE = 9 << 20 };
    struct test *t = *state;
    add_record(t, 0, SIZE);
    add_record(t, 0, SIZE);
    t->options.config.max_message_bytes = SIZE;
    t->options.is_from_client = true;
    t->options.memory_bytes_max = 3 * SIZE;
    assert_int_equal(send_records(t, BATCH_LZ4), 0);
    t->options.config.compression = BATCH_ZSTD;
    assert_int_equal(send_records(t, BATCH_LZ4), ERR_TOO_LARGE);
    t->options.memory_bytes_max = SIZE;
    assert_int_equal(send_records(t, BATCH_ZSTD), ERR_TOO_LARGE);
    assert_non_null(strstr(t->error.message, "memory-bytes"));
    t->options.is_from_client = false;
    assert_int_equal(send_records(t, BATCH_ZSTD), 0);
}
