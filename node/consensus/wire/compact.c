/* Encoding and decoding of heartbeats, small appends and their responses in their compact form. */
#include "node/consensus/wire/compact.h"
#include "proto/error.h"
#include <string.h>

enum compact_kind { KIND_HEARTBEAT = 0, KIND_RESULT = 1, KIND_APPEND = 2 };

/* ---- encoding ---- */

static bool entries_fit(const struct message *message)
{
    const struct append_entries *a = &message->append_entries;
    size_t bytes = 0;
    if (a->n_entries > COMPACT_MAX_ENTRIES || (a->n_entries > 0 && message->founding))
        return false;
    for (unsigned i = 0; i < a->n_entries; i++) {
        if (a->entries[i].kind != LOG_DATA || a->entries[i].term != message->term)
            return false;
        bytes += a->entries[i].bytes.size;
    }
    return bytes <= COMPACT_MAX_ENTRY_BYTES;
}

bool message_compact_can_encode(const struct message *message)
{
    return message->incarnation == 0 && message->prev_digest == 0 &&
           ((message->type == MESSAGE_APPEND_ENTRIES && entries_fit(message)) ||
            message->type == MESSAGE_APPEND_ENTRIES_RESULT);
}

static unsigned char *put(unsigned char *at, uint64_t value)
{
    return varint_store(at, (int64_t)value);
}

static unsigned char *put_entries(unsigned char *at, const struct append_entries *a)
{
    at = put(at, a->n_entries);
    for (unsigned i = 0; i < a->n_entries; i++)
        at = put(at, a->entries[i].bytes.size);
    for (unsigned i = 0; i < a->n_entries; i++)
        at = mempcpy(at, a->entries[i].bytes.data, a->entries[i].bytes.size);
    return at;
}

size_t message_compact_encode(const struct message *message, unsigned char *out)
{
    const struct append_entries *a = &message->append_entries;
    const struct append_entries_result *r = &message->append_entries_result;
    bool is_append = message->type == MESSAGE_APPEND_ENTRIES;
    unsigned char *at = out;
    *at++ = !is_append ? KIND_RESULT : a->n_entries > 0 ? KIND_APPEND : KIND_HEARTBEAT;
    at = put(at, message->raft_group_id);
    at = put(at, message->term);
    if (is_append) {
        at = put(at, a->prev_log_index);
        at = put(at, a->prev_log_term);
        at = put(at, a->leader_commit);
        at = put(at, message->commit);
        if (a->n_entries > 0)
            at = put_entries(at, a);
    } else {
        at = put(at, r->rejected);
        at = put(at, r->last_log_index);
    }
    return (size_t)(at - out);
}

/* ---- decoding ---- */

static uint64_t get(struct reader *r)
{
    return (uint64_t)reader_varint(r);
}

/* Adds the entries to a message whose other fields are set. */
static int get_entries(struct reader *r, uint32_t max_batch_bytes, struct message *message,
                       const char **reason)
{
    Flotilla__RaftEntryMeta metas[COMPACT_MAX_ENTRIES], *pointers[COMPACT_MAX_ENTRIES];
    struct slice payload = {.owner = NULL};
    uint64_t n = get(r);
    if (n == 0 || n > COMPACT_MAX_ENTRIES)
        return ERR_PROTOCOL;
    for (unsigned i = 0; i < n; i++) {
        uint64_t size = get(r);
        if (size > COMPACT_MAX_ENTRY_BYTES - payload.size)
            return ERR_PROTOCOL;
        metas[i] = (Flotilla__RaftEntryMeta){.term = message->term, .kind = LOG_DATA, .size = (uint32_t)size};
        pointers[i] = &metas[i];
        payload.size += size;
    }
    payload.data = (unsigned char *)reader_bytes(r, payload.size);
    if (r->failed)
        return ERR_PROTOCOL;
    return message_decode_entries(pointers, n, &payload, max_batch_bytes, &message->append_entries, reason);
}

int message_compact_decode(struct reader *r, uint32_t from, uint32_t max_batch_bytes, struct message *message,
                           const char **reason)
{
    struct append_entries *a = &message->append_entries;
    unsigned kind = reader_u8(r);
    *message = (struct message){.raft_group_id = get(r), .peer = from};
    list_init(&message->node);
    message->term = get(r);
    *reason = "malformed message";
    if (kind == KIND_RESULT) {
        message->type = MESSAGE_APPEND_ENTRIES_RESULT;
        message->append_entries_result.rejected = get(r);
        message->append_entries_result.last_log_index = get(r);
    } else {
        message->type = MESSAGE_APPEND_ENTRIES;
        a->prev_log_index = get(r);
        a->prev_log_term = get(r);
        a->leader_commit = get(r);
        message->commit = get(r);
        if ((a->prev_log_index == 0) != (a->prev_log_term == 0))
            return ERR_PROTOCOL;
    }
    if (r->failed || message->term == 0 || kind > KIND_APPEND)
        return ERR_PROTOCOL;
    return kind == KIND_APPEND ? get_entries(r, max_batch_bytes, message, reason) : 0;
}
