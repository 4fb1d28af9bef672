/* Converts any record to a Pulsar message (docs/reference/messages.md). */
#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "node/frontend/pulsar/format/message.h"
#include "node/service/timestamps.h"
#include "proto/queue/message.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include <stdio.h>
#include <stdlib.h>

static ProtobufCBinaryData field_of(const void *data, size_t size)
{
    return (ProtobufCBinaryData){size, (uint8_t *)(uintptr_t)(size > 0 ? data : "")};
}

static bool is_text(const void *data, size_t size)
{
    return size == 0 || utf8_span(data, size) == size;
}

static int64_t number_or(const struct record *record, const char *name, int64_t fallback)
{
    int64_t value;
    return message_header_number(message_header(record, name), &value) ? value : fallback;
}

/* Returns the memory of an encoded key, or NULL. */
static char *export_keys(const struct record *record, Pulsar__Metadata *m)
{
    const struct record_header *own = message_header(record, HEADER_PULSAR_KEY);
    const unsigned char *key = own != NULL ? own->value : record->key;
    size_t size = own != NULL ? own->value_size : record->key_size;
    m->has_ordering_key = own != NULL && record->key != NULL;
    m->ordering_key = field_of(record->key, record->key_size);
    m->has_key = key != NULL;
    m->key = field_of(key, size);
    if (key == NULL || (is_text(key, size) && message_header(record, HEADER_PULSAR_BINARY) == NULL))
        return NULL;
    char *text = memory_alloc(BASE64_TEXT_SIZE(size));
    base64_encode(key, size, text);
    m->key = field_of(text, BASE64_TEXT_SIZE(size) - 1);
    m->has_key_is_base64 = m->key_is_base64 = true;
    return text;
}

static void add_property(Pulsar__Metadata *m, Pulsar__Property *properties, const struct record_header *h)
{
    Pulsar__Property *p = &properties[m->n_properties];
    pulsar__property__init(p);
    p->key = field_of(h->key, h->key_size);
    p->value = field_of(h->value, h->value_size);
    m->properties[m->n_properties++] = p;
}

/* Allocates m->properties, together with its items. */
static void export_properties(const struct record *record, Pulsar__Metadata *m, char count[24])
{
    size_t capacity = record->header_count + 1, omitted = 0;
    m->properties = memory_alloc(capacity * (sizeof(Pulsar__Property *) + sizeof(Pulsar__Property)));
    Pulsar__Property *properties = (Pulsar__Property *)(m->properties + capacity);
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (message_header_is_reserved(h))
            continue;
        /* Pulsar delivers any bytes. A sender that forges the name could also send them as a producer. */
        if (m->producer_name.len > 0 || (is_text(h->key, h->key_size) && is_text(h->value, h->value_size)))
            add_property(m, properties, h);
        else
            omitted++;
    }
    if (omitted > 0)
        add_property(m, properties,
                     &(struct record_header){HEADER_OMITTED, strlen(HEADER_OMITTED), (unsigned char *)count,
                                             (size_t)snprintf(count, 24, "%zu", omitted)});
}

static void append_item(struct bytes *batch, const Pulsar__BatchItem *item)
{
    size_t size = pulsar__batch_item__get_packed_size(item);
    unsigned char *out = bytes_extend(batch, 4 + size);
    store_be32(out, (uint32_t)size);
    pulsar__batch_item__pack(item, out + 4);
}

struct exported {
    Pulsar__Metadata metadata; /* The caller frees its `properties`, and `key`. */
    const unsigned char *payload;
    unsigned char version[PULSAR_VERSION_SIZE];
    char omitted[24], *key;
};

