#include "tests/fuzz/invent.h"
#include "node/base/assert.h"
#include "proto/batch.h"
#include "proto/kafka/tables.h"
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>

#define COUNT(array)   (sizeof(array) / sizeof((array)[0]))
#define PICK(v, array) (array)[reader_u8(&(v)->input) % COUNT(array)]

enum { ODD_FROM = 208, RAW_TEXT_MAX = 16, NUMBER_TEXT_SIZE = 24 };
_Static_assert(sizeof(INVENT_BYSTANDER) - 1 > RAW_TEXT_MAX, "a request could name it");

/* ---- values ---- */

static void *allocate(struct inventor *v, size_t size)
{
    void *memory = arena_alloc(&v->arena, size);
    ASSERT(memory != NULL);
    return memset(memory, 0, size);
}

static bool is_odd(struct inventor *v)
{
    return reader_u8(&v->input) >= ODD_FROM;
}

static bool matches(const char *name, const char *pattern)
{
    return fnmatch(pattern, name, FNM_EXTMATCH) == 0;
}

/* None that makes thousands of partitions. */
static int64_t odd_number(struct inventor *v)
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
    return PICK(v, numbers);
}

static int64_t invent_number(struct inventor *v, const char *name, int64_t by_default)
{
    if (is_odd(v))
        return odd_number(v);
    if (matches(name, "@(member_epoch|generation_id*)"))
        return v->member_epoch;
    if (matches(name, "@(*timeout_ms|*max_bytes|credit_bytes)"))
        return 10000;
    if (matches(name, "@(*partitions|replica@(s|tion_factor)|subscription|node_id|min_bytes|acks)"))
        return 1;
    return matches(name, "resource_type") ? 2 /* a topic */ : by_default;
}

static const char *number_text(struct inventor *v)
{
    char *text = allocate(v, NUMBER_TEXT_SIZE);
    snprintf(text, NUMBER_TEXT_SIZE, "%" PRId64, odd_number(v));
    return text;
}

static struct kafka_string odd_text(struct inventor *v)
{
    static const char *const words[] = {NULL,     "",      "other", "1",           "__consumer_offsets",
                                        "..",     "o.*",   "range", "round-robin", "compact",
                                        "delete", "Stable"};
    static const int32_t sizes[] = {200, 249, 250, 255, 256, 4097, INT16_MAX};
    uint8_t kind = reader_u8(&v->input) % 4;
    if (kind < 2)
        return kafka_string_of(PICK(v, words));
    int32_t size = kind == 2 ? PICK(v, sizes) : reader_u8(&v->input) % (RAW_TEXT_MAX + 1);
    char *text = memset(allocate(v, (size_t)size + 1), 'x', (size_t)size);
    for (int32_t i = 0; kind == 3 && i < size; i++)
        text[i] = (char)reader_u8(&v->input);
    return (struct kafka_string){text, size};
}

/* Of a field in a struct of that `type`. Null, or with a zero behind it. */
static struct kafka_string invent_text(struct inventor *v, const char *type, const char *name,
                                       struct kafka_string by_default)
{
    static const char *const settings[] = {"retention.ms",  "retention.bytes",   "segment.ms",
                                           "segment.bytes", "max.message.bytes", "cleanup.policy"};
    if (is_odd(v))
        return odd_text(v);
    if (matches(name, "@(reset|configuration_keys)") ||
        (matches(name, "name") && matches(type, "*[Cc]onfig*")))
        return kafka_string_of(PICK(v, settings));
    if (matches(name, "value"))
        return kafka_string_of(number_text(v));
    if (matches(name, "member_id"))
        return kafka_string_of(v->member_id);
    if (matches(name, "protocol_type"))
        return kafka_string_of("consumer");
    return matches(name, "@(*name?(s)|topic?(s)|group?(s|_id))") ? kafka_string_of(INVENT_TOPIC) : by_default;
}

static struct kafka_bytes invent_bytes(struct inventor *v)
{
    if (!is_odd(v))
        return (struct kafka_bytes){v->topic_id, sizeof(v->topic_id)};
    struct kafka_string text = odd_text(v);
    return (struct kafka_bytes){(const unsigned char *)text.data, text.size};
}

/* -1: null. */
static int32_t invent_count(struct inventor *v)
{
    static const int32_t counts[] = {1, 1, 1, 1, 0, KAFKA_NULL, 2, 3};
    return PICK(v, counts);
}

