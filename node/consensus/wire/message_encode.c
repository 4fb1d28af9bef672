/* Encodes a Raft message as a protobuf header and a list of payload slices. */
#include "node/consensus/wire/message.h"
#include "proto/util/memory.h"
#include <stdlib.h>

void message_encoder_init(struct message_encoder *e)
{
    *e = (struct message_encoder){.payload = NULL};
}

void message_encoder_close(struct message_encoder *e)
{
    free(e->payload);
    free(e->metas);
    free(e->pointers);
    free(e->scratch);
}

static void encoder_reserve(struct message_encoder *e, unsigned n)
{
    if (n <= e->capacity)
        return;
    e->capacity = n * 2;
    e->payload = memory_realloc(e->payload, e->capacity * sizeof *e->payload);
    e->metas = memory_realloc(e->metas, e->capacity * sizeof *e->metas);
    e->pointers = memory_realloc(e->pointers, e->capacity * sizeof *e->pointers);
    e->scratch = memory_realloc(e->scratch, e->capacity * sizeof *e->scratch);
}

/* Reserves all arrays, so that message_encode does not move the scratch space. */
struct log_entry *message_encoder_scratch(struct message_encoder *e, unsigned n)
{
    encoder_reserve(e, n);
    return e->scratch;
}

static void encode_append(struct message_encoder *e, const struct message *message)
{
    const struct append_entries *a = &message->append_entries;
    Flotilla__RaftMessage *h = &e->header;
    h->prev_log_index = a->prev_log_index;
    h->prev_log_term = a->prev_log_term;
    h->leader_commit = a->leader_commit;
    h->commit_index = message->commit;
    h->prev_log_digest = message->prev_digest;
    h->founding = message->founding;
    h->incarnation = message->incarnation;
    encoder_reserve(e, a->n_entries);
    for (unsigned i = 0; i < a->n_entries; i++) {
        const struct log_entry *entry = &a->entries[i];
        flotilla__raft_entry_meta__init(&e->metas[i]);
        e->metas[i].term = entry->term;
        e->metas[i].kind = entry->kind;
        e->metas[i].size = (uint32_t)entry->bytes.size;
        e->pointers[i] = &e->metas[i];
        e->payload[i] = entry->kind == LOG_DATA ? slice_ref(entry->bytes)
                                                : slice_copy(entry->bytes.data, entry->bytes.size);
    }
    h->n_entries = a->n_entries;
    h->entries = e->pointers;
    e->n_payload = a->n_entries;
}

static void encode_install(struct message_encoder *e, const struct message *message)
{
    const struct install_snapshot *s = &message->install_snapshot;
    Flotilla__RaftMessage *h = &e->header;
    h->last_log_index = s->last_index;
    h->last_log_term = s->last_term;
    h->configuration = (ProtobufCBinaryData){s->configuration.size, s->configuration.data};
    h->configuration_index = s->configuration_index;
    h->founding = message->founding;
    h->snapshot = (ProtobufCBinaryData){s->data.size, s->data.data};
    h->snapshot_size = s->fetch_size;
}

static void encode_vote(Flotilla__RaftMessage *h, const struct request_vote *v)
{
    h->candidate_id = v->candidate_id;
    h->last_log_index = v->last_log_index;
    h->last_log_term = v->last_log_term;
    h->disrupt_leader = v->disrupt_leader;
    h->pre_vote = v->pre_vote;
}

static void encode_vote_result(Flotilla__RaftMessage *h, const struct request_vote_result *v)
{
    h->vote_granted = v->vote_granted;
    h->vote_phase = v->phase;
}

static void encode_append_result(Flotilla__RaftMessage *h, const struct append_entries_result *r)
{
    h->rejected = r->rejected;
    h->last_log_index = r->last_log_index;
}

static void encode_timeout_now(Flotilla__RaftMessage *h, const struct timeout_now *t)
{
    h->last_log_index = t->last_log_index;
    h->last_log_term = t->last_log_term;
}

static void encode_survey(Flotilla__RaftMessage *h, const struct message *message)
{
    h->last_log_index = message->report.last_index;
    h->last_log_term = message->report.last_term;
    h->holds_data = message->report.holds_data;
    h->end_is_unknown = message->report.end_is_unknown;
    h->highest_index = message->report.highest_index;
    h->must_skip = message->must_skip;
    h->incarnation = message->incarnation;
}

void message_encode(struct message_encoder *e, const struct message *message)
{
    flotilla__raft_message__init(&e->header);
    e->header.raft_group_id = message->raft_group_id;
    e->header.type = message->type;
    e->header.term = message->term;
    e->n_payload = 0;
    switch (message->type) {
    case MESSAGE_APPEND_ENTRIES:
        encode_append(e, message);
        break;
    case MESSAGE_APPEND_ENTRIES_RESULT:
        encode_append_result(&e->header, &message->append_entries_result);
        e->header.incarnation = message->incarnation;
        break;
    case MESSAGE_REQUEST_VOTE:
        encode_vote(&e->header, &message->request_vote);
        e->header.forced = message->forced;
        e->header.has_more_peers = message->has_more_peers;
        break;
    case MESSAGE_REQUEST_VOTE_RESULT:
        encode_vote_result(&e->header, &message->request_vote_result);
        e->header.must_skip = message->must_skip;
        break;
    case MESSAGE_INSTALL_SNAPSHOT:
        encode_install(e, message);
        break;
    case MESSAGE_TIMEOUT_NOW:
        encode_timeout_now(&e->header, &message->timeout_now);
        break;
    case MESSAGE_SURVEY:
    case MESSAGE_SURVEY_RESULT:
        encode_survey(&e->header, message);
        break;
    case MESSAGE_SUBSCRIBE_COMMITS:
        break;
    default:
        e->header.read_round = message->read_round;
    }
}
