/* Range checks of decoded messages. libraft is built without assertions and trusts every number that it is
 * given. The checks here need no state; those that depend on the replica are in admission.c.
 *
 * Each function returns the reason for a rejection, or NULL. */
#include "node/consensus/wire/message.h"
#include "proto/kafka/migration.h"

/* Checks the position of an entry that a sender in `sender_term` claims to have. (0, 0) is the empty log. */
static const char *check_position(uint64_t index, uint64_t term, uint64_t sender_term)
{
    if (index > MESSAGE_INDEX_MAX)
        return "log index out of range";
    if (term > sender_term)
        return "entry term is greater than the sender's term";
    return (index == 0) != (term == 0) ? "only one of log index and term is zero" : NULL;
}

static const char *check_append(const struct message *message)
{
    const struct append_entries *a = &message->append_entries;
    const char *reason = check_position(a->prev_log_index, a->prev_log_term, message->term);
    if (reason)
        return reason;
    if (a->leader_commit > a->prev_log_index + a->n_entries || message->commit > MESSAGE_INDEX_MAX)
        return "commit index out of range";
    uint64_t term = a->prev_log_term;
    for (unsigned i = 0; i < a->n_entries; i++) {
        if (a->entries[i].term < term || a->entries[i].term > message->term)
            return "entry term out of range";
        term = a->entries[i].term;
    }
    return NULL;
}

static const char *check_append_result(const struct append_entries_result *r)
{
    return r->rejected > MESSAGE_INDEX_MAX || r->last_log_index > MESSAGE_INDEX_MAX ? "log index out of range"
                                                                                    : NULL;
}

static const char *check_vote(const struct message *message)
{
    const struct request_vote *v = &message->request_vote;
    if (v->candidate_id != message->peer)
        return "candidate is not the sender";
    return check_position(v->last_log_index, v->last_log_term, message->term);
}

static const char *check_install(const struct message *message)
{
    const struct install_snapshot *s = &message->install_snapshot;
    if (s->configuration_index > s->last_index)
        return "configuration index is beyond the snapshot";
    return check_position(s->last_index, s->last_term, message->term);
}

const char *message_check(const struct message *message)
{
    if (message->term > MESSAGE_TERM_MAX)
        return "term out of range";
    switch (message->type) {
    case MESSAGE_APPEND_ENTRIES:
        return check_append(message);
    case MESSAGE_APPEND_ENTRIES_RESULT:
        return check_append_result(&message->append_entries_result);
    case MESSAGE_REQUEST_VOTE:
        return check_vote(message);
    case MESSAGE_INSTALL_SNAPSHOT:
        return check_install(message);
    case MESSAGE_TIMEOUT_NOW:
        return check_position(message->timeout_now.last_log_index, message->timeout_now.last_log_term,
                              message->term);
    case MESSAGE_SURVEY_RESULT:
        return check_position(message->report.last_index, message->report.last_term, message->term);
    default:
        return NULL;
    }
}

bool message_term_jumps(uint64_t known, uint64_t term)
{
    return term > known + MESSAGE_TERM_JUMP_MAX &&
           (term < MIGRATION_FIRST_EPOCH || term > MESSAGE_TERM_MAX / 2);
}
