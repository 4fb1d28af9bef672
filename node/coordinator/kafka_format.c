/* Encodes the keys and values of Kafka's group coordinator; see kafka_format.h. */
#include "node/coordinator/kafka_format.h"
#include "node/coordinator/coordinator_internal.h"
#include "node/env/sabotage.h"
#include "proto/kafka/migration.h"
#include <string.h>

enum { KEY_OFFSET = 1, KEY_GROUP = 2, KEY_PLACEHOLDER = 4 };
enum { VALUE_VERSION = 3 }; /* The last version of both values without tagged fields, which monitors lack. */

struct translation {
    const struct kafka_format *format;
    const struct group_state *state;
    struct bytes key;   /* Stays empty if the record has no equivalent. */
    struct bytes value; /* Stays empty for a tombstone. */
    int status;
};

static void put_text(struct bytes *out, const void *text, size_t size)
{
    bytes_put_u16(out, (uint16_t)size);
    if (size > 0)
        bytes_append(out, text, size);
}

static void put_string(struct bytes *out, const char *text)
{
    put_text(out, text, strlen(text));
}

static void put_nullable(struct bytes *out, const char *text)
{
    if (text[0] == '\0')
        bytes_put_u16(out, UINT16_MAX);
    else
        put_string(out, text);
}

static void put_binary(struct bytes *out, ProtobufCBinaryData data)
{
    bytes_put_u32(out, (uint32_t)data.len);
    if (data.len > 0)
        bytes_append(out, data.data, data.len);
}

static void put_key(struct translation *t, uint16_t kind, const char *group)
{
    bytes_put_u16(&t->key, kind);
    put_string(&t->key, group);
}

/* ---- offsets ---- */

/* Returns true if a repeated offset is still the latest. A commit that was in flight when it was repeated
 * precedes it in the log, and the reader must not go back behind that one. */
static bool is_latest(const struct translation *t, const Flotilla__GroupKey *key,
                      const Flotilla__OffsetValue *value)
{
    struct offsets_entry entry;
    return value != NULL &&
           offsets_table_find(t->state->offsets, key->group, key->topic_id.data, key->partition, &entry) &&
           entry.offset == value->offset && entry.commit_time_ms == value->commit_time_ms &&
           !offsets_is_pending(t->format->partition, key->group, key->topic_id.data, key->partition);
}

static void put_offset(struct translation *t, const Flotilla__GroupKey *key,
                       const Flotilla__OffsetValue *value)
{
    const struct groups_options *o = &t->state->service->options;
    const char *topic = o->topic_name(o->data, key->topic_id.data);
    if (topic == NULL && t->format->may_lack_topics)
        t->status = ERR_LEADER_NOT_AVAILABLE;
    if (topic == NULL || (key->partition == 0 && env_sabotaged(o->env, SABOTAGE_OFFSET_RECORD_HIDDEN)))
        return;
    put_key(t, KEY_OFFSET, key->group);
    put_string(&t->key, topic);
    bytes_put_u32(&t->key, key->partition);
    if (value == NULL)
        return;
    bytes_put_u16(&t->value, VALUE_VERSION);
    bytes_put_u64(&t->value, (uint64_t)value->offset);
    bytes_put_u32(&t->value,
                  (uint32_t)(value->leader_epoch != MIGRATION_COMMIT_EPOCH ? value->leader_epoch : -1));
    put_text(&t->value, value->metadata.data, value->metadata.len);
    bytes_put_u64(&t->value, (uint64_t)value->commit_time_ms);
}

static void translate_offset(struct translation *t, const Flotilla__GroupKey *key,
                             const struct record *record)
{
    Flotilla__OffsetValue *value =
        record->value != NULL ? flotilla__offset_value__unpack(NULL, record->value_size, record->value)
                              : NULL;
    if (key->topic_id.len == TOPIC_ID_SIZE && (value != NULL || record->value == NULL) &&
        (key->record == FLOTILLA__GROUP_RECORD__GROUP_RECORD_OFFSET || is_latest(t, key, value)))
        put_offset(t, key, value);
    if (value != NULL)
        flotilla__offset_value__free_unpacked(value, NULL);
}

/* ---- classic groups ---- */

