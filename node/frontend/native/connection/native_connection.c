/* The encoding of outgoing frames. */
#include "node/frontend/native/connection/native_connection.h"

void native_send(struct native_connection *c, uint16_t type, uint16_t flags, uint64_t correlation,
                 const ProtobufCMessage *header, struct slice *payload, unsigned payload_count)
{
    struct connection *base = &c->base;
    size_t payload_size = 0;
    for (unsigned i = 0; i < payload_count; i++)
        payload_size += payload[i].size;
    if (!connection_is_open(base)) {
        for (unsigned i = 0; i < payload_count; i++)
            slice_unref(&payload[i]);
        return;
    }
    size_t header_size = protobuf_c_message_get_packed_size(header);
    unsigned char *out = connection_reserve_output(base, FRAME_HEAD_SIZE + header_size);
    frame_head_encode(out, type, flags, correlation, header_size, payload_size);
    protobuf_c_message_pack(header, out + FRAME_HEAD_SIZE);
    for (unsigned i = 0; i < payload_count; i++)
        connection_queue_output(base, payload[i]);
    connection_flush_later(base);
}
