/* Encodes, decodes and validates batch headers and control batches. */
#include "proto/batch.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/record.h"
#include "proto/reserved_headers.h"

enum {
    LENGTH_AT = 8,
    LEADER_EPOCH_AT = 12,
    MAGIC_AT = 16,
    CRC_AT = 17,
    ATTRIBUTES_AT = 21, /* The CRC covers everything from this offset on. */
    LAST_OFFSET_DELTA_AT = 23,
    BASE_TIMESTAMP_AT = 27,
    MAX_TIMESTAMP_AT = 35,
    PRODUCER_ID_AT = 43,
    PRODUCER_EPOCH_AT = 51,
    BASE_SEQUENCE_AT = 53,
    RECORD_COUNT_AT = 57,
    MAGIC = 2,
};

int batch_header_decode(const void *data, size_t available, size_t max_size, struct batch_header *header)
{
    const unsigned char *p = data;

    if (available < BATCH_HEADER_SIZE)
        return ERR_CORRUPT;
    uint32_t length = load_be32(p + LENGTH_AT);
    if (p[MAGIC_AT] != MAGIC || length < BATCH_HEADER_SIZE - BATCH_LENGTH_OFFSET || length > INT32_MAX ||
        length + BATCH_LENGTH_OFFSET > max_size)
        return ERR_CORRUPT;

    header->base_offset = (int64_t)load_be64(p);
    header->size = length + BATCH_LENGTH_OFFSET;
    header->leader_epoch = (int32_t)load_be32(p + LEADER_EPOCH_AT);
    header->magic = MAGIC;
    header->crc = load_be32(p + CRC_AT);
    header->attributes = load_be16(p + ATTRIBUTES_AT);
    header->last_offset_delta = (int32_t)load_be32(p + LAST_OFFSET_DELTA_AT);
    header->base_timestamp_ms = (int64_t)load_be64(p + BASE_TIMESTAMP_AT);
    header->max_timestamp_ms = (int64_t)load_be64(p + MAX_TIMESTAMP_AT);
    header->producer_id = (int64_t)load_be64(p + PRODUCER_ID_AT);
    header->producer_epoch = (int16_t)load_be16(p + PRODUCER_EPOCH_AT);
    header->base_sequence = (int32_t)load_be32(p + BASE_SEQUENCE_AT);
    header->record_count = (int32_t)load_be32(p + RECORD_COUNT_AT);
    if (batch_is_skip(header) &&
        (header->attributes != (BATCH_SKIP | BATCH_SPARSE) || header->record_count != 0 ||
         header->base_timestamp_ms < 1 || header->base_timestamp_ms > INT64_MAX / 4))
        return ERR_CORRUPT;
    return 0;
}

/* Writes all header fields except the CRC, which batch_seal computes. */
static void batch_header_encode(unsigned char *p, const struct batch_header *header)
{
    store_be64(p, (uint64_t)header->base_offset);
    store_be32(p + LENGTH_AT, header->size - BATCH_LENGTH_OFFSET);
    store_be32(p + LEADER_EPOCH_AT, (uint32_t)header->leader_epoch);
    p[MAGIC_AT] = MAGIC;
    store_be16(p + ATTRIBUTES_AT, header->attributes);
    store_be32(p + LAST_OFFSET_DELTA_AT, (uint32_t)header->last_offset_delta);
    store_be64(p + BASE_TIMESTAMP_AT, (uint64_t)header->base_timestamp_ms);
    store_be64(p + MAX_TIMESTAMP_AT, (uint64_t)header->max_timestamp_ms);
    store_be64(p + PRODUCER_ID_AT, (uint64_t)header->producer_id);
    store_be16(p + PRODUCER_EPOCH_AT, (uint16_t)header->producer_epoch);
    store_be32(p + BASE_SEQUENCE_AT, (uint32_t)header->base_sequence);
    store_be32(p + RECORD_COUNT_AT, (uint32_t)header->record_count);
}

static uint32_t batch_crc(const unsigned char *p, size_t size)
{
    return crc32c(0, p + ATTRIBUTES_AT, size - ATTRIBUTES_AT);
}