static void put_group(struct translation *t, const char *group, const Flotilla__ClassicValue *value,
                      int64_t time_ms)
{
    struct bytes *out = &t->value;
    put_key(t, KEY_GROUP, group);
    bytes_put_u16(out, VALUE_VERSION);
    put_string(out, value->protocol_type);
    bytes_put_u32(out, (uint32_t)value->generation);
    put_nullable(out, value->protocol);
    put_nullable(out, value->leader);
    bytes_put_u64(out, (uint64_t)(value->empty_since_ms != 0 ? value->empty_since_ms : time_ms));
    bytes_put_u32(out, (uint32_t)value->n_members);
    for (size_t i = 0; i < value->n_members; i++) {
        const Flotilla__ClassicMember *m = value->members[i];
        put_string(out, m->member_id);
        put_nullable(out, m->instance_id);
        put_string(out, m->client_id);
        put_string(out, m->client_host);
        bytes_put_u32(out, m->rebalance_timeout_ms);
        bytes_put_u32(out, m->session_timeout_ms);
        put_binary(out, m->subscription);
        put_binary(out, m->assignment);
    }
}

static void translate_group(struct translation *t, const char *group, const struct record *record)
{
    if (record->value == NULL) {
        put_key(t, KEY_GROUP, group);
        return;
    }
    Flotilla__ClassicValue *value = flotilla__classic_value__unpack(NULL, record->value_size, record->value);
    if (value == NULL)
        return;
    put_group(t, group, value, record->timestamp_ms);
    flotilla__classic_value__free_unpacked(value, NULL);
}

/* ---- batches ---- */

static void translate_known(struct translation *t, const Flotilla__GroupKey *key, const struct record *record)
{
    const Flotilla__ClassicValue *current;
    switch (key->record) {
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_OFFSET:
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_REPEATED_OFFSET:
        translate_offset(t, key, record);
        break;
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_CLASSIC:
        translate_group(t, key->group, record);
        break;
    case FLOTILLA__GROUP_RECORD__GROUP_RECORD_REPEATED_CLASSIC:
        if ((current = classic_table_find(&t->state->classic, key->group)) != NULL)
            put_group(t, key->group, current, record->timestamp_ms);
        break;
    default:
        break;
    }
}

static void translate_record(struct translation *t, const struct record *record,
                             struct batch_builder *builder)
{
    Flotilla__GroupKey *key = flotilla__group_key__unpack(NULL, record->key_size, record->key);
    bytes_clear(&t->key);
    bytes_clear(&t->value);
    if (key != NULL)
        translate_known(t, key, record);
    if (t->key.size == 0)
        put_key(t, KEY_PLACEHOLDER, key != NULL ? key->group : "");
    batch_builder_add(builder, record->timestamp_ms, t->key.data, t->key.size,
                      t->value.size > 0 ? t->value.data : NULL, t->value.size, NULL, 0);
    if (key != NULL)
        flotilla__group_key__free_unpacked(key, NULL);
}

static int finish_batch(struct batch_builder *builder, const struct batch_header *header, struct bytes *out)
{
    const struct batch_options options = {.codec = BATCH_NONE,
                                          .producer_id = header->producer_id,
                                          .producer_epoch = header->producer_epoch,
                                          .base_sequence = header->base_sequence,
                                          .attributes = header->attributes & BATCH_TRANSACTIONAL};
    size_t at = out->size;
    if (builder->count == 0 || builder->count - 1 != header->last_offset_delta)
        return ERR_CORRUPT;
    int status = batch_builder_finish(builder, &options, out);
    if (status == 0)
        batch_stamp(out->data + at, header->base_offset, header->leader_epoch);
    return status;
}

int kafka_format_translate(const struct kafka_format *format, const unsigned char *batch,
                           const struct batch_header *header, struct bytes *out)
{
    struct translation t = {.format = format, .state = partition_state(format->partition)};
    struct batch_builder builder;
    struct batch_reader reader;
    struct record record;
    if (batch_is_marker(header) || header->record_count == 0) {
        bytes_append(out, batch, header->size);
        return 0;
    }
    if (batch_reader_init(&reader, batch, header->size, BATCH_MAX_SIZE) != 0)
        return ERR_CORRUPT;
    batch_builder_init(&builder);
    bytes_init(&t.key);
    bytes_init(&t.value);
    while (t.status == 0 && batch_reader_next(&reader, &record) == 1)
        translate_record(&t, &record, &builder);
    int status = t.status != 0 ? t.status : finish_batch(&builder, header, out);
    bytes_close(&t.key);
    bytes_close(&t.value);
    batch_builder_close(&builder);
    batch_reader_close(&reader);
    return status;
}
