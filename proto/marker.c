/* Encodes and decodes transaction markers (see marker.h). */
#include "proto/marker.h"
#include "proto/error.h"

#define HEADER_NAME "flotilla"

enum { KEY_SIZE = 4, VALUE_SIZE = 6, HEADER_VALUE_SIZE = 16, HEADER_NAME_SIZE = sizeof HEADER_NAME - 1 };

void marker_encode(struct bytes *out, const struct marker *marker)
{
    struct bytes fields;
    bytes_init(&fields);
    bytes_put_u16(&fields, 0);
    bytes_put_u16(&fields, marker->commits);
    bytes_put_u16(&fields, 0);
    bytes_put_u32(&fields, (uint32_t)marker->coordinator_epoch);
    bytes_put_u64(&fields, (uint64_t)marker->first_offset);
    bytes_put_u64(&fields, (uint64_t)marker->decision);

    const struct record_header header = {HEADER_NAME, HEADER_NAME_SIZE, fields.data + KEY_SIZE + VALUE_SIZE,
                                         HEADER_VALUE_SIZE};
    const struct batch_options options = {.producer_id = marker->producer_id,
                                          .producer_epoch = marker->producer_epoch,
                                          .base_sequence = -1,
                                          .attributes = BATCH_TRANSACTIONAL | BATCH_CONTROL};
    struct batch_builder builder;
    batch_builder_init(&builder);
    batch_builder_add(&builder, marker->timestamp_ms, fields.data, KEY_SIZE, fields.data + KEY_SIZE,
                      VALUE_SIZE, &header, 1);
    (void)batch_builder_finish(&builder, &options, out); /* Only a large or compressed batch can fail. */
    batch_builder_close(&builder);
    bytes_close(&fields);
}

static bool decode_record(const struct record *record, struct marker *marker)
{
    if (record->key_size != KEY_SIZE || record->value_size != VALUE_SIZE || record->header_count != 1 ||
        record->headers[0].value_size != HEADER_VALUE_SIZE)
        return false;
    struct reader r;
    reader_init(&r, record->key, KEY_SIZE);
    uint32_t version_and_type = reader_u32(&r);
    marker->commits = version_and_type == 1;
    reader_init(&r, record->value, VALUE_SIZE);
    uint16_t value_version = reader_u16(&r);
    marker->coordinator_epoch = (int32_t)reader_u32(&r);
    reader_init(&r, record->headers[0].value, HEADER_VALUE_SIZE);
    marker->first_offset = (int64_t)reader_u64(&r);
    marker->decision = (int64_t)reader_u64(&r);
    marker->timestamp_ms = record->timestamp_ms;
    return version_and_type <= 1 && value_version == 0 && marker->first_offset >= -1 &&
           marker->decision >= -1;
}

int marker_decode(const void *data, size_t size, struct marker *marker)
{
    struct batch_reader reader;
    struct record record;
    if (batch_reader_init(&reader, data, size, 0) != 0)
        return ERR_CORRUPT;
    const struct batch_header *h = &reader.header;
    marker->producer_id = h->producer_id;
    marker->producer_epoch = h->producer_epoch;
    bool is_valid = batch_is_marker(h) && h->record_count == 1 && h->last_offset_delta == 0 &&
                    h->producer_id >= 0 && h->producer_epoch >= 0 &&
                    batch_reader_next(&reader, &record) == 1 && decode_record(&record, marker);
    batch_reader_close(&reader);
    return is_valid ? 0 : ERR_CORRUPT;
}