static void export_record(const struct pulsar_connection *c, const struct pulsar_topic *topic,
                          const struct record *record, struct exported *e)
{
    Pulsar__Metadata m = PULSAR__METADATA__INIT;
    const struct record_header *producer = message_header(record, HEADER_PULSAR_PRODUCER);
    bool has_name = producer != NULL && is_text(producer->value, producer->value_size);
    m.producer_name = has_name ? field_of(producer->value, producer->value_size) : field_of("", 0);
    m.sequence_id = (uint64_t)number_or(record, HEADER_PULSAR_SEQUENCE, record->offset);
    m.publish_time_ms = record->timestamp_ms > 0 ? (uint64_t)record->timestamp_ms : 0; /* Seeks go by it. */
    m.event_time_ms = (uint64_t)number_or(record, HEADER_PULSAR_EVENT_TIME, 0);
    m.has_event_time_ms = m.event_time_ms != 0;
    m.deliver_at_ms = service_due_timestamp(c->base.server->service, record);
    m.has_deliver_at_ms = m.deliver_at_ms != 0;
    m.has_value_is_null = m.value_is_null = record->value == NULL;

    int64_t version = number_or(record, HEADER_PULSAR_SCHEMA, -1);
    size_t prefix = 0;
    if (record->value_size >= PULSAR_AVRO_PREFIX_SIZE && record->value[0] == 0 &&
        (version >= 0 ? version < PULSAR_VERSION_WRAPPED : topic->reads_avro && producer == NULL)) {
        version = load_be32(record->value + 1);
        prefix = PULSAR_AVRO_PREFIX_SIZE;
    }
    store_be64(e->version, (uint64_t)version);
    m.has_schema_version = version >= 0;
    m.schema_version = field_of(e->version, sizeof e->version);
    m.has_uncompressed_size = true;
    m.uncompressed_size = (uint32_t)(record->value_size - prefix);

    e->key = export_keys(record, &m);
    export_properties(record, &m, e->omitted);
    e->payload = prefix > 0 ? record->value + prefix : record->value;
    e->metadata = m;
}

static void free_exported(struct exported *e)
{
    free(e->metadata.properties);
    free(e->key);
}

/* Moves the message's own fields out of its metadata, which leaves those of the batch. */
static void append_message(struct bytes *items, struct exported *e)
{
    Pulsar__Metadata *m = &e->metadata;
    Pulsar__BatchItem item = PULSAR__BATCH_ITEM__INIT;
    item.payload_size = (int32_t)m->uncompressed_size;
    item.properties = m->properties;
    item.n_properties = m->n_properties;
    m->n_properties = 0;
#define MOVE(field) item.has_##field = m->has_##field, item.field = m->field, m->has_##field = false
    MOVE(key), MOVE(key_is_base64), MOVE(ordering_key), MOVE(event_time_ms), MOVE(value_is_null);
#undef MOVE
    item.has_sequence_id = true;
    item.sequence_id = m->sequence_id;
    append_item(items, &item);
    if (m->uncompressed_size > 0)
        bytes_append(items, e->payload, m->uncompressed_size);
}

/* `head` is the first record, exported. */
static bool send_batch(struct pulsar_connection *c, const struct pulsar_topic *topic,
                       Pulsar__Delivery delivery, struct pulsar_entry entry,
                       const struct record *const *records, size_t count, struct exported *head)
{
    /* The size of the item's metadata, and its field `payload_size` with the value 0. */
    static const unsigned char empty_item[] = {0, 0, 0, 2, 3 << 3, 0};
    uint64_t present[PULSAR_BATCH_MESSAGES_MAX / 64];
    size_t size = (size_t)(entry.end - entry.first), words = count > 0 ? (size + 63) / 64 : 1;
    struct bytes items = {0};
    memset(present, 0, words * sizeof *present);
    for (size_t index = 0, next = 0; index < size; index++) {
        if (next == count || records[next]->offset != entry.first + (int64_t)index) {
            bytes_append(&items, empty_item, sizeof empty_item);
            continue;
        }
        present[index / 64] |= UINT64_C(1) << index % 64;
        if (next == 0) {
            append_message(&items, head);
        } else {
            struct exported e;
            export_record(c, topic, records[next], &e);
            append_message(&items, &e);
            free_exported(&e);
        }
        next++;
    }
    head->metadata.has_batch_size = true;
    head->metadata.batch_size = (int32_t)size;
    head->metadata.uncompressed_size = (uint32_t)items.size;
    delivery.n_ack_set = count < size ? words : 0;
    delivery.ack_set = (int64_t *)present;
    bool fits = pulsar_send_payload(c, PULSAR__COMMAND__TYPE__DELIVERY, &delivery, &head->metadata,
                                    items.data, items.size);
    bytes_close(&items);
    return fits;
}

bool pulsar_send_entry(struct pulsar_connection *c, const struct pulsar_topic *topic,
                       Pulsar__Delivery delivery, struct pulsar_entry entry,
                       const struct record *const *records, size_t count)
{
    struct exported head;
    export_record(c, topic, count > 0 ? records[0] : &(struct record){.value = (const unsigned char *)""},
                  &head);
    bool fits = entry.is_batch
                    ? send_batch(c, topic, delivery, entry, records, count, &head)
                    : pulsar_send_payload(c, PULSAR__COMMAND__TYPE__DELIVERY, &delivery, &head.metadata,
                                          head.payload, head.metadata.uncompressed_size);
    c->frontend->counters[PULSAR_DELIVERIES] += fits ? count : 0;
    free_exported(&head);
    return fits;
}
