#include "node/frontend/pulsar/format/message.h"
#include "proto/codec.h"
#include "proto/queue/expiry.h"
#include "proto/queue/message.h"
#include "proto/reserved_headers.h"
#include "proto/security/base64.h"
#include <inttypes.h>
#include <lz4.h>
#include <stdio.h>
#define ZLIB_CONST
#include <zlib.h>

enum { OWN_HEADERS_MAX = 9, NUMBER_SIZE = 24 };

#define MALFORMED "the message is malformed, or has too many properties"

const char *pulsar_check_metadata(const Pulsar__Metadata *m)
{
    if (m->n_encryption_keys > 0)
        return "encrypted messages are not supported; encrypt the value in the application";
    if (m->chunk_count > 1)
        return "chunked messages are not supported; send at most the topic's max.message.bytes";
    if (m->has_transaction_low || m->has_transaction_high)
        return "Pulsar's transactions are not supported";
    /* This is how a client asks for no replication. */
    bool is_local = m->n_replicate_to == 1 && strcmp(m->replicate_to[0], "__local__") == 0;
    if (m->replicated_from != NULL || m->has_marker_type || (m->n_replicate_to > 0 && !is_local))
        return "geo-replication is not supported";
    if (m->has_batch_size && (m->batch_size < 1 || m->batch_size > PULSAR_BATCH_MESSAGES_MAX))
        return "a batch must have 1 to 32768 messages";
    if (m->producer_name.len > PULSAR_PRODUCER_NAME_MAX) /* Each record of a batch gets a copy. */
        return "a producer's name has at most 255 bytes";
    if (m->schema_version.len != 0 && m->schema_version.len != PULSAR_VERSION_SIZE)
        return "the message's schema version is not one of this cluster";
    return NULL;
}

bool pulsar_expand(const Pulsar__Metadata *m, const unsigned char *data, size_t size, unsigned char *out)
{
    size_t wanted = m->uncompressed_size;
    if (m->compression == PULSAR__METADATA__COMPRESSION__LZ4)
        return LZ4_decompress_safe((const char *)data, (char *)out, (int)size, (int)wanted) == (int)wanted;
    if (m->compression == PULSAR__METADATA__COMPRESSION__ZLIB) {
        /* Java's client flushes the stream and never ends it. */
        z_stream z = {.next_in = data, .avail_in = (uInt)size, .next_out = out, .avail_out = (uInt)wanted};
        if (inflateInit(&z) != Z_OK)
            return false;
        int rc = inflate(&z, Z_SYNC_FLUSH);
        inflateEnd(&z);
        return (rc == Z_OK || rc == Z_STREAM_END) && z.avail_out == 0 && z.avail_in == 0;
    }
    bool is_zstd = m->compression == PULSAR__METADATA__COMPRESSION__ZSTD;
    struct bytes plain = {0};
    bool is_intact =
        (is_zstd || m->compression == PULSAR__METADATA__COMPRESSION__SNAPPY) &&
        codec_decompress(is_zstd ? BATCH_ZSTD : BATCH_SNAPPY, data, size, wanted, &plain, NULL) == 0 &&
        plain.size == wanted;
    if (is_intact && wanted > 0)
        memcpy(out, plain.data, wanted);
    bytes_close(&plain);
    return is_intact;
}

struct importer {
    struct sequencer *sequencer;
    const Pulsar__Metadata *metadata;
    bool is_compacted;
    char batch[PULSAR_BATCH_HEADER_SIZE]; /* The value of HEADER_BATCH, or empty. */
    struct arena arena;                   /* It is reset for each message. */
    struct bytes value;
    struct record_header *headers;
    struct record record;
    char numbers[OWN_HEADERS_MAX][NUMBER_SIZE];
    unsigned number_count;
};

static void add_header(struct importer *im, const char *name, const void *value, size_t size)
{
    im->headers[im->record.header_count++] = (struct record_header){name, strlen(name), value, size};
}

static void add_number(struct importer *im, const char *name, uint64_t value)
{
    char *end = im->numbers[im->number_count++] + NUMBER_SIZE, *at = end;
    do
        *--at = (char)('0' + value % 10);
    while ((value /= 10) > 0);
    add_header(im, name, at, (size_t)(end - at));
}

