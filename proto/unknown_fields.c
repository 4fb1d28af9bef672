/* Walks an unpacked message by its descriptor; see unknown_fields.h. */
#include "proto/unknown_fields.h"

static const ProtobufCMessage *find_in_field(const ProtobufCMessage *message,
                                             const ProtobufCFieldDescriptor *field)
{
    const void *member = (const char *)message + field->offset;
    const void *quantifier = (const char *)message + field->quantifier_offset;
    const ProtobufCMessage *found = NULL;

    if (field->label == PROTOBUF_C_LABEL_REPEATED) {
        ProtobufCMessage *const *items = *(ProtobufCMessage * *const *)member;
        for (size_t i = 0; found == NULL && i < *(const size_t *)quantifier; i++)
            found = unknown_fields_find(items[i]);
    } else if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) == 0 ||
               *(const uint32_t *)quantifier == field->id) {
        found = unknown_fields_find(*(ProtobufCMessage *const *)member);
    }
    return found;
}

const ProtobufCMessage *unknown_fields_find(const ProtobufCMessage *message)
{
    const ProtobufCMessage *found = NULL;

    if (message == NULL || message->n_unknown_fields > 0)
        return message;
    for (unsigned i = 0; found == NULL && i < message->descriptor->n_fields; i++)
        if (message->descriptor->fields[i].type == PROTOBUF_C_TYPE_MESSAGE)
            found = find_in_field(message, &message->descriptor->fields[i]);
    return found;
}
