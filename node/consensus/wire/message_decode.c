/* Decodes a Raft message from its protobuf header and its payload, and verifies its record batches. */
#include "node/consensus/libraft/configuration.h"
#include "node/consensus/libraft/heap.h"
#include "node/consensus/wire/message.h"
#include "proto/batch.h"
#include "proto/error.h"
#include <string.h>

enum {
    MAX_ENTRIES = 65536,      /* Limit per message. */
    MAX_CONTROL_BYTES = 8192, /* Size limit of a barrier or a configuration. */
};

/* ---- entries ---- */

struct entries_decoder {
    int64_t next_offset; /* Expected offset of the next batch; -1 before the first one. */
    uint64_t index;      /* Index of the entry that is being decoded. */
    uint32_t max_batch_bytes;
    const char *reason;
};

/* Checks the entries' sizes and kinds before anything is allocated. Returns 0 or ERR_PROTOCOL. */
static int check_metas(Flotilla__RaftEntryMeta *const *metas, size_t n, size_t payload_size,
                       const char **reason)
{
    size_t total = 0;
    *reason = "entry sizes contradict the payload";
    if (n > MAX_ENTRIES)
        return ERR_PROTOCOL;
    for (size_t i = 0; i < n; i++) {
        const Flotilla__RaftEntryMeta *meta = metas[i];
        total += meta->size;
        if (meta->kind == LOG_DATA)
            continue;
        if ((meta->kind != LOG_BARRIER && meta->kind != LOG_CHANGE) || meta->size > MAX_CONTROL_BYTES)
            return ERR_PROTOCOL;
    }
    return total == payload_size ? 0 : ERR_PROTOCOL;
}

/* Returns true if the batch is a valid command. Commands are the only control batches that are sent in
 * messages; the storage layer builds the others from libraft's entries. */
static bool is_command(const struct entries_decoder *d, const Flotilla__RaftEntryMeta *meta,
                       struct slice bytes)
{
    struct batch_control control;
    return batch_control_decode(bytes.data, bytes.size, &control) == 0 &&
           batch_control_is_command(control.type) && control.index == d->index && control.term == meta->term;
}

/* Returns true for a data batch or marker as it was proposed. libraft must never receive a rewritten batch,
 * and would fail to load it after a restart. */
static bool is_original(const struct batch_header *header)
{
    return header->last_offset_delta >= 0 && !batch_is_rewritten(header);
}

static int decode_batch(struct entries_decoder *d, const Flotilla__RaftEntryMeta *meta, struct slice bytes,
                        struct log_entry *entry)
{
    struct batch_header header;
    d->reason = "malformed record batch";
    if (batch_header_decode(bytes.data, bytes.size, d->max_batch_bytes, &header) != 0 ||
        header.size != bytes.size ||
        !(batch_is_control(&header) ? is_command(d, meta, bytes) : is_original(&header)))
        return ERR_CORRUPT;
    d->reason = "record batch fails its checksum";
    if (!batch_crc_ok(bytes.data, &header))
        return ERR_CORRUPT;
    d->reason = "record batch has an epoch that differs from its entry's term";
    if ((uint32_t)header.leader_epoch != (uint32_t)meta->term)
        return ERR_CORRUPT;
    d->reason = "record batch offsets are not contiguous";
    if (header.base_offset < 0 || header.base_offset > MESSAGE_OFFSET_MAX ||
        (d->next_offset >= 0 && header.base_offset != d->next_offset))
        return ERR_CORRUPT;
    d->next_offset = batch_next_offset(&header);
    entry->bytes = slice_retain(bytes, 0, bytes.size);
    return 0;
}

static int decode_entry(struct entries_decoder *d, const Flotilla__RaftEntryMeta *meta, struct slice bytes,
                        struct log_entry *entry)
{
    entry->index = d->index;
    entry->term = meta->term;
    entry->kind = (enum log_entry_kind)meta->kind;
    d->reason = "entry without a term";
    if (meta->term == 0)
        return ERR_PROTOCOL;
    if (entry->kind == LOG_DATA)
        return decode_batch(d, meta, bytes, entry);
    d->reason = "malformed configuration entry";
    if (entry->kind == LOG_CHANGE && !configuration_is_well_formed(bytes))
        return ERR_CORRUPT;
    entry->bytes = slice_copy(bytes.data, bytes.size);
    return 0;
}

int message_decode_entries(Flotilla__RaftEntryMeta *const *metas, size_t n, const struct slice *payload,
                           uint32_t max_batch_bytes, struct append_entries *a, const char **reason)
{
    int rv = check_metas(metas, n, payload->size, reason);
    if (rv != 0 || n == 0)
        return rv;
    struct entries_decoder d = {
        .next_offset = -1, .index = a->prev_log_index + 1, .max_batch_bytes = max_batch_bytes};
    struct log_entry *entries = heap_batch_create((unsigned)n);
    struct slice at = *payload;
    for (size_t i = 0; i < n && rv == 0; i++) {
        at.size = metas[i]->size;
        rv = decode_entry(&d, metas[i], at, &entries[i]);
        at.data += at.size;
        d.index++;
    }
    if (rv != 0) {
        *reason = d.reason;
        heap_batch_destroy(entries);
        return rv;
    }
    a->entries = entries;
    a->n_entries = (unsigned)n;
    return 0;
}