struct kafka_bytes invent_batch(struct inventor *v)
{
    static const char value[30000];
    struct batch_options options = {.codec = BATCH_NONE};
    struct batch_builder builder;
    struct bytes batch;
    int64_t by_default = is_odd(v) ? 0 : -1; /* idempotent, or not */
    int64_t timestamp_ms = invent_number(v, "", v->now_ms);
    options.producer_id = invent_number(v, "", by_default);
    options.producer_epoch = (int16_t)invent_number(v, "", by_default);
    options.base_sequence = (int32_t)invent_number(v, "", by_default);
    bytes_init(&batch);
    batch_builder_init(&builder);
    for (unsigned left = 1 + reader_u8(&v->input) % 3u; left > 0; left--)
        batch_builder_add(&builder, timestamp_ms, NULL, 0, value, is_odd(v) ? sizeof(value) : 10, NULL, 0);
    ASSERT(batch_builder_finish(&builder, &options, &batch) == 0);
    struct kafka_bytes copy = {memcpy(allocate(v, batch.size), batch.data, batch.size), (int32_t)batch.size};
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

static void fill_native(struct inventor *v, const char *type, const ProtobufCFieldDescriptor *f, void *value)
{
    if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
        *(ProtobufCMessage **)value = invent_native(v, f->descriptor);
    } else if (f->type == PROTOBUF_C_TYPE_STRING) {
        struct kafka_string text = invent_text(v, type, f->name, kafka_string_null());
        *(const char **)value = text.size > 0 ? text.data : "";
    } else if (f->type == PROTOBUF_C_TYPE_BYTES) {
        struct kafka_bytes bytes = invent_bytes(v);
        *(ProtobufCBinaryData *)value =
            (ProtobufCBinaryData){bytes.size > 0 ? (size_t)bytes.size : 0, (uint8_t *)(uintptr_t)bytes.data};
    } else if (native_size(f->type) == sizeof(int64_t)) {
        *(int64_t *)value = invent_number(v, f->name, 0);
    } else {
        *(int32_t *)value = (int32_t)invent_number(v, f->name, 0);
    }
}

ProtobufCMessage *invent_native(struct inventor *v, const ProtobufCMessageDescriptor *descriptor)
{
    void *message = allocate(v, descriptor->sizeof_message);
    protobuf_c_message_init(descriptor, message);
    for (unsigned i = 0; i < descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &descriptor->fields[i];
        char *values = (char *)message + f->offset;
        size_t count = 1;
        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            int32_t invented = invent_count(v);
            count = invented > 0 ? (size_t)invented : 0;
            values = allocate(v, count * native_size(f->type));
            memcpy((char *)message + f->offset, &values, sizeof(values));
            memcpy((char *)message + f->quantifier_offset, &count, sizeof(count));
        }
        for (size_t k = 0; k < count; k++)
            fill_native(v, descriptor->short_name, f, values + k * native_size(f->type));
    }
    return message;
}

/* ---- Kafka's ---- */

static void fill_kafka(struct inventor *v, const char *type, const struct kafka_field *f,
                       enum kafka_kind kind, void *value);

static void fill_kafka_array(struct inventor *v, const char *type, const struct kafka_field *f, void *value)
{
    size_t size = kafka_element_size(f);
    struct kafka_items array = {.count = invent_count(v)};
    array.items = allocate(v, array.count > 0 ? (size_t)array.count * size : 0);
    for (int32_t i = 0; i < array.count; i++)
        fill_kafka(v, type, f, f->element_kind, (char *)array.items + (size_t)i * size);
    memcpy(value, &array, sizeof(array));
}

/* `value` holds its default. */
static void fill_kafka(struct inventor *v, const char *type, const struct kafka_field *f,
                       enum kafka_kind kind, void *value)
{
    switch (kind) {
    case KAFKA_KIND_BOOL:
        *(bool *)value ^= is_odd(v);
        break;
    case KAFKA_KIND_INT8:
        *(int8_t *)value = (int8_t)invent_number(v, f->name, *(int8_t *)value);
        break;
    case KAFKA_KIND_INT16:
        *(int16_t *)value = (int16_t)invent_number(v, f->name, *(int16_t *)value);
        break;
    case KAFKA_KIND_INT32:
        *(int32_t *)value = (int32_t)invent_number(v, f->name, *(int32_t *)value);
        break;
    case KAFKA_KIND_INT64:
        *(int64_t *)value = invent_number(v, f->name, *(int64_t *)value);
        break;
    case KAFKA_KIND_UUID:
        memcpy(value, v->topic_id, is_odd(v) ? reader_u8(&v->input) % 2u : sizeof(v->topic_id));
        break;
    case KAFKA_KIND_STRING:
        *(struct kafka_string *)value = invent_text(v, type, f->name, *(struct kafka_string *)value);
        break;
    case KAFKA_KIND_BYTES:
    case KAFKA_KIND_RECORDS:
        *(struct kafka_bytes *)value =
            kind == KAFKA_KIND_BYTES || is_odd(v) ? invent_bytes(v) : invent_batch(v);
        break;
    case KAFKA_KIND_STRUCT:
        memcpy(value, invent_kafka(v, f->of()), f->of()->size);
        break;
    case KAFKA_KIND_OPTIONAL:
        *(void **)value = is_odd(v) ? invent_kafka(v, f->of()) : NULL;
        break;
    case KAFKA_KIND_ARRAY:
        fill_kafka_array(v, type, f, value);
        break;
    }
}

void *invent_kafka(struct inventor *v, const struct kafka_type *type)
{
    char *message = memcpy(allocate(v, type->size), type->defaults, type->size);
    for (size_t i = 0; i < type->field_count; i++) {
        const struct kafka_field *f = &type->fields[i];
        fill_kafka(v, type->name, f, f->kind, message + f->offset);
    }
    return message;
}
