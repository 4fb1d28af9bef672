/* Implements struct batch_builder, which encodes and compresses records into a batch, and records_filter. */
#include "proto/batch.h"
#include "proto/codec.h"
#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/record.h"

void batch_builder_init(struct batch_builder *b)
{
    *b = (struct batch_builder){0};
}

void batch_builder_close(struct batch_builder *b)
{
    bytes_close(&b->bytes);
    codec_encoder_destroy(b->encoder);
    batch_builder_init(b);
}

void batch_builder_reset(struct batch_builder *b)
{
    bytes_clear(&b->bytes);
    b->count = 0;
}

void batch_builder_recycle(struct batch_builder *b, struct bytes *memory)
{
    if (memory->capacity > b->bytes.capacity) {
        bytes_close(&b->bytes);
        b->bytes = *memory;
        bytes_init(memory);
    }
    bytes_clear(&b->bytes);
}

/* Maximum encoded size of a length or count, which is an int32. */
enum { VARINT32_MAX_SIZE = 5 };

size_t batch_record_size_bound(size_t key_size, size_t value_size, const struct record_header *headers,
                               size_t header_count)
{
    /* Five 32-bit varints (record length, offset delta, key length, value length and header count), the
     * attributes byte and the 64-bit timestamp delta. */
    size_t bound = 5 * VARINT32_MAX_SIZE + 1 + VARINT_MAX_SIZE + key_size + value_size;

    for (size_t i = 0; i < header_count; i++)
        bound += 2 * VARINT32_MAX_SIZE + headers[i].key_size + headers[i].value_size;
    return bound;
}

static size_t nullable_size(const void *data, size_t size)
{
    return data != NULL ? varint_size((int64_t)size) + size : 1;
}

static unsigned char *nullable_store(unsigned char *at, const void *data, size_t size)
{
    if (data == NULL)
        return varint_store(at, -1);
    at = varint_store(at, (int64_t)size);
    memcpy(at, data, size);
    return at + size;
}

static size_t headers_size(const struct record_header *headers, size_t count)
{
    size_t size = varint_size((int64_t)count);

    for (size_t i = 0; i < count; i++)
        size += varint_size((int64_t)headers[i].key_size) + headers[i].key_size +
                nullable_size(headers[i].value, headers[i].value_size);
    return size;
}

static unsigned char *headers_store(unsigned char *at, const struct record_header *headers, size_t count)
{
    at = varint_store(at, (int64_t)count);
    for (size_t i = 0; i < count; i++) {
        at = varint_store(at, (int64_t)headers[i].key_size);
        if (headers[i].key_size > 0)
            memcpy(at, headers[i].key, headers[i].key_size);
        at += headers[i].key_size;
        at = nullable_store(at, headers[i].value, headers[i].value_size);
    }
    return at;
}

/* Returns the record's timestamp delta and updates the batch's timestamps. The subtraction may wrap around;
 * the reader's addition reverses that. */
static int64_t batch_builder_timestamp_delta(struct batch_builder *b, int64_t timestamp_ms)
{
    if (b->count == 0) {
        b->base_timestamp_ms = timestamp_ms;
        b->max_timestamp_ms = timestamp_ms;
    } else if (timestamp_ms > b->max_timestamp_ms) {
        b->max_timestamp_ms = timestamp_ms;
    }
    return (int64_t)((uint64_t)timestamp_ms - (uint64_t)b->base_timestamp_ms);
}

__attribute__((always_inline)) static inline void
put_record(struct bytes *out, int64_t offset_delta, int64_t timestamp_delta, const void *key, size_t key_size,
           const void *value, size_t value_size, const struct record_header *headers, size_t header_count)
{
    size_t size = 1 + varint_size(timestamp_delta) + varint_size(offset_delta) +
                  nullable_size(key, key_size) + nullable_size(value, value_size) +
                  headers_size(headers, header_count);

    bytes_reserve(out, VARINT_MAX_SIZE + size);
    unsigned char *at = out->data + out->size;
    at = varint_store(at, (int64_t)size);
    *at++ = 0; /* Record attributes, which are unused. */
    at = varint_store(at, timestamp_delta);
    at = varint_store(at, offset_delta);
    at = nullable_store(at, key, key_size);
    at = nullable_store(at, value, value_size);
    at = headers_store(at, headers, header_count);
    out->size = (size_t)(at - out->data);
}

static inline void add_record(struct batch_builder *b, int64_t offset_delta, int64_t timestamp_ms,
                              const void *key, size_t key_size, const void *value, size_t value_size,
                              const struct record_header *headers, size_t header_count)
{
    if (b->bytes.size == 0)
        bytes_extend(&b->bytes, BATCH_HEADER_SIZE);
    put_record(&b->bytes, offset_delta, batch_builder_timestamp_delta(b, timestamp_ms), key, key_size, value,
               value_size, headers, header_count);
    b->count++;
}

void batch_builder_add(struct batch_builder *b, int64_t timestamp_ms, const void *key, size_t key_size,
                       const void *value, size_t value_size, const struct record_header *headers,
                       size_t header_count)
{
    add_record(b, b->count, timestamp_ms, key, key_size, value, value_size, headers, header_count);
}

void batch_builder_add_at(struct batch_builder *b, int32_t offset_delta, const struct record *r)
{
    add_record(b, offset_delta, r->timestamp_ms, r->key, r->key_size, r->value, r->value_size, r->headers,
               r->header_count);
}

