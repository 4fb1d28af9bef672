/* Encoding and decoding of the messages of quiescence. */
#include "node/consensus/wire/quiescence_message.h"
#include "proto/error.h"

size_t quiescence_message_encode(const struct quiescence_message *message, unsigned char *out)
{
    unsigned char *at = out;
    *at++ = (unsigned char)message->type;
    if (message->type == QUIESCENCE_NODE_HEARTBEAT) {
        at = varint_store(at, (int64_t)message->session);
        at = varint_store(at, (int64_t)message->wake_ups);
        at = varint_store(at, (int64_t)message->sent_ms);
        at = varint_store(at, (int64_t)message->echo_ms);
        at = varint_store(at, (int64_t)message->slowdown);
    } else if (message->type == QUIESCENCE_SUSPICION) {
        at = varint_store(at, message->node_id);
    } else {
        at = varint_store(at, (int64_t)message->raft_group_id);
    }
    if (message->type == QUIESCENCE_REQUEST || message->type == QUIESCENCE_ACCEPT) {
        at = varint_store(at, (int64_t)message->term);
        at = varint_store(at, (int64_t)message->index);
        at = varint_store(at, (int64_t)message->round);
    }
    return (size_t)(at - out);
}

int quiescence_message_decode(struct reader *r, struct quiescence_message *message)
{
    unsigned type = reader_u8(r);
    if (type > QUIESCENCE_SUSPICION)
        return ERR_PROTOCOL;
    *message = (struct quiescence_message){.type = (enum quiescence_message_type)type};
    if (type == QUIESCENCE_NODE_HEARTBEAT) {
        message->session = (uint64_t)reader_varint(r);
        message->wake_ups = (uint64_t)reader_varint(r);
        message->sent_ms = (uint64_t)reader_varint(r);
        message->echo_ms = (uint64_t)reader_varint(r);
        message->slowdown = (uint64_t)reader_varint(r);
    } else if (type == QUIESCENCE_SUSPICION) {
        message->node_id = (uint32_t)reader_varint(r);
    } else {
        message->raft_group_id = (uint64_t)reader_varint(r);
    }
    if (type == QUIESCENCE_REQUEST || type == QUIESCENCE_ACCEPT) {
        message->term = (uint64_t)reader_varint(r);
        message->index = (uint64_t)reader_varint(r);
        message->round = (uint64_t)reader_varint(r);
    }
    return r->failed ? ERR_PROTOCOL : 0;
}
