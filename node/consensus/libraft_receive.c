/* Converts a received message to libraft's form and delivers it. */
#include "node/consensus/libraft_instance.h"
#include <string.h>

enum { ADDRESS_SIZE = 16 };

/* A node's libraft address is its id in decimal. snprintf would be too slow for every heartbeat. */
static const char *format_address(uint32_t node_id, char buffer[ADDRESS_SIZE])
{
    char *at = buffer + ADDRESS_SIZE - 1;
    for (*at = '\0'; node_id > 0; node_id /= 10)
        *--at = (char)('0' + node_id % 10);
    return at;
}

/* The message's entry array becomes libraft's batch, and the converted entries point into it. */
static struct raft_entry *take_entries(struct append_entries *a)
{
    if (a->n_entries == 0)
        return NULL;
    struct raft_entry *entries = raft_calloc(a->n_entries, sizeof *entries);
    for (unsigned i = 0; i < a->n_entries; i++) {
        struct log_entry *entry = &a->entries[i];
        entries[i].term = entry->term;
        entries[i].type = (unsigned short)entry->kind;
        entries[i].buf = entry->kind == LOG_DATA ? (struct raft_buffer){&entry->bytes, sizeof entry->bytes}
                                                 : (struct raft_buffer){entry->bytes.data, entry->bytes.size};
        entries[i].batch = a->entries;
    }
    a->entries = NULL;
    return entries;
}

static struct raft_install_snapshot convert_install(const struct message *message)
{
    const struct install_snapshot *s = &message->install_snapshot;
    struct raft_install_snapshot converted = {.term = message->term,
                                              .last_index = s->last_index,
                                              .last_term = s->last_term,
                                              .conf_index = s->configuration_index,
                                              .data = {raft_malloc(s->data.size), s->data.size}};
    int rv = configuration_decode(s->configuration.data, s->configuration.size, &converted.conf);
    ASSERT(rv == 0); /* message_decode has checked the configuration. */
    memcpy(converted.data.base, s->data.data, s->data.size);
    return converted;
}

/* Converts the message. libraft takes ownership of everything that `m` points to. */
static void convert(struct message *message, struct raft_message *m)
{
    switch (message->type) {
    case MESSAGE_APPEND_ENTRIES:
        m->type = RAFT_IO_APPEND_ENTRIES;
        m->append_entries =
            (struct raft_append_entries){.term = message->term,
                                         .prev_log_index = message->append_entries.prev_log_index,
                                         .prev_log_term = message->append_entries.prev_log_term,
                                         .leader_commit = message->append_entries.leader_commit,
                                         .n_entries = message->append_entries.n_entries};
        m->append_entries.entries = take_entries(&message->append_entries);
        break;
    case MESSAGE_APPEND_ENTRIES_RESULT:
        m->type = RAFT_IO_APPEND_ENTRIES_RESULT;
        m->append_entries_result = (struct raft_append_entries_result){
            .term = message->term,
            .rejected = message->append_entries_result.rejected,
            .last_log_index = message->append_entries_result.last_log_index};
        break;
    case MESSAGE_REQUEST_VOTE:
        m->type = RAFT_IO_REQUEST_VOTE;
        m->request_vote = (struct raft_request_vote){.term = message->term,
                                                     .candidate_id = message->request_vote.candidate_id,
                                                     .last_log_index = message->request_vote.last_log_index,
                                                     .last_log_term = message->request_vote.last_log_term,
                                                     .disrupt_leader = message->request_vote.disrupt_leader,
                                                     .pre_vote = message->request_vote.pre_vote};
        break;
    case MESSAGE_REQUEST_VOTE_RESULT:
        m->type = RAFT_IO_REQUEST_VOTE_RESULT;
        m->request_vote_result =
            (struct raft_request_vote_result){.term = message->term,
                                              .vote_granted = message->request_vote_result.vote_granted,
                                              .pre_vote = (raft_tribool)message->request_vote_result.phase};
        break;
    case MESSAGE_INSTALL_SNAPSHOT:
        m->type = RAFT_IO_INSTALL_SNAPSHOT;
        m->install_snapshot = convert_install(message);
        break;
    default:
        ASSERT(message->type == MESSAGE_TIMEOUT_NOW);
        m->type = RAFT_IO_TIMEOUT_NOW;
        m->timeout_now = (struct raft_timeout_now){.term = message->term,
                                                   .last_log_index = message->timeout_now.last_log_index,
                                                   .last_log_term = message->timeout_now.last_log_term};
    }
}

/* The conversions here and in libraft_send.c cast between these enumerations. */
_Static_assert((int)LOG_DATA == RAFT_COMMAND && (int)LOG_BARRIER == RAFT_BARRIER &&
                   (int)LOG_CHANGE == RAFT_CHANGE,
               "entry kinds must match libraft's");
_Static_assert((int)VOTE_PHASE_UNKNOWN == (int)raft_tribool_unknown &&
                   (int)VOTE_PHASE_PRE_VOTE == (int)raft_tribool_true &&
                   (int)VOTE_PHASE_ELECTION == (int)raft_tribool_false,
               "vote phases must match libraft's");

/* libraft responds to entries only once they are stored, and a leader that keeps sending entries sends no
 * heartbeats. Followers whose disks stall would therefore seem lost, and the leader would step down although
 * no other leader could commit either. */
static bool owes_response(const struct libraft *lr)
{
    return lr->raft.state == RAFT_FOLLOWER &&
           raft_clock_ms(&lr->consensus->peers) - lr->responded_ms >= lr->consensus->options.heartbeat_ms;
}

void libraft_receive(struct libraft *lr, struct message *message)
{
    char address[ADDRESS_SIZE];
    struct raft_message m = {.server_id = message->peer,
                             .server_address = format_address(message->peer, address)};
    struct raft_configuration own = lr->raft.configuration;
    struct raft_server voter = {.id = lr->raft.id, .address = lr->raft.address, .role = RAFT_VOTER};
    bool poses_as_voter = guard_learner_vote(lr, message);
    bool waits_for_disk = message->type == MESSAGE_APPEND_ENTRIES && lr->inflight > 0;
    guard_immediate_retry(lr, message);
    quorum_limit_sibling(lr, message);
    convert(message, &m);
    message_clear(message);
    lr->current = message;
    if (poses_as_voter)
        lr->raft.configuration = (struct raft_configuration){.servers = &voter, .n = 1};
    lr->recv(&lr->io, &m);
    if (poses_as_voter)
        lr->raft.configuration = own;
    lr->current = NULL;
    if (waits_for_disk && owes_response(lr))
        libraft_acknowledge(lr);
}
