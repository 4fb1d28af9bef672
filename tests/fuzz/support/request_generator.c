/* Generates field values from fuzzer input, and assembles them into native and Kafka requests. */
#include "tests/fuzz/support/request_generator.h"
#include "node/base/assert.h"
#include "proto/batch.h"
#include "proto/kafka/tables.h"
#include "proto/security/scram.h"
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>

#define COUNT(array)   (sizeof(array) / sizeof((array)[0]))
#define PICK(g, array) (array)[reader_u8(&(g)->input) % COUNT(array)]

enum { RESOURCE_TOPIC = 2, RESOURCE_GROUP = 32 };
enum { UNUSUAL_THRESHOLD = 208, RAW_TEXT_MAX = 16, NUMBER_TEXT_SIZE = 24 };
_Static_assert(sizeof(UNRELATED_TOPIC) - 1 > RAW_TEXT_MAX,
               "a generated request could contain this topic name");

/* ---- values ---- */

static void *allocate(struct generator *g, size_t size)
{
    void *memory = arena_alloc(&g->arena, size);
    ASSERT(memory != NULL);
    return memset(memory, 0, size);
}

static bool is_unusual(struct generator *g)
{
    return reader_u8(&g->input) >= UNUSUAL_THRESHOLD;
}

static bool matches(const char *name, const char *pattern)
{
    return fnmatch(pattern, name, FNM_EXTMATCH) == 0;
}

/* Returns a boundary value. The large values all exceed the maximum partition count, because creating
 * thousands of partitions would be slow. */
static int64_t unusual_number(struct generator *g)
{
    static const int64_t numbers[] = {0,
                                      1,
                                      2,
                                      3,
                                      4,
                                      5,
                                      8,
                                      -1,
                                      -2,
                                      -3,
                                      -4,
                                      INT16_MAX,
                                      65536,
                                      INT32_MAX - 1,
                                      INT32_MAX,
                                      INT32_MIN,
                                      UINT32_MAX,
                                      INT64_C(1) << 44,
                                      INT64_MAX - 1,
                                      INT64_MAX,
                                      INT64_MIN};
    return PICK(g, numbers);
}

static int64_t draw_number(struct generator *g, const char *name, int64_t by_default)
{
    uint8_t choice = reader_u8(&g->input);
    if (choice >= UNUSUAL_THRESHOLD)
        return unusual_number(g);
    if (matches(name, "resource_type?(s)")) {
        g->resource_is_group = choice % 4 == 3;
        return g->resource_is_group ? RESOURCE_GROUP : RESOURCE_TOPIC;
    }
    if (matches(name, "share_session_epoch"))
        return g->share_session_epoch;
    if (matches(name, "acknowledge_types"))
        return choice % 5;
    if (matches(name, "@(member_epoch|generation_id*)"))
        return g->member_epoch;
    if (matches(name, "@(*timeout_ms|*max_bytes|credit_bytes)"))
        return 10000;
    if (matches(name, "@(*partitions|replica@(s|tion_factor)|subscription|node_id|min_bytes|acks)"))
        return 1;
    if (matches(name, "@(mechanism|create)"))
        return 1;
    if (matches(name, "@(count|deliveries|max_messages|max_records|prefetch)"))
        return 1;
    if (matches(name, "@(action|kind|mode|outcome)"))
        return reader_u8(&g->input) % 11; /* Each value of the enumerations for queues. */
    if (matches(name, "iterations"))
        return SCRAM_ITERATIONS_MIN;
    if (matches(name, "*_bytes_per_s"))
        return 1000000;
    if (matches(name, "@(resource|*_scope)"))
        return 2; /* A topic, or the quota of a named client. */
    if (matches(name, "@(pattern?(_type)|operation|permission?(_type))"))
        return 3; /* A literal rule that allows reading. */
    return by_default;
}

static int64_t generate_number(struct generator *g, const char *name, int64_t by_default)
{
    int64_t number = draw_number(g, name, by_default);
    return g->choices != NULL ? g->choices->number(g, name, number) : number;
}

