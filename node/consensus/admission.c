/* The checks of a peer's message that depend on the replica's state. wire/message_check.c has the stateless
 * ones. */
#include "node/consensus/admission.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"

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

/* ---- terms ---- */

static bool term_jumps(const struct raft_group *g, const struct message *message)
{
    return message->type < MESSAGE_READ_INDEX && message_term_jumps(libraft_term(g->libraft), message->term);
}

/* Raises this replica's term as far as one message may, after a peer has repeatedly sent a much higher term.
 * It does so by injecting an empty AppendEntries, the only message that raises libraft's term in every role
 * without casting a vote. */
static void raise_term(struct raft_group *g, uint32_t from, uint64_t peer_term)
{
    uint64_t term = libraft_term(g->libraft) + MESSAGE_TERM_JUMP_MAX;
    /* One message can take a peer to the end of the exempt terms, and the next election takes it beyond. */
    if (term < MESSAGE_TERM_MAX / 2 && peer_term > MESSAGE_TERM_MAX / 2)
        term = MESSAGE_TERM_MAX / 2;
    struct message heartbeat = {
        .type = MESSAGE_APPEND_ENTRIES, .peer = from, .raft_group_id = g->id, .term = term};
    raft_inbox_receive(g, &heartbeat);
}

/* ---- checks on the leader ---- */

bool admission_drops_second_leader(struct raft_group *g, const struct message *message)
{
    if (!raft_group_leads(g) || message->term != libraft_term(g->libraft) ||
        (message->type != MESSAGE_APPEND_ENTRIES && message->type != MESSAGE_INSTALL_SNAPSHOT))
        return false;

    struct raft_peers *peers = &g->consensus->peers;
    peers->counts.messages_dropped++;
    LOG_LIMITED(&peers->log_limit, env_now_ms(raft_group_env(g)), "second leader", peers->options.logger,
                LOG_ERROR,
                "another node leads in the same term, so nodes have lost their state; see "
                "docs/how-to/lost-majority.md",
                "peer=%u group=%s", message->peer, g->name);
    return true;
}

const char *admission_check_as_leader(struct raft_group *g, const struct message *message)
{
    if (!raft_group_leads(g) || message->term != libraft_term(g->libraft))
        return NULL;
    /* libraft would count this as an acknowledgement of the entire log. Real followers send such responses
     * only if guard G1 (acknowledgement cap) is disabled. */
    if (message->type == MESSAGE_APPEND_ENTRIES_RESULT && message->append_entries_result.rejected == 0 &&
        message->append_entries_result.last_log_index > libraft_last_index(g->libraft) &&
        (!SABOTAGE_IS_BUILT || (g->consensus->options.guards & GUARD_ACK_CAP)))
        return "acknowledgement beyond the leader's log";
    return NULL;
}

/* ---- checks of every message ---- */

/* A replica that was removed, but does not know it, may start an early election. That must depose no leader.
 */
static void disarm_outsider(const struct raft_group *g, struct message *message)
{
    if (message->type == MESSAGE_REQUEST_VOTE && !raft_group_has_voter(g, message->peer) &&
        !env_sabotaged(raft_group_env(g), SABOTAGE_REMOVED_DISRUPTS))
        message->request_vote.disrupt_leader = false;
}

void admission_receive(struct raft_group *g, struct message *message)
{
    uint32_t from = message->peer;
    uint64_t term = message->term;
    const char *reason = message_check(message);
    bool jumps = !reason && raft_group_is_running(g) && term_jumps(g, message);
    if (!reason && !jumps) {
        disarm_outsider(g, message);
        doubt_inherit_skip(g, message);
        raft_inbox_receive(g, message);
        return;
    }
    message_clear(message);
    raft_peers_reject(&g->consensus->peers, from, g->name, jumps ? "term is too far ahead" : reason);
    if (jumps && streak_is_confirmed(g, &g->inbox.term_jumps))
        raise_term(g, from, term);
}
