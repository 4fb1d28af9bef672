/* Lists what each feature level has added, and finds it in messages; see features.h. */
#include "node/base/features.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

/* tests/next/changes.cmake has examples. */
const struct feature_row feature_table[] = {
    {FEATURE_LEVEL_1_1, FEATURE_METADATA, .message = "PartitionRecord", .field = "added_ms"},
    {FEATURE_LEVEL_1_1, FEATURE_METADATA, .message = "QueuesSnapshot", .field = "deleted_names"},
    {0},
};

uint32_t feature_level_of(enum feature_kind kind, uint32_t number)
{
    for (const struct feature_row *f = feature_table; f->level != 0; f++)
        if (f->kind == kind && f->number == number)
            return f->level;
    return FEATURE_LEVEL_MIN;
}

static bool is_default(ProtobufCType type, const void *value)
{
    static const uint64_t zero = 0;
    switch (type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        return *(ProtobufCMessage *const *)value == NULL;
    case PROTOBUF_C_TYPE_STRING:
        return *(char *const *)value == NULL || **(char *const *)value == '\0';
    case PROTOBUF_C_TYPE_BYTES:
        return ((const ProtobufCBinaryData *)value)->len == 0;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_DOUBLE:
        return memcmp(value, &zero, sizeof(uint64_t)) == 0;
    default:
        return memcmp(value, &zero, sizeof(uint32_t)) == 0;
    }
}

/* Returns the number of values that the field has in the packed message, and their array in `values`. */
static size_t values_of(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field,
                        const void **values)
{
    const void *member = (const char *)message + field->offset;
    const void *quantifier = (const char *)message + field->quantifier_offset;
    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        memcpy(values, member, sizeof *values);
        return *(const size_t *)quantifier;
    }
    *values = member;
    if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0)
        return *(const uint32_t *)quantifier == field->id;
    return !is_default(field->type, member);
}

static bool has_value(const struct feature_row *f, const void *values, size_t index)
{
    if (f->text != NULL)
        return strcmp(((char *const *)values)[index], f->text) == 0;
    return f->number == 0 || ((const uint32_t *)values)[index] == f->number;
}

static bool uses(const ProtobufCMessage *message, const struct feature_row *f)
{
    if (message == NULL)
        return false;
    const ProtobufCMessageDescriptor *type = message->descriptor;
    bool is_owner = strcmp(type->short_name, f->message) == 0;
    for (const ProtobufCFieldDescriptor *field = type->fields; field < type->fields + type->n_fields;
         field++) {
        const void *values;
        for (size_t i = 0, count = values_of(message, field, &values); i < count; i++) {
            if (is_owner && strcmp(field->name, f->field) == 0 && has_value(f, values, i))
                return true;
            if (field->type == PROTOBUF_C_TYPE_MESSAGE && uses(((ProtobufCMessage *const *)values)[i], f))
                return true;
        }
    }
    return false;
}

int feature_check_message(const ProtobufCMessage *message, uint32_t level, struct error *error)
{
    for (const struct feature_row *f = feature_table; f->level != 0; f++) {
        if (f->kind != FEATURE_METADATA || f->level <= level || !uses(message, f))
            continue;
        return error_set(error, ERR_UNSUPPORTED,
                         "%s needs feature level %" PRIu32 ", but the cluster has level %" PRIu32
                         ": install the new version on all nodes, and run `flotilla cluster upgrade`",
                         f->text != NULL ? f->text : f->field, f->level, level);
    }
    return 0;
}