void batch_seal(void *data, const struct batch_header *header)
{
    unsigned char *p = data;

    batch_header_encode(p, header);
    store_be32(p + CRC_AT, batch_crc(p, header->size));
}

bool batch_crc_ok(const void *data, const struct batch_header *header)
{
    return batch_crc(data, header->size) == header->crc;
}

void batch_stamp(void *data, int64_t base_offset, int32_t leader_epoch)
{
    unsigned char *p = data;

    store_be64(p, (uint64_t)base_offset);
    store_be32(p + LEADER_EPOCH_AT, (uint32_t)leader_epoch);
}

void batch_set_log_append_time(void *data, size_t size, int64_t timestamp_ms)
{
    unsigned char *p = data;

    store_be16(p + ATTRIBUTES_AT, load_be16(p + ATTRIBUTES_AT) | BATCH_LOG_APPEND_TIME);
    store_be64(p + MAX_TIMESTAMP_AT, (uint64_t)timestamp_ms);
    store_be32(p + CRC_AT, batch_crc(p, size));
}

int64_t batch_set_exact_time(void *data, size_t size, int64_t time_us)
{
    unsigned char *attributes = (unsigned char *)data + ATTRIBUTES_AT;
    int64_t time_ms = time_us / 1000, fraction = (time_us % 1000 - 1) / BATCH_FRACTION_US + 1;
    if (fraction * BATCH_FRACTION_US >= 1000) {
        time_ms++;
        fraction = 1;
    }
    store_be16(attributes, (uint16_t)((load_be16(attributes) & ~BATCH_TIME_FRACTION) | fraction << 8));
    batch_set_log_append_time(data, size, time_ms);
    return time_ms;
}

int64_t batch_last_time_us(const struct batch_header *h)
{
    const struct record last = {.timestamp_ms = h->max_timestamp_ms,
                                .extra_us = batch_extra_us(batch_time_fraction(h), h->last_offset_delta)};
    return last.extra_us != 0 ? record_time_us(&last) : -1;
}

int64_t record_time_us(const struct record *record)
{
    const int64_t max_ms = (INT64_MAX / 1000 - UINT32_MAX) / 1000;
    if (record->timestamp_ms < 0)
        return -1;
    return (record->timestamp_ms < max_ms ? record->timestamp_ms : max_ms) * 1000 + record->extra_us;
}

/* ---- validation ---- */

static const char *batch_check_bytes(const void *data, size_t size, struct batch_header *header)
{
    if (size < BATCH_HEADER_SIZE)
        return "shorter than a record batch's header";
    if (((const unsigned char *)data)[MAGIC_AT] != MAGIC)
        return "message format version is not 2";
    if (batch_header_decode(data, size, size, header) != 0)
        return "batch length is out of bounds";
    if (header->size != size)
        return "not exactly one record batch";
    if (!batch_crc_ok(data, header))
        return "CRC-32C mismatch";
    return NULL;
}

static const char *batch_check_header(const struct batch_header *header, bool is_copy)
{
    if (batch_codec_of(header) > BATCH_ZSTD)
        return "unknown compression codec";
    if (!batch_is_served(header) || batch_is_marker(header))
        return "clients may not produce control batches";
    if (is_copy && (header->producer_id != -1 || batch_is_transactional(header)))
        return "a copy must not belong to a producer";
    if (is_copy && (header->attributes & BATCH_SPARSE) != 0 && batch_is_thinned(header) &&
        header->record_count >= 0 && header->last_offset_delta < INT32_MAX)
        return header->record_count > 0 || batch_codec_of(header) == BATCH_NONE ? NULL
                                                                                : "no records to compress";
    if (header->record_count < 1)
        return "no records";
    if (header->last_offset_delta != header->record_count - 1)
        return "record count and last offset delta disagree";
    return NULL;
}

static int validate(const void *data, size_t size, bool is_copy, struct batch_header *header,
                    struct error *error)
{
    int rc = ERR_CORRUPT;
    const char *problem = batch_check_bytes(data, size, header);

    if (problem == NULL) {
        rc = ERR_INVALID_ARGUMENT;
        problem = batch_check_header(header, is_copy);
    }
    if (problem == NULL)
        return 0;
    return error_set(error, rc, "%s", problem);
}