static int decode_append(const Flotilla__RaftMessage *h, const struct slice *payload,
                         uint32_t max_batch_bytes, struct append_entries *a, const char **reason)
{
    a->prev_log_index = h->prev_log_index;
    a->prev_log_term = h->prev_log_term;
    a->leader_commit = h->leader_commit;
    *reason = "previous entry without a term";
    if ((h->prev_log_index == 0) != (h->prev_log_term == 0))
        return ERR_PROTOCOL;
    return message_decode_entries(h->entries, h->n_entries, payload, max_batch_bytes, a, reason);
}

static int decode_install(const Flotilla__RaftMessage *h, struct install_snapshot *s, const char **reason)
{
    struct slice configuration = {NULL, h->configuration.data, h->configuration.len};
    size_t size = h->snapshot.len;
    *reason = "malformed snapshot";
    if (h->last_log_index == 0 || h->last_log_term == 0 || (size == 0) == (h->snapshot_size == 0))
        return ERR_PROTOCOL;
    if (!configuration_is_well_formed(configuration))
        return ERR_PROTOCOL;
    s->last_index = h->last_log_index;
    s->last_term = h->last_log_term;
    s->configuration_index = h->configuration_index;
    s->configuration = slice_copy(configuration.data, configuration.size);
    s->data = h->snapshot.len > 0 ? slice_copy(h->snapshot.data, size) : slice_none();
    s->fetch_size = h->snapshot_size;
    return 0;
}

static int decode_vote(const Flotilla__RaftMessage *h, struct request_vote *v)
{
    v->candidate_id = h->candidate_id;
    v->last_log_index = h->last_log_index;
    v->last_log_term = h->last_log_term;
    v->disrupt_leader = h->disrupt_leader;
    v->pre_vote = h->pre_vote;
    return h->candidate_id != 0 ? 0 : ERR_PROTOCOL;
}

static int decode_vote_result(const Flotilla__RaftMessage *h, struct request_vote_result *v)
{
    v->vote_granted = h->vote_granted;
    v->phase = (enum vote_phase)h->vote_phase;
    return h->vote_phase <= VOTE_PHASE_ELECTION ? 0 : ERR_PROTOCOL;
}

static void decode_append_result(const Flotilla__RaftMessage *h, struct append_entries_result *r)
{
    r->rejected = h->rejected;
    r->last_log_index = h->last_log_index;
}

static void decode_timeout_now(const Flotilla__RaftMessage *h, struct timeout_now *t)
{
    t->last_log_index = h->last_log_index;
    t->last_log_term = h->last_log_term;
}

int message_decode(const Flotilla__RaftMessage *h, const struct slice *payload, uint32_t from,
                   uint32_t max_batch_bytes, struct message *message, const char **reason)
{
    memset(message, 0, sizeof *message);
    list_init(&message->node);
    message->raft_group_id = h->raft_group_id;
    message->type = (enum message_type)h->type;
    message->term = h->term;
    message->peer = from;
    *reason = "malformed message";
    if (h->type > MESSAGE_SUBSCRIBE_COMMITS || h->term == 0)
        return ERR_PROTOCOL;
    switch (h->type) {
    case MESSAGE_APPEND_ENTRIES:
        message->commit = h->commit_index;
        message->prev_digest = h->prev_log_digest;
        message->incarnation = h->incarnation;
        message->founding = h->founding;
        return decode_append(h, payload, max_batch_bytes, &message->append_entries, reason);
    case MESSAGE_APPEND_ENTRIES_RESULT:
        message->incarnation = h->incarnation;
        decode_append_result(h, &message->append_entries_result);
        return 0;
    case MESSAGE_REQUEST_VOTE:
        message->forced = h->forced;
        message->has_more_peers = h->has_more_peers;
        return decode_vote(h, &message->request_vote);
    case MESSAGE_REQUEST_VOTE_RESULT:
        message->must_skip = h->must_skip;
        return decode_vote_result(h, &message->request_vote_result);
    case MESSAGE_INSTALL_SNAPSHOT:
        message->founding = h->founding;
        return decode_install(h, &message->install_snapshot, reason);
    case MESSAGE_TIMEOUT_NOW:
        decode_timeout_now(h, &message->timeout_now);
        return 0;
    case MESSAGE_READ_INDEX:
    case MESSAGE_READ_INDEX_RESULT:
        message->read_round = h->read_round;
        return 0;
    case MESSAGE_SURVEY:
    case MESSAGE_SURVEY_RESULT:
        message->report = (struct replica_report){h->last_log_index, h->last_log_term, h->holds_data,
                                                  h->end_is_unknown, h->highest_index};
        message->must_skip = h->must_skip;
        message->incarnation = h->incarnation;
        return 0;
    case MESSAGE_SUBSCRIBE_COMMITS:
        return 0;
    default:
        return ERR_PROTOCOL;
    }
}
