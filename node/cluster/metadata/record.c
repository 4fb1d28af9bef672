#include "node/base/assert.h"
#include "node/cluster/metadata/record.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

void *definition_copy(const ProtobufCMessage *record)
{
    uint8_t *packed = memory_alloc(protobuf_c_message_get_packed_size(record) + 1);
    size_t size = protobuf_c_message_pack(record, packed);
    ProtobufCMessage *copy = protobuf_c_message_unpack(record->descriptor, NULL, size, packed);
    ASSERT(copy != NULL);
    free(packed);
    return copy;
}

void definition_free(void *record)
{
    protobuf_c_message_free_unpacked(record, NULL);
}

bool definition_equals(const ProtobufCMessage *a, const ProtobufCMessage *b)
{
    size_t size = protobuf_c_message_get_packed_size(a);
    if (size != protobuf_c_message_get_packed_size(b))
        return false;
    uint8_t *packed = memory_alloc(2 * size + 1);
    protobuf_c_message_pack(a, packed);
    protobuf_c_message_pack(b, packed + size);
    bool is_equal = memcmp(packed, packed + size, size) == 0;
    free(packed);
    return is_equal;
}

size_t definition_size(const ProtobufCMessage *record)
{
    enum { FRAMING_BYTES = 4 };
    return protobuf_c_message_get_packed_size(record) + FRAMING_BYTES;
}

void *definition_replace(void *former, const ProtobufCMessage *record)
{
    void *copy = definition_copy(record);
    definition_free(former);
    return copy;
}