int batch_validate(const void *data, size_t size, struct batch_header *header, struct error *error)
{
    return validate(data, size, false, header, error);
}

int batch_validate_copy(const void *data, size_t size, struct batch_header *header, struct error *error)
{
    return validate(data, size, true, header, error);
}

static bool record_headers_ok(struct record_fields *f, bool *has_restricted)
{
    struct record_header h;

    for (size_t i = 0; i < f->header_count; i++) {
        if (!record_header_read(&f->headers, &h))
            return false;
        if (header_may_be_restricted(&h))
            *has_restricted = true;
    }
    return reader_left(&f->headers) == 0;
}

/* Reads a record whose offset delta must be from `min_delta` to `max_delta`. Returns NULL, or a description
 * of the problem. */
static inline const char *record_check(struct reader *r, int64_t min_delta, int64_t max_delta,
                                       struct record_fields *f, bool *has_restricted)
{
    if (!record_read(r, f))
        return "is missing or malformed";
    if (f->header_count > 0 && !record_headers_ok(f, has_restricted))
        return "has malformed headers";
    return f->offset_delta >= min_delta && f->offset_delta <= max_delta
               ? NULL
               : "has a wrong offset delta: deltas must count up from 0";
}

int batch_visit_records(const struct batch_header *header, const void *records, size_t size,
                        struct record_limits limits, struct record_visitor *visitor,
                        struct batch_timestamps *timestamps, bool *has_restricted, struct error *error)
{
    struct batch_timestamps range = {.min_ms = INT64_MAX, .max_ms = INT64_MIN};
    const int64_t holes = (header->attributes & BATCH_SPARSE) != 0
                              ? (int64_t)header->last_offset_delta + 1 - header->record_count
                              : 0;
    struct record_fields f = {.offset_delta = -1};
    struct reader r;

    reader_init(&r, records, size);
    for (int32_t i = 0; i < header->record_count; i++) {
        const unsigned char *start = r.at;
        const char *problem = record_check(&r, f.offset_delta + 1, i + holes, &f, has_restricted);
        if (problem != NULL)
            return error_set(error, ERR_INVALID_ARGUMENT, "record %d of %d %s", i, header->record_count,
                             problem);
        if (f.header_count > limits.header_count)
            return error_set(error, ERR_TOO_LARGE,
                             "record %d has %zu headers, over the limit of %zu; move them into its value", i,
                             f.header_count, limits.header_count);
        if ((size_t)(r.at - start) > limits.size)
            return error_set(
                error, ERR_TOO_LARGE,
                "record %d has %zu bytes after decompression, over the limit of %zu; raise the topic's "
                "max.message.bytes above its size",
                i, (size_t)(r.at - start), limits.size);
        if (visitor != NULL) {
            /* The copy lets the compiler keep `f` in registers. */
            const struct record_fields visited = {.timestamp_delta = f.timestamp_delta,
                                                  .offset_delta = i,
                                                  .key = f.key,
                                                  .key_size = f.key_size,
                                                  .value = f.value,
                                                  .value_size = f.value_size};
            visitor->visit(visitor, (uint32_t)i, &visited);
        }
        int64_t timestamp_ms = record_create_time(header, &f);
        if (timestamp_ms == BATCH_NO_TIMESTAMP)
            continue;
        range.min_ms = timestamp_ms < range.min_ms ? timestamp_ms : range.min_ms;
        range.max_ms = timestamp_ms > range.max_ms ? timestamp_ms : range.max_ms;
    }
    if (reader_left(&r) != 0)
        return error_set(error, ERR_INVALID_ARGUMENT, "%zu bytes follow the last record", reader_left(&r));
    *timestamps = range;
    return 0;
}

int batch_validate_records(const struct batch_header *header, const void *records, size_t size,
                           struct batch_timestamps *timestamps, struct error *error)
{
    bool has_restricted;
    return batch_visit_records(header, records, size, (struct record_limits){SIZE_MAX, SIZE_MAX}, NULL,
                               timestamps, &has_restricted, error);
}

