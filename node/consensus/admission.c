/* Decides whether a message from the network may reach a replica (decision 28).
 *
 * Peers are not authenticated, so this is no defence against an attacker who keeps sending. The goal is that
 * a single message, forged or corrupted, neither crashes the node nor leaves the Raft group unable to
 * elect. */
#include "node/consensus/raft_group_internal.h"

bool streak_is_confirmed(const struct raft_group *g, struct streak *s)
{
    enum { MESSAGES = 3, GAP_MIN_MS = 3000, GAP_TIMEOUTS = 4 };
    uint64_t now_ms = env_now_ms(raft_group_env(g));
    uint64_t timeout_ms = g->consensus->options.election_timeout_ms;
    if (s->count == 0 || now_ms - s->last_ms > GAP_MIN_MS + GAP_TIMEOUTS * timeout_ms)
        *s = (struct streak){.first_ms = now_ms};
    s->last_ms = now_ms;
    s->count++;
    if (s->count < MESSAGES || now_ms - s->first_ms < timeout_ms)
        return false;
    s->count = 0;
    return true;
}

/* ---- configurations ---- */

static bool has_own_voters(const struct raft_group *g, const struct raft_configuration *configuration)
{
    bool same = configuration->n == g->replica_count;
    for (unsigned i = 0; i < configuration->n && same; i++) {
        const struct raft_server *server = &configuration->servers[i];
        same = server->role == RAFT_VOTER && server->id <= UINT32_MAX &&
               raft_group_replica_position(g, (uint32_t)server->id) >= 0;
    }
    return same;
}

bool admission_configuration_is_valid(const struct raft_group *g, const void *encoded, size_t size)
{
    struct raft_configuration configuration;
    if (configuration_decode(encoded, size, &configuration) != 0)
        return false;
    bool valid = has_own_voters(g, &configuration);
    raft_configuration_close(&configuration);
    return valid;
}

static bool changes_voters(const struct raft_group *g, const struct raft_message *m)
{
    if (m->type == RAFT_IO_INSTALL_SNAPSHOT)
        return !has_own_voters(g, &m->install_snapshot.conf);
    for (unsigned i = 0; m->type == RAFT_IO_APPEND_ENTRIES && i < m->append_entries.n_entries; i++) {
        const struct raft_entry *entry = &m->append_entries.entries[i];
        if (entry->type == RAFT_CHANGE &&
            !admission_configuration_is_valid(g, entry->buf.base, entry->buf.len))
            return true;
    }
    return false;
}

/* ---- terms ---- */

static bool term_jumps(const struct raft_group *g, const struct message *message)
{
    return message->m.type < MESSAGE_READ_INDEX &&
           message_term(message) > g->raft.current_term + MESSAGE_TERM_JUMP_MAX;
}

/* Moves the term towards that of a peer which really is far ahead. An empty AppendEntries is the only message
 * that raises libraft's term in every role without casting a vote, and it passes the guards like any other.
 */
static void raise_term(struct raft_group *g, uint64_t from)
{
    struct message heartbeat = {.raft_group_id = g->id,
                                .m = {.type = RAFT_IO_APPEND_ENTRIES, .server_id = from}};
    queue_init(&heartbeat.node);
    heartbeat.m.append_entries.term = g->raft.current_term + MESSAGE_TERM_JUMP_MAX;
    raft_group_receive(g, &heartbeat);
}

/* ---- the leader ---- */

const char *admission_check_as_leader(struct raft_group *g, const struct message *message)
{
    const struct raft_message *m = &message->m;
    if (!raft_group_leads(g) || message_term(message) != g->raft.current_term)
        return NULL;
    /* libraft would write its follower state over its leader state, which is the same union. */
    if (m->type == RAFT_IO_APPEND_ENTRIES || m->type == RAFT_IO_INSTALL_SNAPSHOT)
        return "second leader in this node's term";
    /* libraft would count it as an acknowledgement of the whole log. Without G1, real followers send it. */
    if (m->type == RAFT_IO_APPEND_ENTRIES_RESULT && m->append_entries_result.rejected == 0 &&
        m->append_entries_result.last_log_index > raft_last_index(&g->raft) && guard_on(g, GUARD_ACK_CAP))
        return "acknowledgement beyond the leader's log";
    return NULL;
}

/* ---- all messages ---- */

static const char *check(const struct raft_group *g, const struct message *message)
{
    const char *reason = message_check(message);
    if (reason)
        return reason;
    if (raft_group_replica_position(g, (uint32_t)message->m.server_id) < 0)
        return "sender has no replica of this group";
    return changes_voters(g, &message->m) ? "configuration differs from the group's replicas" : NULL;
}

void admission_receive(struct raft_group *g, struct message *message)
{
    uint32_t from = (uint32_t)message->m.server_id;
    const char *reason = check(g, message);
    bool jumps = !reason && g->running && term_jumps(g, message);
    if (!reason && !jumps) {
        raft_group_receive(g, message);
        return;
    }
    message_clear(message);
    consensus_reject(g->consensus, from, g->name, jumps ? "term is too far ahead" : reason);
    if (jumps && streak_is_confirmed(g, &g->term_jumps))
        raise_term(g, from);
}