static const char *number_text(struct generator *g)
{
    char *text = allocate(g, NUMBER_TEXT_SIZE);
    snprintf(text, NUMBER_TEXT_SIZE, "%" PRId64, unusual_number(g));
    return text;
}

static struct kafka_string unusual_text(struct generator *g)
{
    static const char *const words[] = {NULL,     "",      "other", "1",           "__consumer_offsets",
                                        "..",     "o.*",   "range", "round-robin", "compact",
                                        "delete", "Stable"};
    static const int32_t sizes[] = {200, 249, 250, 255, 256, 4097, INT16_MAX};
    uint8_t kind = reader_u8(&g->input) % 4;
    if (kind < 2)
        return kafka_string_of(PICK(g, words));
    int32_t size = kind == 2 ? PICK(g, sizes) : reader_u8(&g->input) % (RAW_TEXT_MAX + 1);
    char *text = memset(allocate(g, (size_t)size + 1), 'x', (size_t)size);
    for (int32_t i = 0; kind == 3 && i < size; i++)
        text[i] = (char)reader_u8(&g->input);
    return (struct kafka_string){text, size};
}

/* Returns a value for the string field `name` of the message `type`. The string is null or
 * zero-terminated. */
static struct kafka_string draw_text(struct generator *g, const char *type, const char *name,
                                     struct kafka_string by_default)
{
    static const char *const settings[] = {"retention.ms",  "retention.bytes",   "segment.ms",
                                           "segment.bytes", "max.message.bytes", "cleanup.policy"};
    static const char *const group_settings[] = {
        "share.auto.offset.reset",        "share.delivery.count.limit",       "share.heartbeat.interval.ms",
        "share.isolation.level",          "share.partition.max.record.locks", "share.record.lock.duration.ms",
        "share.renew.acknowledge.enable", "share.session.timeout.ms"};
    static const char *const group_values[] = {"earliest",
                                               "1",
                                               "1000",
                                               "2147483647",
                                               "read_committed",
                                               "true",
                                               "by_duration:PT0.5S",
                                               "by_duration:P999999999D"};
    static const char *const queue_settings[] = {
        "max-attempts", "max-length", "rate",  "priorities",       "lease", "ttl", "expires",
        "dedup-window", "paused",     "topic", "dead-letter-queue"};
    static const char *const queue_values[] = {"1", "100ms", "true", FUZZED_TOPIC};
    static const char *const exchange_types[] = {"direct", "fanout", "topic", "headers"};
    if (is_unusual(g))
        return unusual_text(g);
    if (matches(name, "@(reset|configuration_keys)") ||
        (matches(name, "name") && matches(type, "*[Cc]onfig*")))
        return kafka_string_of(g->resource_is_group ? PICK(g, group_settings) : PICK(g, settings));
    if (matches(type, "Setting"))
        return kafka_string_of(matches(name, "name") ? PICK(g, queue_settings) : PICK(g, queue_values));
    if (matches(type, "Exchange") && matches(name, "type"))
        return kafka_string_of(PICK(g, exchange_types));
    if (matches(name, "vhost"))
        return kafka_string_of("/");
    if (matches(name, "@(queue?(s)|target|source|destination|routing_key)"))
        return kafka_string_of(FUZZED_TOPIC);
    if (matches(name, "value"))
        return kafka_string_of(g->resource_is_group ? PICK(g, group_values) : number_text(g));
    if (matches(name, "member_id") && matches(type, "*share*"))
        return kafka_string_of("member"); /* A share consumer chooses its own id. */
    if (matches(name, "member_id"))
        return kafka_string_of(g->member_id);
    if (matches(name, "principal"))
        return kafka_string_of("User:ANONYMOUS");
    if (matches(name, "user"))
        return kafka_string_of("ANONYMOUS");
    if (matches(name, "host"))
        return kafka_string_of("*");
    if (matches(name, "protocol_type"))
        return kafka_string_of("consumer");
    return matches(name, "@(*name?(s)|topic?(s)|group?(s|_id))") ? kafka_string_of(FUZZED_TOPIC) : by_default;
}

static struct kafka_string generate_text(struct generator *g, const char *type, const char *name,
                                         struct kafka_string by_default)
{
    struct kafka_string text = draw_text(g, type, name, by_default);
    return g->choices != NULL ? g->choices->text(g, type, name, text) : text;
}