int32_t batch_find_keyless(const void *records, size_t size)
{
    struct record_fields f;
    struct reader r;

    reader_init(&r, records, size);
    for (int32_t i = 0; reader_left(&r) > 0 && record_read(&r, &f); i++)
        if (f.key == NULL)
            return i;
    return -1;
}

/* ---- batches without records ---- */

static struct batch_header empty_header(int64_t base_offset, int32_t epoch)
{
    return (struct batch_header){.base_offset = base_offset,
                                 .size = BATCH_HEADER_SIZE,
                                 .leader_epoch = epoch,
                                 .base_timestamp_ms = BATCH_NO_TIMESTAMP,
                                 .max_timestamp_ms = BATCH_NO_TIMESTAMP,
                                 .producer_id = -1,
                                 .producer_epoch = -1,
                                 .base_sequence = -1};
}

void batch_empty_encode(unsigned char out[BATCH_HEADER_SIZE], int64_t first, int64_t end, int32_t epoch)
{
    struct batch_header header = empty_header(end - first < INT32_MAX ? first : end - INT32_MAX, epoch);
    header.last_offset_delta = (int32_t)(end - header.base_offset - 1);
    batch_seal(out, &header);
}

void batch_skip_encode(unsigned char out[BATCH_HEADER_SIZE], int64_t first, int64_t end, int32_t epoch)
{
    struct batch_header header = empty_header(first, epoch);
    header.attributes = BATCH_SKIP | BATCH_SPARSE;
    header.base_timestamp_ms = end - first;
    batch_seal(out, &header);
}

/* ---- control batches ---- */

void batch_control_encode(struct bytes *out, const struct batch_control *control)
{
    struct batch_header header = {
        .base_offset = control->next_offset,
        .size = (uint32_t)(BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE + control->payload_size),
        .leader_epoch = (int32_t)control->term,
        .attributes = BATCH_CONTROL,
        .last_offset_delta = -1,
        .base_timestamp_ms = -1,
        .max_timestamp_ms = -1,
        .producer_id = -1,
        .producer_epoch = -1,
        .base_sequence = -1,
    };
    size_t start = out->size;

    bytes_extend(out, BATCH_HEADER_SIZE);
    bytes_put_u16(out, (uint16_t)control->type);
    bytes_put_u16(out, 0);
    bytes_put_u64(out, control->index);
    bytes_put_u64(out, control->term);
    bytes_put_u64(out, (uint64_t)control->next_offset);
    bytes_append(out, control->payload, control->payload_size);
    batch_seal(out->data + start, &header);
}

void batch_command_encode(struct bytes *out, enum batch_control_type type, uint64_t index, uint64_t term,
                          int64_t next_offset, int64_t offset)
{
    unsigned char payload[8];
    store_be64(payload, (uint64_t)offset);
    const struct batch_control control = {.type = type,
                                          .index = index,
                                          .term = term,
                                          .next_offset = next_offset,
                                          .payload = payload,
                                          .payload_size = sizeof payload};
    batch_control_encode(out, &control);
}

void batch_gap_encode(struct bytes *out, const struct batch_gap *gap)
{
    unsigned char payload[16];
    store_be64(payload, gap->end_index);
    store_be64(payload + 8, (uint64_t)gap->end_offset);
    const struct batch_control control = {.type = BATCH_CONTROL_GAP,
                                          .index = gap->index,
                                          .term = gap->term,
                                          .next_offset = gap->offset,
                                          .payload = payload,
                                          .payload_size = sizeof payload};
    batch_control_encode(out, &control);
}

/* Returns false if the payload is not that of a gap. The upper limit keeps later arithmetic from
 * overflowing. */
static bool batch_gap_of(const struct batch_control *control, struct batch_gap *gap)
{
    const int64_t end_max = INT64_C(1) << 62;

    if (control->payload_size < 16)
        return false;
    *gap = (struct batch_gap){.index = control->index,
                              .end_index = load_be64(control->payload),
                              .term = control->term,
                              .offset = control->next_offset,
                              .end_offset = (int64_t)load_be64(control->payload + 8)};
    return gap->index < gap->end_index && gap->end_index <= (uint64_t)end_max && gap->offset >= 0 &&
           gap->offset <= gap->end_offset && gap->end_offset <= end_max;
}

