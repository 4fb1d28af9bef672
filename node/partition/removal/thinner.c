/* Copies some of a batch's records into a new batch (see thinner.h). */
#include "node/partition/removal/thinner.h"

#include "proto/codec.h"
#include "proto/error.h"
#include "proto/record.h"

/* Any selection from records of this size fits into a batch without compression. The limit must depend only
 * on the batch, because a later pass does not know which records an earlier one failed to remove. */
enum { RECORDS_BYTES_MAX = BATCH_MAX_SIZE - BATCH_HEADER_SIZE };

static bool records_are_valid(const struct batch_header *header, struct reader records)
{
    int64_t last_delta = -1;
    for (int32_t i = 0; i < header->record_count; i++) {
        struct record_fields f;
        if (!record_read(&records, &f) || f.offset_delta <= last_delta ||
            f.offset_delta > header->last_offset_delta)
            return false;
        last_delta = f.offset_delta;
    }
    return reader_left(&records) == 0;
}

int thinner_start(struct thinner *t, const struct batch_header *header, const void *batch, size_t max_bytes)
{
    const unsigned char *records = (const unsigned char *)batch + BATCH_HEADER_SIZE;
    size_t size = header->size - BATCH_HEADER_SIZE;
    bytes_clear(&t->uncompressed);
    bytes_extend(&t->uncompressed, BATCH_HEADER_SIZE);
    if (batch_codec_of(header) != BATCH_NONE) {
        const bool is_limited = max_bytes < RECORDS_BYTES_MAX;
        int status = codec_decompress(batch_codec_of(header), records, size,
                                      is_limited ? max_bytes : RECORDS_BYTES_MAX, &t->uncompressed, NULL);
        if (status == ERR_TOO_LARGE && is_limited)
            return status;
        if (status != 0)
            return status == ERR_OUT_OF_MEMORY ? status : ERR_CORRUPT;
        records = t->uncompressed.data + BATCH_HEADER_SIZE;
        size = t->uncompressed.size - BATCH_HEADER_SIZE;
    }
    t->header = *header;
    reader_init(&t->unread, records, size);
    t->kept_size = 0;
    t->kept_count = 0;
    t->kept_max_timestamp_ms = BATCH_NO_TIMESTAMP;
    return records_are_valid(header, t->unread) ? 0 : ERR_CORRUPT;
}

bool thinner_next(struct thinner *t, struct record *record)
{
    struct record_fields f;
    t->current = t->unread.at;
    if (reader_left(&t->unread) == 0 || !record_read(&t->unread, &f))
        return false;
    t->current_timestamp_ms = record_create_time(&t->header, &f);
    *record = (struct record){.offset = t->header.base_offset + f.offset_delta,
                              .key = f.key,
                              .key_size = f.key_size,
                              .value = f.value,
                              .value_size = f.value_size};
    return true;
}

void thinner_keep(struct thinner *t)
{
    const size_t size = (size_t)(t->unread.at - t->current);
    if (batch_codec_of(&t->header) == BATCH_NONE)
        bytes_extend(&t->uncompressed, size);
    memmove(t->uncompressed.data + BATCH_HEADER_SIZE + t->kept_size, t->current, size);
    t->kept_size += size;
    t->kept_count++;
    if (t->current_timestamp_ms > t->kept_max_timestamp_ms)
        t->kept_max_timestamp_ms = t->current_timestamp_ms;
}

/* Makes `out` the kept records, after space for the header. */
static int encode_records(struct thinner *t, enum batch_codec codec, int level, struct bytes *out)
{
    if (codec == BATCH_NONE) {
        const struct bytes spare = *out;
        *out = t->uncompressed;
        out->size = BATCH_HEADER_SIZE + t->kept_size;
        t->uncompressed = spare;
        return 0;
    }
    if (t->encoder == NULL)
        t->encoder = codec_encoder_create();
    bytes_extend(out, BATCH_HEADER_SIZE);
    return codec_compress(t->encoder, codec, level, t->uncompressed.data + BATCH_HEADER_SIZE, t->kept_size,
                          out);
}

int thinner_finish(struct thinner *t, int level, struct bytes *out)
{
    struct batch_header header = t->header;
    int status = encode_records(t, batch_codec_of(&header), level, out);
    if (status == 0 && out->size > BATCH_MAX_SIZE) {
        header.attributes = (uint16_t)(header.attributes - batch_codec_of(&header));
        status = encode_records(t, BATCH_NONE, 0, out);
    }
    if (status != 0)
        return status;
    header.size = (uint32_t)out->size;
    header.attributes &= (uint16_t)~BATCH_SPARSE;
    header.record_count = t->kept_count;
    /* A search by timestamp expects a record with the batch's maximum timestamp. */
    if (!batch_is_log_append_time(&header))
        header.max_timestamp_ms = t->kept_max_timestamp_ms;
    batch_seal(out->data, &header);
    return 0;
}

void thinner_encode_empty(const struct batch_header *header, struct bytes *out)
{
    struct batch_header empty = *header;
    empty.size = BATCH_HEADER_SIZE;
    empty.attributes = (uint16_t)(header->attributes - batch_codec_of(header)) & (uint16_t)~BATCH_SPARSE;
    empty.record_count = 0;
    empty.base_timestamp_ms = empty.max_timestamp_ms = BATCH_NO_TIMESTAMP;
    batch_seal(bytes_extend(out, BATCH_HEADER_SIZE), &empty);
}

int thinner_remove(struct thinner *t, const struct batch_header *header, const void *batch,
                   const struct offset_set *removed, size_t max_bytes, enum log_verdict *verdict,
                   struct bytes *out)
{
    const struct offset_run run = offset_set_from(removed, header->base_offset);
    *verdict = LOG_KEEP;
    if (batch_is_marker(header) || run.first >= batch_next_offset(header))
        return 0;
    if (run.first <= header->base_offset && run.end >= batch_next_offset(header)) {
        *verdict = LOG_DROP;
        return 0;
    }
    int status = thinner_start(t, header, batch, max_bytes);
    if (status != 0)
        return status == ERR_CORRUPT ? 0 : status;
    struct record record;
    while (thinner_next(t, &record))
        if (!offset_set_has(removed, record.offset))
            thinner_keep(t);
    if (t->kept_count == 0)
        *verdict = LOG_DROP;
    else if (t->kept_count < header->record_count && (status = thinner_finish(t, 0, out)) == 0)
        *verdict = LOG_REPLACE;
    return status;
}

void thinner_close(struct thinner *t)
{
    bytes_close(&t->uncompressed);
    codec_encoder_destroy(t->encoder);
    *t = (struct thinner){0};
}
