/* Encoding and decoding of heartbeats and AppendEntries responses in their compact form. */
#include "node/consensus/wire/heartbeat.h"
#include "proto/error.h"

enum { HEARTBEAT_APPEND = 0, HEARTBEAT_RESULT = 1 };

bool heartbeat_can_encode(const struct message *message)
{
    return message->incarnation == 0 && message->prev_digest == 0 &&
           ((message->type == MESSAGE_APPEND_ENTRIES && message->append_entries.n_entries == 0) ||
            message->type == MESSAGE_APPEND_ENTRIES_RESULT);
}

static unsigned char *put(unsigned char *at, uint64_t value)
{
    return varint_store(at, (int64_t)value);
}

size_t heartbeat_encode(const struct message *message, unsigned char *out)
{
    const struct append_entries *a = &message->append_entries;
    const struct append_entries_result *r = &message->append_entries_result;
    bool is_append = message->type == MESSAGE_APPEND_ENTRIES;
    unsigned char *at = out;
    *at++ = is_append ? HEARTBEAT_APPEND : HEARTBEAT_RESULT;
    at = put(at, message->raft_group_id);
    at = put(at, message->term);
    if (is_append) {
        at = put(at, a->prev_log_index);
        at = put(at, a->prev_log_term);
        at = put(at, a->leader_commit);
        at = put(at, message->commit);
    } else {
        at = put(at, r->rejected);
        at = put(at, r->last_log_index);
    }
    return (size_t)(at - out);
}

static uint64_t get(struct reader *r)
{
    return (uint64_t)reader_varint(r);
}

int heartbeat_decode(struct reader *r, uint32_t from, struct message *message)
{
    struct append_entries *a = &message->append_entries;
    unsigned kind = reader_u8(r);
    *message = (struct message){.raft_group_id = get(r), .peer = from};
    list_init(&message->node);
    message->term = get(r);
    if (kind == HEARTBEAT_APPEND) {
        message->type = MESSAGE_APPEND_ENTRIES;
        a->prev_log_index = get(r);
        a->prev_log_term = get(r);
        a->leader_commit = get(r);
        message->commit = get(r);
        if ((a->prev_log_index == 0) != (a->prev_log_term == 0))
            return ERR_PROTOCOL;
    } else {
        message->type = MESSAGE_APPEND_ENTRIES_RESULT;
        message->append_entries_result.rejected = get(r);
        message->append_entries_result.last_log_index = get(r);
    }
    return r->failed || message->term == 0 || kind > HEARTBEAT_RESULT ? ERR_PROTOCOL : 0;
}