static struct kafka_bytes generate_bytes(struct generator *g)
{
    struct kafka_string text = {(const char *)g->topic_id, sizeof(g->topic_id)};
    if (g->choices != NULL)
        text = g->choices->text(g, "", "", text);
    else if (is_unusual(g))
        text = unusual_text(g);
    return (struct kafka_bytes){(const unsigned char *)text.data, text.size};
}

/* Returns an array length, or -1 for a null array. */
static int32_t generate_count(struct generator *g, const char *name, bool is_nullable)
{
    static const int32_t counts[] = {1, 1, 1, 1, 0, KAFKA_NULL, 2, 3};
    return g->choices != NULL ? g->choices->count(g, name, is_nullable) : PICK(g, counts);
}

/* Returns true if it has filled an element of an array with a copy of the first. */
static bool repeat_first(const struct generator *g, char *items, size_t index, size_t size)
{
    if (g->choices == NULL || index == 0)
        return false;
    memcpy(items + index * size, items, size);
    return true;
}

struct kafka_bytes generate_batch(struct generator *g)
{
    static const char value[30000];
    if (g->choices != NULL)
        return g->choices->batch(g);
    struct batch_options options = {.codec = BATCH_NONE};
    struct batch_builder builder;
    struct bytes batch;
    /* Producer id 0 makes the batch idempotent, and -1 does not. */
    int64_t by_default = is_unusual(g) ? 0 : -1;
    int64_t timestamp_ms = generate_number(g, "", g->now_ms);
    options.producer_id = generate_number(g, "", by_default);
    options.producer_epoch = (int16_t)generate_number(g, "", by_default);
    options.base_sequence = (int32_t)generate_number(g, "", by_default);
    bytes_init(&batch);
    batch_builder_init(&builder);
    for (unsigned left = 1 + reader_u8(&g->input) % 3u; left > 0; left--)
        batch_builder_add(&builder, timestamp_ms, NULL, 0, value, is_unusual(g) ? sizeof(value) : 10, NULL,
                          0);
    ASSERT(batch_builder_finish(&builder, &options, &batch) == 0);
    struct kafka_bytes copy = {memcpy(allocate(g, batch.size), batch.data, batch.size), (int32_t)batch.size};
    batch_builder_close(&builder);
    bytes_close(&batch);
    return copy;
}

/* ---- the native protocol ---- */

static size_t native_size(ProtobufCType type)
{
    if (type == PROTOBUF_C_TYPE_STRING || type == PROTOBUF_C_TYPE_MESSAGE)
        return sizeof(void *);
    if (type == PROTOBUF_C_TYPE_INT64 || type == PROTOBUF_C_TYPE_SINT64 || type == PROTOBUF_C_TYPE_UINT64)
        return sizeof(int64_t);
    return type == PROTOBUF_C_TYPE_BYTES ? sizeof(ProtobufCBinaryData) : sizeof(int32_t);
}

static void fill_native(struct generator *g, const char *type, const ProtobufCFieldDescriptor *f, void *value)
{
    if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
        *(ProtobufCMessage **)value = generate_native(g, f->descriptor);
    } else if (f->type == PROTOBUF_C_TYPE_STRING) {
        struct kafka_string text = generate_text(g, type, f->name, kafka_string_null());
        *(const char **)value = text.size > 0 ? text.data : "";
    } else if (f->type == PROTOBUF_C_TYPE_BYTES) {
        static const unsigned char key[32];
        struct kafka_bytes bytes = matches(f->name, "salted_password") && !is_unusual(g)
                                       ? (struct kafka_bytes){key, sizeof(key)}
                                       : generate_bytes(g);
        *(ProtobufCBinaryData *)value =
            (ProtobufCBinaryData){bytes.size > 0 ? (size_t)bytes.size : 0, (uint8_t *)(uintptr_t)bytes.data};
    } else if (native_size(f->type) == sizeof(int64_t)) {
        *(int64_t *)value = generate_number(g, f->name, 0);
    } else {
        *(int32_t *)value = (int32_t)generate_number(g, f->name, 0);
    }
}

