/* Fuzzes record batches from the network. Any input must either be rejected or be self-consistent. */
#include "node/base/assert.h"
#include "node/partition/validation.h"
#include "node/remote/chunk.h"
#include "proto/batch.h"
#include "proto/crc32c.h"
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { MAX_UNCOMPRESSED = 1024 * 1024, LENGTH_AT = 8, MAGIC_AT = 16, CRC_AT = 17, ATTRIBUTES_AT = 21 };

/* Reads every byte that the record points to, so the sanitizer detects invalid pointers. Returns a checksum
 * of these bytes. */
static uint32_t record_touch(const struct record *r)
{
    uint32_t sum = crc32c(crc32c(0, r->key, r->key_size), r->value, r->value_size);

    for (size_t i = 0; i < r->header_count; i++)
        sum = crc32c(crc32c(sum, r->headers[i].key, r->headers[i].key_size), r->headers[i].value,
                     r->headers[i].value_size);
    return sum;
}

/* Reads all records and returns their number, or an error. Adds the records to `copy` unless that is NULL. */
static int batch_walk(const uint8_t *data, size_t size, size_t max_uncompressed, struct batch_builder *copy,
                      uint32_t *sum)
{
    struct batch_reader r;
    struct record record;
    int64_t last_offset = 0;
    int count = 0;
    int rc = batch_reader_init(&r, data, size, max_uncompressed);

    if (rc != 0)
        return rc;
    while ((rc = batch_reader_next(&r, &record)) == 1) {
        if (count > 0)
            ASSERT((uint64_t)record.offset - (uint64_t)last_offset <= INT32_MAX);
        last_offset = record.offset;
        *sum ^= record_touch(&record) + (uint32_t)count;
        if (copy != NULL)
            batch_builder_add(copy, record.timestamp_ms, record.key, record.key_size, record.value,
                              record.value_size, record.headers, record.header_count);
        count++;
    }
    batch_reader_close(&r);
    return rc == 0 ? count : rc;
}

/* Checks that the records are unchanged after they are encoded with a pseudo-random codec and read again. */
static void check_rebuild(struct batch_builder *b, int count, uint32_t sum)
{
    struct batch_options options = {.codec = (enum batch_codec)(sum % 5), .producer_id = -1};
    struct batch_header header;
    struct bytes out;
    uint32_t sum_again = 0;

    bytes_init(&out);
    ASSERT(batch_builder_finish(b, &options, &out) == 0);
    ASSERT(batch_validate(out.data, out.size, &header, NULL) == 0);
    ASSERT(batch_walk(out.data, out.size, batch_builder_size(b), NULL, &sum_again) == count);
    ASSERT(sum_again == sum);
    bytes_close(&out);
}

/* Checks that a batch that passed validation can be read completely, and that its header matches its
 * records. */
static void check_stored(const struct slice *batch, const struct batch_header *header)
{
    struct batch_reader r;
    struct record record;
    int64_t max_ms = BATCH_NO_TIMESTAMP;
    int32_t count = 0;
    int rc;

    ASSERT(batch_reader_init(&r, batch->data, batch->size, BATCH_MAX_SIZE) == 0);
    ASSERT(batch_crc_ok(batch->data, &r.header));
    while ((rc = batch_reader_next(&r, &record)) == 1) {
        max_ms = record.timestamp_ms > max_ms ? record.timestamp_ms : max_ms;
        count++;
    }
    ASSERT(rc == 0 && count == header->record_count && max_ms == r.header.max_timestamp_ms);
    batch_reader_close(&r);
}

static void check_validation(const uint8_t *data, size_t size)
{
    struct validation_options options = {.is_from_client = true, .memory_bytes = MAX_UNCOMPRESSED};
    struct validation v;
    struct slice batch = slice_copy(data, size);

    topic_config_defaults(&options.config);
    options.config.compression = (int32_t)(size % (BATCH_ZSTD + 2)) + TOPIC_COMPRESSION_PRODUCER;
    if (validation_run(&v, &batch, &options, NULL) == 0)
        check_stored(v.recompressed.size > 0 ? &v.recompressed : &batch, &v.header);
    slice_unref(&v.recompressed);
    slice_unref(&batch);
}

static void check_walk(const uint8_t *data, size_t size)
{
    struct batch_builder copy;
    uint32_t sum = 0;

    check_validation(data, size);
    batch_builder_init(&copy);
    int count = batch_walk(data, size, MAX_UNCOMPRESSED, &copy, &sum);
    if (count > 0)
        check_rebuild(&copy, count, sum);
    batch_builder_close(&copy);
}

static void check_control(const uint8_t *data, size_t size)
{
    struct batch_control control;

    if (batch_control_decode(data, size, &control) == 0)
        ASSERT(control.payload_size == size - BATCH_HEADER_SIZE - BATCH_CONTROL_BODY_SIZE);
}

/* Parses the input as the batches of a remote block, and as each message of a remote log. */
static void check_remote(const uint8_t *data, size_t size)
{
    enum { HEADER_SIZE = 8 };
    const struct remote_part part = {
        .size = (uint32_t)(HEADER_SIZE + size), .end_offset = INT64_MAX, .end_byte = size};
    struct remote_block block;
    struct remote_listing listing;
    struct remote_log log = {0};
    struct bytes bytes = {0};

    bytes_put_u64(&bytes, 0);
    bytes_append(&bytes, data, size);
    store_be32(bytes.data, crc32c(0, bytes.data + 4, 4 + (size < ATTRIBUTES_AT ? size : ATTRIBUTES_AT)));
    if (remote_block_parse(&part, bytes.data, bytes.size, &block) == 0)
        ASSERT(block.abort_count == 0 && block.batches_position == HEADER_SIZE);
    bytes_close(&bytes);
    remote_listing_decode(&part, data, size, &listing);
    free(listing.parts);
    remote_log_decode(&log, data, size);
    remote_log_apply(&log, data, size);
    remote_log_close(&log);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes copy;

    check_walk(data, size);
    check_control(data, size);
    check_remote(data, size);
    if (size < BATCH_HEADER_SIZE)
        return 0;

    /* Repeat with a correct length, magic and CRC. A fuzzer cannot guess these, and would never reach the
     * records. */
    bytes_init(&copy);
    bytes_append(&copy, data, size);
    store_be32(copy.data + LENGTH_AT, (uint32_t)(size - BATCH_LENGTH_OFFSET));
    copy.data[MAGIC_AT] = 2;
    store_be32(copy.data + CRC_AT, crc32c(0, copy.data + ATTRIBUTES_AT, size - ATTRIBUTES_AT));
    check_walk(copy.data, size);
    check_control(copy.data, size);
    check_remote(copy.data, size);
    bytes_close(&copy);
    return 0;
}
