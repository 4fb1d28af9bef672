/* Sets message fields by name, using the field tables of protobuf-c and of the Kafka codec. */
#include "tests/unit/support/message_text.h"
#include "proto/kafka/tables.h"
#include "proto/schema/client.pb-c.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

const struct text_variable *text_variable_find(const struct text_variable *variables, const char *name)
{
    while (variables->name != NULL && strcmp(variables->name, name) != 0)
        variables++;
    if (variables->name == NULL)
        fail_msg("unknown variable %s", name);
    return variables;
}

/* Splits the next item off `*text`. Returns its path, or NULL at the end. */
static char *next_item(char **text, const struct text_variable *variables, struct text_variable *value)
{
    char *item = strsep(text, " ");
    if (item == NULL || item[0] == '\0')
        return NULL;
    char *path = strsep(&item, "=");
    assert_non_null(item);
    *value = item[0] == '$' ? *text_variable_find(variables, item)
                            : (struct text_variable){"", item, strlen(item)};
    return path;
}

static void store_number(void *member, size_t size, const struct text_variable *value)
{
    int64_t number = strtoll(value->data, NULL, 10);
    if (size == sizeof(int8_t))
        *(int8_t *)member = (int8_t)number;
    else if (size == sizeof(int16_t))
        *(int16_t *)member = (int16_t)number;
    else if (size == sizeof(int32_t))
        *(int32_t *)member = (int32_t)number;
    else
        *(int64_t *)member = number;
}

static void *allocate(struct arena *arena, size_t size)
{
    void *memory = arena_alloc(arena, size);
    assert_non_null(memory);
    return memset(memory, 0, size);
}

/* ---- native ---- */

static ProtobufCMessage *create_message(struct arena *arena, const ProtobufCMessageDescriptor *descriptor)
{
    ProtobufCMessage *message = allocate(arena, descriptor->sizeof_message);
    protobuf_c_message_init(descriptor, message);
    return message;
}

static void set_native(struct arena *arena, ProtobufCMessage *message, char *path,
                       const struct text_variable *value)
{
    const char *name = strsep(&path, ".");
    const ProtobufCFieldDescriptor *f =
        protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name);
    if (f == NULL)
        fail_msg("%s has no field %s", message->descriptor->name, name);
    void *member = (char *)message + f->offset;
    if (f->label == PROTOBUF_C_LABEL_REPEATED) {
        if (*(void **)member == NULL)
            *(void **)member = allocate(arena, sizeof(ProtobufCBinaryData)); /* The largest element. */
        *(size_t *)(void *)((char *)message + f->quantifier_offset) = 1;
        member = *(void **)member;
    }
    switch (f->type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        if (*(ProtobufCMessage **)member == NULL)
            *(ProtobufCMessage **)member = create_message(arena, f->descriptor);
        set_native(arena, *(ProtobufCMessage **)member, path, value);
        break;
    case PROTOBUF_C_TYPE_STRING:
        *(const char **)member = value->data;
        break;
    case PROTOBUF_C_TYPE_BYTES:
        *(ProtobufCBinaryData *)member =
            (ProtobufCBinaryData){value->size, (uint8_t *)(uintptr_t)value->data};
        break;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_UINT64:
        store_number(member, sizeof(int64_t), value);
        break;
    default:
        store_number(member, sizeof(int32_t), value);
    }
}

ProtobufCMessage *native_message_from_text(struct arena *arena, const ProtobufCMessageDescriptor *descriptor,
                                           const char *text, const struct text_variable *variables)
{
    ProtobufCMessage *message = create_message(arena, descriptor);
    struct text_variable value;
    char *rest = arena_strndup(arena, text, strlen(text));
    for (char *path; (path = next_item(&rest, variables, &value)) != NULL;)
        set_native(arena, message, path, &value);
    return message;
}