ProtobufCMessage *generate_native(struct generator *g, const ProtobufCMessageDescriptor *descriptor)
{
    void *message = allocate(g, descriptor->sizeof_message);
    protobuf_c_message_init(descriptor, message);
    for (unsigned i = 0; i < descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &descriptor->fields[i];
        char *values = (char *)message + f->offset;
        size_t count = 1;
        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            int32_t generated = generate_count(g, f->name, false);
            count = generated > 0 ? (size_t)generated : 0;
            values = allocate(g, count * native_size(f->type));
            memcpy((char *)message + f->offset, &values, sizeof(values));
            memcpy((char *)message + f->quantifier_offset, &count, sizeof(count));
        }
        for (size_t k = 0; k < count; k++)
            if (!repeat_first(g, values, k, native_size(f->type)))
                fill_native(g, descriptor->short_name, f, values + k * native_size(f->type));
    }
    return message;
}

/* ---- the Kafka protocol ---- */

static void fill_kafka(struct generator *g, const char *type, const struct kafka_field *f,
                       enum kafka_kind kind, void *value);

static void fill_kafka_array(struct generator *g, const char *type, const struct kafka_field *f, void *value)
{
    size_t size = kafka_element_size(f);
    struct kafka_items array = {.count = generate_count(g, f->name, kafka_field_is_nullable(f, g->version))};
    array.items = allocate(g, array.count > 0 ? (size_t)array.count * size : 0);
    for (int32_t i = 0; i < array.count; i++)
        if (!repeat_first(g, array.items, (size_t)i, size))
            fill_kafka(g, type, f, f->element_kind, (char *)array.items + (size_t)i * size);
    memcpy(value, &array, sizeof(array));
}

/* Generates one field. On entry, `value` holds the field's default. */
static void fill_kafka(struct generator *g, const char *type, const struct kafka_field *f,
                       enum kafka_kind kind, void *value)
{
    switch (kind) {
    case KAFKA_KIND_BOOL:
        *(bool *)value ^= is_unusual(g);
        break;
    case KAFKA_KIND_INT8:
        *(int8_t *)value = (int8_t)generate_number(g, f->name, *(int8_t *)value);
        break;
    case KAFKA_KIND_INT16:
        *(int16_t *)value = (int16_t)generate_number(g, f->name, *(int16_t *)value);
        break;
    case KAFKA_KIND_INT32:
        *(int32_t *)value = (int32_t)generate_number(g, f->name, *(int32_t *)value);
        break;
    case KAFKA_KIND_INT64:
        *(int64_t *)value = generate_number(g, f->name, *(int64_t *)value);
        break;
    case KAFKA_KIND_UUID:
        memcpy(value, g->topic_id, is_unusual(g) ? reader_u8(&g->input) % 2u : sizeof(g->topic_id));
        break;
    case KAFKA_KIND_STRING:
        *(struct kafka_string *)value = generate_text(g, type, f->name, *(struct kafka_string *)value);
        break;
    case KAFKA_KIND_BYTES:
    case KAFKA_KIND_RECORDS:
        *(struct kafka_bytes *)value =
            kind == KAFKA_KIND_BYTES || is_unusual(g) ? generate_bytes(g) : generate_batch(g);
        break;
    case KAFKA_KIND_STRUCT:
        memcpy(value, generate_kafka(g, f->of()), f->of()->size);
        break;
    case KAFKA_KIND_OPTIONAL:
        *(void **)value = is_unusual(g) ? generate_kafka(g, f->of()) : NULL;
        break;
    case KAFKA_KIND_ARRAY:
        fill_kafka_array(g, type, f, value);
        break;
    }
}

void *generate_kafka(struct generator *g, const struct kafka_type *type)
{
    char *message = memcpy(allocate(g, type->size), type->defaults, type->size);
    for (size_t i = 0; i < type->field_count; i++) {
        const struct kafka_field *f = &type->fields[i];
        if (g->choices == NULL || kafka_field_in_version(f, g->version))
            fill_kafka(g, type->name, f, f->kind, message + f->offset);
    }
    return message;
}