bool batch_gap_decode(const void *data, size_t size, struct batch_gap *gap)
{
    struct batch_control control;

    return size >= BATCH_GAP_SIZE && batch_control_decode(data, size, &control) == 0 &&
           control.type == BATCH_CONTROL_GAP && batch_gap_of(&control, gap);
}

void batch_compact_encode(struct bytes *out, uint64_t index, uint64_t term, int64_t next_offset,
                          const struct batch_compact *compact)
{
    unsigned char payload[32];
    store_be64(payload, (uint64_t)compact->target_offset);
    store_be64(payload + 8, (uint64_t)compact->horizon_offset);
    store_be64(payload + 16, (uint64_t)compact->checkpoint_offset);
    store_be64(payload + 24, (uint64_t)compact->time_ms);
    const struct batch_control control = {.type = BATCH_CONTROL_COMPACT,
                                          .index = index,
                                          .term = term,
                                          .next_offset = next_offset,
                                          .payload = payload,
                                          .payload_size = sizeof payload};
    batch_control_encode(out, &control);
}

static bool batch_compact_decode(struct batch_control *control)
{
    struct batch_compact *c = &control->compact;

    if (control->payload_size != 32)
        return false;
    *c = (struct batch_compact){.target_offset = (int64_t)load_be64(control->payload),
                                .horizon_offset = (int64_t)load_be64(control->payload + 8),
                                .checkpoint_offset = (int64_t)load_be64(control->payload + 16),
                                .time_ms = (int64_t)load_be64(control->payload + 24),
                                .term = control->term};
    return c->horizon_offset >= 0 && c->horizon_offset <= c->target_offset && c->checkpoint_offset >= 0 &&
           c->checkpoint_offset <= c->target_offset && c->target_offset <= control->next_offset;
}

static bool batch_control_header_ok(const struct batch_header *h)
{
    return batch_is_control(h) && batch_codec_of(h) == BATCH_NONE && h->last_offset_delta == -1 &&
           h->record_count == 0 && h->size >= BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE;
}

static bool batch_control_payload_ok(struct batch_control *control, const void *batch,
                                     const struct batch_header *header)
{
    switch (control->type) {
    case BATCH_CONTROL_BARRIER:
    case BATCH_CONTROL_CHANGE:
    case BATCH_CONTROL_STATE:
        return true;
    case BATCH_CONTROL_GAP:
        return batch_gap_of(control, &(struct batch_gap){0});
    case BATCH_CONTROL_COMPACT:
        return batch_compact_decode(control);
    case BATCH_CONTROL_START:
    case BATCH_CONTROL_EXPIRE_PRODUCERS:
    case BATCH_CONTROL_RECLAIM:
    case BATCH_CONTROL_EVICT:
        if (control->payload_size != sizeof control->offset)
            return false;
        control->offset = (int64_t)load_be64(control->payload);
        return control->offset >= 0 && control->offset <= control->next_offset;
    }
    /* Only the checksum distinguishes a command of a later version from a corrupt type, and a scan of a
     * segment's headers has not verified it. */
    return control->type != 0 && batch_crc_ok(batch, header);
}

int batch_control_decode(const void *data, size_t size, struct batch_control *control)
{
    struct batch_header header;
    struct reader r;

    if (batch_header_decode(data, size, size, &header) != 0 || header.size != size ||
        !batch_control_header_ok(&header))
        return ERR_CORRUPT;

    reader_init(&r, data, size);
    reader_bytes(&r, BATCH_HEADER_SIZE);
    uint16_t type = reader_u16(&r);
    uint16_t zero = reader_u16(&r);
    control->type = (enum batch_control_type)type;
    control->index = reader_u64(&r);
    control->term = reader_u64(&r);
    control->next_offset = (int64_t)reader_u64(&r);
    control->payload_size = reader_left(&r);
    control->payload = reader_bytes(&r, control->payload_size);

    /* The header's offset and epoch are not covered by the CRC; their copies in the body are. */
    bool ok = zero == 0 && header.base_offset == control->next_offset &&
              header.leader_epoch == (int32_t)control->term &&
              batch_control_payload_ok(control, data, &header);
    return ok ? 0 : ERR_CORRUPT;
}