/* An empty field has no memory, but is not null. */
static const unsigned char *data_of(ProtobufCBinaryData field)
{
    return field.len > 0 ? field.data : (const unsigned char *)"";
}

static const char *import_keys(struct importer *im, const Pulsar__BatchItem *item)
{
    struct record *r = &im->record;
    if (item->has_key && !item->key_is_null) {
        r->key = data_of(item->key);
        r->key_size = item->key.len;
    }
    if (r->key != NULL && item->key_is_base64) {
        unsigned char *key = arena_alloc(&im->arena, r->key_size + 1);
        ssize_t size = key != NULL ? base64_decode((const char *)r->key, r->key_size, key, r->key_size) : -1;
        if (size < 0)
            return "the message's binary key is not valid base64";
        r->key = key;
        r->key_size = (size_t)size;
        add_header(im, HEADER_PULSAR_BINARY, "", 0);
    }
    if (!item->has_ordering_key)
        return NULL;
    if (im->is_compacted && (r->key == NULL || r->key_size != item->ordering_key.len ||
                             memcmp(r->key, data_of(item->ordering_key), r->key_size) != 0))
        return "in a compacted topic, a message's ordering key must equal its key";
    add_header(im, HEADER_PULSAR_KEY, r->key, r->key_size);
    r->key = data_of(item->ordering_key);
    r->key_size = item->ordering_key.len;
    return NULL;
}

static void import_schema(struct importer *im)
{
    struct record *r = &im->record;
    uint64_t version = load_be64(im->metadata->schema_version.data);
    add_number(im, HEADER_PULSAR_SCHEMA, version);
    if (version >= PULSAR_VERSION_WRAPPED || r->value == NULL)
        return;
    bytes_clear(&im->value);
    bytes_put_u8(&im->value, 0);
    bytes_put_u32(&im->value, (uint32_t)version);
    bytes_append(&im->value, r->value, r->value_size);
    r->value = im->value.data;
    r->value_size = im->value.size;
}

static const char *import_message(struct importer *im, const Pulsar__BatchItem *item,
                                  const unsigned char *payload, size_t size)
{
    const Pulsar__Metadata *m = im->metadata;
    im->headers = arena_alloc(&im->arena, (item->n_properties + OWN_HEADERS_MAX) * sizeof *im->headers);
    if (im->headers == NULL)
        return MALFORMED;
    im->number_count = 0;
    /* Pulsar's compaction deletes a key whose value is empty, and some clients cannot send null. */
    bool is_null = item->value_is_null || (im->is_compacted && size == 0);
    im->record = (struct record){.timestamp_ms = (int64_t)m->publish_time_ms,
                                 .value = is_null ? NULL : payload,
                                 .value_size = is_null ? 0 : size,
                                 .headers = im->headers};
    for (size_t i = 0; i < item->n_properties; i++) {
        const Pulsar__Property *p = item->properties[i];
        const struct record_header h = {(const char *)data_of(p->key), p->key.len, data_of(p->value),
                                        p->value.len};
        bool is_overridden = m->deliver_at_ms > 0 && message_header_has_name(&h, HEADER_DUE);
        if (!is_overridden && !header_is_mapped(&h))
            im->headers[im->record.header_count++] = h;
    }
    const size_t property_count = im->record.header_count;
    const char *fault = import_keys(im, item);
    if (fault != NULL)
        return fault;
    add_header(im, HEADER_PULSAR_PRODUCER, data_of(m->producer_name), m->producer_name.len);
    add_number(im, HEADER_PULSAR_SEQUENCE, item->sequence_id);
    add_number(im, HEADER_CREATED, m->publish_time_ms);
    if (im->batch[0] != '\0')
        add_header(im, HEADER_BATCH, im->batch, strlen(im->batch));
    if (item->event_time_ms != 0)
        add_number(im, HEADER_PULSAR_EVENT_TIME, item->event_time_ms);
    if (m->deliver_at_ms > 0)
        add_number(im, HEADER_DUE, (uint64_t)m->deliver_at_ms);
    if (m->schema_version.len > 0)
        import_schema(im);
    bool is_added = sequencer_add(im->sequencer, &im->record, im->record.header_count - property_count);
    return is_added ? NULL : ""; /* The group has its reason already. */
}