size_t batch_builder_size(const struct batch_builder *b)
{
    return b->bytes.size > 0 ? b->bytes.size : BATCH_HEADER_SIZE;
}

/* Appends space for the header and the compressed records to `out`. If compression does not reduce the size,
 * appends nothing and sets `*codec` to BATCH_NONE. Returns 0 or an error. */
static int batch_builder_compress(struct batch_builder *b, enum batch_codec *codec, int level,
                                  struct bytes *out)
{
    size_t start = out->size;

    if (*codec == BATCH_NONE)
        return 0;
    if (b->encoder == NULL)
        b->encoder = codec_encoder_create();
    bytes_extend(out, BATCH_HEADER_SIZE);
    int rc = codec_compress(b->encoder, *codec, level, b->bytes.data + BATCH_HEADER_SIZE,
                            b->bytes.size - BATCH_HEADER_SIZE, out);
    if (rc == 0 && out->size - start < b->bytes.size)
        return 0;
    out->size = start;
    *codec = BATCH_NONE;
    return rc;
}

static void batch_builder_seal(const struct batch_builder *b, const struct batch_options *options,
                               enum batch_codec codec, int32_t offset_count, unsigned char *data, size_t size)
{
    struct batch_header header = {
        .base_offset = 0,
        .size = (uint32_t)size,
        .leader_epoch = -1,
        .attributes = (uint16_t)(codec | options->attributes),
        .last_offset_delta = offset_count - 1,
        .base_timestamp_ms = b->base_timestamp_ms,
        .max_timestamp_ms = b->max_timestamp_ms,
        .producer_id = options->producer_id,
        .producer_epoch = options->producer_epoch,
        .base_sequence = options->base_sequence,
        .record_count = b->count,
    };

    batch_seal(data, &header);
}

int batch_builder_finish(struct batch_builder *b, const struct batch_options *options, struct bytes *out)
{
    enum batch_codec codec = options->codec;
    size_t start = out->size;

    if (b->bytes.size > INT32_MAX)
        return ERR_TOO_LARGE;
    int rc = batch_builder_compress(b, &codec, options->level, out);
    if (rc != 0)
        return rc;
    if (codec == BATCH_NONE)
        bytes_append(out, b->bytes.data, b->bytes.size);
    batch_builder_seal(b, options, codec, b->count, out->data + start, out->size - start);
    return 0;
}

static int finish_into(struct batch_builder *b, const struct batch_options *options, int32_t offset_count,
                       struct bytes *out)
{
    enum batch_codec codec = options->codec;

    if (b->bytes.size > INT32_MAX)
        return ERR_TOO_LARGE;
    int rc = batch_builder_compress(b, &codec, options->level, out);
    if (rc != 0)
        return rc;
    if (codec == BATCH_NONE) {
        struct bytes plain = b->bytes;
        b->bytes = *out;
        *out = plain;
    }
    batch_builder_seal(b, options, codec, offset_count, out->data, out->size);
    return 0;
}

int batch_builder_finish_into(struct batch_builder *b, const struct batch_options *options, struct bytes *out)
{
    return finish_into(b, options, b->count, out);
}

int batch_builder_finish_copy(struct batch_builder *b, int64_t base_offset, int32_t offset_count,
                              enum batch_codec codec, bool is_append_time, struct bytes *out)
{
    struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};

    if (b->count > 0) {
        options.codec = codec;
        options.attributes = is_append_time ? BATCH_LOG_APPEND_TIME : 0;
    } else {
        bytes_extend(&b->bytes, BATCH_HEADER_SIZE);
        b->base_timestamp_ms = b->max_timestamp_ms = BATCH_NO_TIMESTAMP;
    }
    if (b->count < offset_count)
        options.attributes |= BATCH_SPARSE;
    int rc = finish_into(b, &options, offset_count, out);
    if (rc == 0)
        batch_stamp(out->data, base_offset, -1);
    return rc;
}

bool records_filter(const void *records, size_t size, int64_t base_timestamp_ms, header_filter_fn *filter,
                    void *data, struct bytes *out)
{
    const unsigned char *uncopied = records;
    struct record_header *headers = NULL;
    size_t capacity = 0;
    struct bytes scratch = {0};
    struct record_fields f;
    struct reader r;

    reader_init(&r, records, size);
    for (const unsigned char *start = r.at; reader_left(&r) > 0 && record_read(&r, &f); start = r.at) {
        struct record record = {0};
        if (f.header_count == 0 || !record_decode(&f, &headers, &capacity, &record))
            continue;
        (void)__builtin_add_overflow(base_timestamp_ms, f.timestamp_delta, &record.timestamp_ms);

        bytes_clear(&scratch);
        struct record_header *kept = (void *)bytes_extend(&scratch, record.header_count * sizeof *kept);
        size_t count = filter(data, &record, kept);
        if (count < record.header_count || memcmp(kept, record.headers, count * sizeof *kept) != 0) {
            bytes_append(out, uncopied, (size_t)(start - uncopied));
            put_record(out, f.offset_delta, f.timestamp_delta, f.key, f.key_size, f.value, f.value_size, kept,
                       count);
            uncopied = r.at;
        }
    }
    free(headers);
    bytes_close(&scratch);
    if (uncopied != records)
        bytes_append(out, uncopied, (size_t)(r.end - uncopied));
    return uncopied != records;
}