ProtobufCMessage *call_from_text(struct arena *arena, const char *text, const struct text_variable *variables)
{
    Flotilla__CallRequest *m = (void *)create_message(arena, &flotilla__call_request__descriptor);
    struct bytes json = {0};
    m->operation = arena_strndup(arena, text, strcspn(text, " "));
    for (const char *at = text + strlen(m->operation); *at != '\0'; at++) {
        size_t size = *at == '$' ? strspn(at + 1, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") : 0;
        const struct text_variable *v =
            size > 0 ? text_variable_find(variables, arena_strndup(arena, at, size + 1)) : NULL;
        if (v != NULL)
            bytes_append(&json, v->data, v->size);
        else
            bytes_append(&json, *at == '\'' ? "\"" : at, 1);
        at += size;
    }
    m->arguments = arena_strndup(arena, (const char *)json.data, json.size);
    bytes_close(&json);
    return &m->base;
}

/* ---- Kafka ---- */

static void *create_struct(struct arena *arena, const struct kafka_type *type)
{
    return memcpy(allocate(arena, type->size), type->defaults, type->size);
}

static void store_kafka_value(void *member, enum kafka_kind kind, const struct text_variable *value)
{
    static const size_t sizes[] = {[KAFKA_KIND_BOOL] = 1,
                                   [KAFKA_KIND_INT8] = 1,
                                   [KAFKA_KIND_INT16] = 2,
                                   [KAFKA_KIND_INT32] = 4,
                                   [KAFKA_KIND_INT64] = 8};
    if (kind <= KAFKA_KIND_INT64)
        store_number(member, sizes[kind], value);
    else if (kind == KAFKA_KIND_UUID)
        memcpy(member, value->data, sizeof(struct kafka_uuid));
    else if (kind == KAFKA_KIND_STRING && strcmp(value->data, "null") == 0)
        *(struct kafka_string *)member = kafka_string_null();
    else if (kind == KAFKA_KIND_STRING)
        *(struct kafka_string *)member = (struct kafka_string){value->data, (int32_t)value->size};
    else
        *(struct kafka_bytes *)member = (struct kafka_bytes){value->data, (int32_t)value->size};
}

static void set_kafka(struct arena *arena, const struct kafka_type *type, void *message, int16_t version,
                      char *path, const struct text_variable *value)
{
    const char *name = strsep(&path, ".");
    const struct kafka_field *f = type->fields, *end = f + type->field_count;
    while (f < end && strcmp(f->name, name) != 0)
        f++;
    if (f == end)
        fail_msg("%s has no field %s", type->name, name);
    if (!kafka_field_in_version(f, version))
        return;
    void *member = (char *)message + f->offset;
    if (f->kind != KAFKA_KIND_ARRAY) {
        store_kafka_value(member, f->kind, value);
        return;
    }
    struct kafka_items array = kafka_items_load(member);
    if (path == NULL && strcmp(value->data, "null") == 0)
        array.count = KAFKA_NULL;
    else if (path == NULL && strcmp(value->data, "empty") == 0)
        array.count = 0;
    else if (array.count <= 0)
        array = (struct kafka_items){
            f->of != NULL ? create_struct(arena, f->of()) : allocate(arena, kafka_element_size(f)), 1};
    memcpy(member, &array, sizeof(array));
    if (path != NULL)
        set_kafka(arena, f->of(), array.items, version, path, value);
    else if (array.count > 0)
        store_kafka_value(array.items, f->element_kind, value);
}

void *kafka_request_from_text(struct arena *arena, int16_t key, int16_t version, const char *text,
                              const struct text_variable *variables)
{
    const struct kafka_type *type = kafka_api_type(kafka_api_find(key), KAFKA_REQUEST);
    void *message = create_struct(arena, type);
    struct text_variable value;
    char *rest = arena_strndup(arena, text, strlen(text));
    for (char *path; (path = next_item(&rest, variables, &value)) != NULL;)
        set_kafka(arena, type, message, version, path, &value);
    return message;
}

static int16_t first_error(const struct kafka_type *type, const char *message)
{
    int16_t error = 0;
    for (const struct kafka_field *f = type->fields; f < type->fields + type->field_count && error == 0;
         f++) {
        if (strcmp(f->name, "error_code") == 0 || strcmp(f->name, "partition_error_code") == 0)
            memcpy(&error, message + f->offset, sizeof(error));
        if (f->kind != KAFKA_KIND_ARRAY || f->of == NULL)
            continue;
        struct kafka_items array = kafka_items_load(message + f->offset);
        for (int32_t i = 0; i < array.count && error == 0; i++)
            error = first_error(f->of(), (const char *)array.items + (size_t)i * f->of()->size);
    }
    return error;
}

int16_t kafka_response_first_error(int16_t key, const void *response)
{
    return first_error(kafka_api_type(kafka_api_find(key), KAFKA_RESPONSE), response);
}