/* Returns NULL if the item is malformed. It is valid until the next call. */
static Pulsar__BatchItem *read_item(struct importer *im, struct reader *payload, int32_t index,
                                    const unsigned char **value)
{
    arena_reset(&im->arena);
    uint32_t size = reader_u32(payload);
    const unsigned char *bytes = reader_bytes(payload, size);
    Pulsar__BatchItem *item = payload->failed || size > MESSAGE_HEADER_BYTES_MAX
                                  ? NULL
                                  : pulsar__batch_item__unpack(arena_allocator(&im->arena), size, bytes);
    if (item == NULL || (*value = reader_bytes(payload, (uint32_t)item->payload_size)) == NULL)
        return NULL;
    if (!item->has_sequence_id)
        item->sequence_id = im->metadata->sequence_id + (uint64_t)index;
    return item;
}

static bool has_own_times(const Pulsar__BatchItem *item)
{
    for (size_t i = 0; i < item->n_properties; i++) {
        const struct record_header h = {.key = (const char *)data_of(item->properties[i]->key),
                                        .key_size = item->properties[i]->key.len};
        if (message_header_has_name(&h, HEADER_DUE) || message_header_has_name(&h, HEADER_TTL) ||
            message_header_has_name(&h, HEADER_EXPIRES))
            return true;
    }
    return false;
}

/* Sets the results of `import`, which each record needs. Returns false if the batch is malformed. */
static bool survey_batch(struct importer *im, struct reader payload, struct pulsar_import *import)
{
    uint64_t previous_key = 0;
    import->entry = (struct pulsar_entry){.is_batch = true};
    for (int32_t i = 0; i < im->metadata->batch_size; i++) {
        const unsigned char *value;
        const Pulsar__BatchItem *item = read_item(im, &payload, i, &value);
        if (item == NULL)
            return false;
        if (item->sequence_id > import->last_id)
            import->last_id = item->sequence_id;
        if (import->entry.end == 0 && i + 1 < im->metadata->batch_size && import->stored_id >= 0 &&
            item->sequence_id <= (uint64_t)import->stored_id) {
            import->skipped++;
            continue;
        }
        ProtobufCBinaryData key = item->has_ordering_key ? item->ordering_key : item->key;
        struct message_facts facts;
        message_facts_of(&(struct record){.key = key.data, .key_size = key.len}, &facts);
        import->entry.has_several_keys |= import->entry.end++ > 0 && facts.key_hash != previous_key;
        import->entry.has_own_times |= has_own_times(item);
        previous_key = facts.key_hash;
    }
    return reader_left(&payload) == 0;
}

static const char *import_batch(struct importer *im, struct reader *payload, struct pulsar_import *import)
{
    const char *fault = survey_batch(im, *payload, import) ? NULL : MALFORMED;
    for (int32_t i = 0; i < im->metadata->batch_size && fault == NULL; i++) {
        const unsigned char *value;
        const Pulsar__BatchItem *item = read_item(im, payload, i, &value);
        if (item == NULL)
            return MALFORMED;
        if ((uint32_t)i < import->skipped)
            continue;
        pulsar_batch_header(import->entry, (uint32_t)i - import->skipped, im->batch);
        fault = import_message(im, item, value, (size_t)item->payload_size);
    }
    return fault;
}

const char *pulsar_import(struct sequencer *s, const Pulsar__Metadata *m, const unsigned char *payload,
                          size_t size, struct pulsar_import *import)
{
    struct importer im = {.sequencer = s, .metadata = m, .is_compacted = import->is_compacted};
    const Pulsar__BatchItem only = {.n_properties = m->n_properties,
                                    .properties = m->properties,
                                    .has_key = m->has_key,
                                    .key = m->key,
                                    .event_time_ms = m->event_time_ms,
                                    .key_is_base64 = m->key_is_base64,
                                    .has_ordering_key = m->has_ordering_key,
                                    .ordering_key = m->ordering_key,
                                    .sequence_id = m->sequence_id,
                                    .value_is_null = m->value_is_null,
                                    .key_is_null = m->key_is_null};
    struct reader reader;
    import->entry = (struct pulsar_entry){.end = 1};
    reader_init(&reader, payload, size);
    arena_init(&im.arena, PULSAR_METADATA_MEMORY_MAX);
    const char *fault =
        m->has_batch_size ? import_batch(&im, &reader, import) : import_message(&im, &only, payload, size);
    arena_close(&im.arena);
    bytes_close(&im.value);
    return fault;
}
