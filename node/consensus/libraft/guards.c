/* libraft 0.15.0 is not safe or live without these. One function per guard, each with the defect of the core
 * that it makes up for; each can be switched off to prove that the simulator catches the defect. */
#include "node/consensus/libraft/guards.h"
#include "node/consensus/libraft/instance.h"

static bool guard_on(const struct libraft *lr, enum consensus_guard guard)
{
    return (lr->consensus->options.guards & guard) != 0;
}

static void count(struct libraft *lr, enum consensus_guard guard)
{
    lr->consensus->guard_counts[__builtin_ctz((unsigned)guard)]++;
}

/* ---- G1: acknowledgement cap ----
 *
 * Defect: a follower's success reply carries the last index it has stored, so that a stale suffix of an older
 * term counts as a match: committed entries diverge. `match` is what has been verified in this term: prev + n
 * of accepted AppendEntries.
 *
 * And one more: the refusal of a message from an older term looks like a success when that message began at
 * the log's very beginning, where `rejected` is 0. It must get out as what it is, or an old leader never
 * hears of the newer term, and goes on without the replica that is ahead of it. */

static void guard_match_reset(struct libraft *lr)
{
    if (lr->match_term != lr->raft.current_term) {
        lr->match = 0;
        lr->match_term = lr->raft.current_term;
    }
}

void guard_match_accept(struct libraft *lr)
{
    guard_match_reset(lr);
    if (!lr->current || lr->current->term != lr->raft.current_term)
        return;
    uint64_t verified = 0;
    if (lr->current->type == MESSAGE_APPEND_ENTRIES)
        verified = lr->current->append_entries.prev_log_index + lr->current->append_entries.n_entries;
    else if (lr->current->type == MESSAGE_INSTALL_SNAPSHOT)
        verified = lr->current->install_snapshot.last_index;
    if (verified > lr->match)
        lr->match = verified;
}

void guard_match_truncate(struct libraft *lr, uint64_t index)
{
    if (index <= lr->match)
        lr->match = index - 1;
}

/* False: the reply must not be sent at all. */
bool guard_ack_cap(struct libraft *lr, struct raft_append_entries_result *result)
{
    if (!guard_on(lr, GUARD_ACK_CAP) || result->rejected != 0)
        return true;
    if (lr->current && lr->current->term < lr->raft.current_term) {
        count(lr, GUARD_ACK_CAP);
        result->rejected = 1;
        return true;
    }
    guard_match_accept(lr);
    if (result->term != lr->raft.current_term)
        return true;
    uint64_t cap = lr->match < lr->raft.last_stored ? lr->match : lr->raft.last_stored;
    if (result->last_log_index > cap) {
        count(lr, GUARD_ACK_CAP);
        result->last_log_index = cap;
    }
    return cap != 0;
}

/* ---- G2: own-term commit ----
 *
 * Defect: a leader commits entries of older terms by counting replicas (figure 8 of the Raft paper). The
 * leader appends a barrier at once, and answers count only when it is stored. As a sign of life they count at
 * once, for a while, or a leader whose disk is busy would take itself for cut off. */

static bool barrier_is_stored(const struct libraft *lr)
{
    uint64_t index = lr->group->leader.barrier_index;
    return index != 0 && lr->raft.last_stored >= index;
}

bool guard_releases_results(const struct libraft *lr)
{
    return lr->raft.state != RAFT_LEADER || barrier_is_stored(lr);
}

static void note_sign_of_life(struct libraft *lr, const struct message *message)
{
    enum { TIMEOUTS = 8 };
    struct raft_progress *progress = instance_progress(lr, message->peer);
    uint64_t leads_ms = env_now_ms(lr->env) - lr->group->leader.since_ms;
    if (progress && leads_ms < TIMEOUTS * lr->consensus->options.election_timeout_ms)
        progress->recent_recv = true;
}

/* True: hold the message back. */
bool guard_own_term_commit(struct libraft *lr, const struct message *message)
{
    if (!guard_on(lr, GUARD_OWN_TERM_COMMIT) || message->type != MESSAGE_APPEND_ENTRIES_RESULT)
        return false;
    if (lr->raft.state != RAFT_LEADER || message->term != lr->raft.current_term || barrier_is_stored(lr))
        return false;
    note_sign_of_life(lr, message);
    count(lr, GUARD_OWN_TERM_COMMIT);
    return true;
}

/* ---- G3: term hold ----
 *
 * Defect: an append that is still in flight when the term changes is acknowledged to the newer leader, and
 * votes are cast on a log that is not on disk. What brings a newer term waits until the disk is quiet. True:
 * hold the message back. */
bool guard_term_hold(struct libraft *lr, const struct message *message)
{
    if (!guard_on(lr, GUARD_TERM_HOLD))
        return false;
    if (raft_inbox_is_holding(&lr->group->inbox))
        return true;
    bool pre_vote = (message->type == MESSAGE_REQUEST_VOTE && message->request_vote.pre_vote) ||
                    (message->type == MESSAGE_REQUEST_VOTE_RESULT &&
                     message->request_vote_result.phase == VOTE_PHASE_PRE_VOTE);
    if (lr->inflight == 0 || pre_vote)
        return false;
    if (message->term <= lr->raft.current_term && message->type != MESSAGE_TIMEOUT_NOW)
        return false;
    count(lr, GUARD_TERM_HOLD);
    return true;
}

/* ---- G4: tick gate ----
 *
 * Defect: a follower that campaigns while its own appends are in flight claims entries that it may not have.
 * True: no tick. */
bool guard_tick_gate(struct libraft *lr)
{
    if (!guard_on(lr, GUARD_TICK_GATE) || lr->raft.state == RAFT_LEADER)
        return false;
    if (lr->inflight == 0 && !raft_inbox_is_holding(&lr->group->inbox) && !libraft_is_storing_snapshot(lr))
        return false;
    count(lr, GUARD_TICK_GATE);
    return true;
}

/* ---- G5: release step ----
 *
 * Defect: the core tests only its own last stored index for a quorum, so that under steady load, where that
 * index is always ahead of the followers, nothing commits until the load pauses. Appends are therefore
 * completed to the core only as far as a majority has them. True: hold the completion back. */

bool guard_release_step(struct libraft *lr, const struct append_op *op)
{
    if (!guard_on(lr, GUARD_RELEASE_STEP))
        return false;
    if (lr->raft.state != RAFT_LEADER || lr->group->leader.barrier_index == 0 ||
        op->first <= lr->group->leader.barrier_index)
        return false;
    if (raft_group_is_interrupted(lr->group) || lr->raft.leader_state.change != NULL)
        return false;
    if (op->last <= quorum_match(lr, op->last))
        return false;
    count(lr, GUARD_RELEASE_STEP);
    return true;
}

/* ---- G6: back-off hint ----
 *
 * Defect: on a conflict the leader steps back one index per heartbeat. A follower's commit index is a match
 * for sure. */
void guard_backoff_hint(struct libraft *lr, struct raft_append_entries_result *result)
{
    if (!guard_on(lr, GUARD_BACKOFF_HINT) || result->rejected == 0 || lr->raft.state != RAFT_FOLLOWER)
        return;
    if (!lr->current || lr->current->type != MESSAGE_APPEND_ENTRIES)
        return;
    if (result->last_log_index < result->rejected || lr->raft.commit_index >= result->rejected)
        return;
    count(lr, GUARD_BACKOFF_HINT);
    result->last_log_index = lr->raft.commit_index;
}

/* ---- G7: one vote per term ----
 *
 * Defect: during a leadership transfer the core forgets for whom it has voted. True: drop the message. */
bool guard_one_vote(struct libraft *lr, const struct message *message)
{
    const struct request_vote *vote = &message->request_vote;
    if (!guard_on(lr, GUARD_ONE_VOTE) || message->type != MESSAGE_REQUEST_VOTE || vote->pre_vote)
        return false;
    if (!lr->raft.transfer || message->term != lr->raft.current_term || lr->raft.voted_for == 0 ||
        lr->raft.voted_for == vote->candidate_id)
        return false;
    count(lr, GUARD_ONE_VOTE);
    return true;
}

/* ---- G8: install ----
 *
 * Defect: to the core an installed snapshot is all that it covers, and it says so to the leader at once. Ours
 * is metadata: what it covers is in the leader's files. True: fetch that before the core hears of it. */
bool guard_install(struct libraft *lr)
{
    if (!guard_on(lr, GUARD_INSTALL))
        return false;
    count(lr, GUARD_INSTALL);
    return true;
}

/* A snapshot that arrives while one is being installed, or a TimeoutNow meanwhile, would find the core with
 * an empty log. True: drop the message. */
bool guard_during_install(const struct libraft *lr, const struct message *message)
{
    return (message->type == MESSAGE_TIMEOUT_NOW && (lr->group->catchup || lr->put.req)) ||
           (message->type == MESSAGE_INSTALL_SNAPSHOT && lr->put.req);
}

/* ---- G9: configuration ----
 *
 * Defect: rolling back a configuration after it has been compacted crashes the core, or makes it lose track.
 */

/* True: no snapshot now. */
bool guard_configuration_snapshot(struct libraft *lr)
{
    if (!guard_on(lr, GUARD_CONFIGURATION))
        return false;
    if (lr->raft.configuration_uncommitted_index == 0 &&
        lr->raft.configuration_index <= lr->raft.last_applied)
        return false;
    count(lr, GUARD_CONFIGURATION);
    return true;
}

void guard_configuration_installed(struct libraft *lr, uint64_t index)
{
    if (guard_on(lr, GUARD_CONFIGURATION) && lr->raft.configuration_uncommitted_index <= index)
        lr->raft.configuration_uncommitted_index = 0;
}

/* The index at which the message would truncate a configuration away: the core must be closed, truncated on
 * disk and loaded again before it gets the message. 0: it would not. */
uint64_t guard_configuration_rollback(struct libraft *lr, const struct message *message)
{
    const struct append_entries *a = &message->append_entries;
    if (!guard_on(lr, GUARD_CONFIGURATION) || message->type != MESSAGE_APPEND_ENTRIES ||
        message->term < lr->raft.current_term || lr->raft.state == RAFT_LEADER)
        return 0;
    for (unsigned i = 0; i < a->n_entries; i++) {
        uint64_t index = a->prev_log_index + 1 + i;
        uint64_t term = libraft_term_at(lr, index);
        if (term == 0)
            return 0;
        if (term == a->entries[i].term)
            continue;
        if (lr->raft.configuration_uncommitted_index < index && lr->raft.configuration_index < index)
            return 0;
        /* Never below what is committed: that would be the core's own shut-down case. */
        if (index <= lr->raft.commit_index)
            return 0;
        count(lr, GUARD_CONFIGURATION);
        return index;
    }
    return 0;
}

/* ---- G11: small ones ---- */

/* Defect: the reject of a pre-vote may carry a term older than our own, and the candidate never catches up.
 */
void guard_prevote_term(struct libraft *lr, struct raft_request_vote_result *result)
{
    if (!guard_on(lr, GUARD_PREVOTE_TERM) || result->pre_vote != raft_tribool_true || result->vote_granted)
        return;
    if (result->term >= lr->raft.current_term)
        return;
    count(lr, GUARD_PREVOTE_TERM);
    result->term = lr->raft.current_term;
}

/* Defect: the only voter elects itself without a new term, and could then write another entry at an index of
 * the same term. True: load with the next term. */
bool guard_single_voter(struct libraft *lr, const struct raft_configuration *configuration)
{
    unsigned voters = 0;
    bool self = false;
    for (unsigned i = 0; i < configuration->n; i++) {
        if (configuration->servers[i].role != RAFT_VOTER)
            continue;
        voters++;
        self = self || configuration->servers[i].id == lr->consensus->options.node_id;
    }
    if (!guard_on(lr, GUARD_SINGLE_VOTER) || voters != 1 || !self)
        return false;
    count(lr, GUARD_SINGLE_VOTER);
    return true;
}

/* ---- G12: retry at once ----
 *
 * Defect: while probing, a leader sends one message per heartbeat, so that a follower that lacks a few
 * entries costs it two heartbeats before the first commit. */
void guard_retry_at_once(struct libraft *lr, const struct message *message)
{
    if (!guard_on(lr, GUARD_RETRY_AT_ONCE) || message->type != MESSAGE_APPEND_ENTRIES_RESULT ||
        message->append_entries_result.rejected == 0 || lr->raft.state != RAFT_LEADER)
        return;
    struct raft_progress *progress = instance_progress(lr, message->peer);
    if (!progress)
        return;
    count(lr, GUARD_RETRY_AT_ONCE);
    progress->last_send = 0;
}

/* ---- G13: the log's start ----
 *
 * Defect: the core takes entries that it has compacted for missing ones. A message that begins at the very
 * first entry, where nothing is compared, is appended behind its last entry under wrong indices, and the core
 * dies of it and frees its memory twice; one that begins a little later is refused, and the leader steps back
 * until it begins at the first.
 *
 * What the own snapshot covers is committed, so that a leader of this term has the same: it is cut off. An
 * entry of a newer term than the snapshot's down there shows that this leader has something else; the core
 * then sees the contradiction with what is committed, and stops. */

static bool begins_below_memory(const struct libraft *lr, const struct append_entries *a)
{
    uint64_t offset = lr->raft.log.offset;
    return offset > 0 && a->prev_log_index <= offset && a->prev_log_index < lr->raft.log.snapshot.last_index;
}

/* Nobody may commit what the message does not prove. */
static void cap_commit(struct append_entries *a)
{
    if (a->leader_commit > a->prev_log_index + a->n_entries)
        a->leader_commit = a->prev_log_index + a->n_entries;
}

void guard_log_start(struct libraft *lr, struct message *message)
{
    struct append_entries *a = &message->append_entries;
    if (!guard_on(lr, GUARD_LOG_START) || message->type != MESSAGE_APPEND_ENTRIES ||
        message->term < lr->raft.current_term || !begins_below_memory(lr, a))
        return;
    count(lr, GUARD_LOG_START);
    uint64_t covered = lr->raft.log.snapshot.last_index - a->prev_log_index;
    unsigned n = a->n_entries < covered ? a->n_entries : (unsigned)covered;
    uint64_t term = n > 0 ? a->entries[n - 1].term : a->prev_log_term;
    if (n < covered && term <= lr->raft.log.snapshot.last_term)
        term = lr->raft.log.snapshot.last_term; /* it ends before the snapshot: no more to compare */
    message_drop_entries(message, n);
    a->prev_log_index = lr->raft.log.snapshot.last_index;
    a->prev_log_term = term;
    cap_commit(a);
}

/* ---- no window ----
 *
 * Defect: a leader sends what there is, whether the last is answered or not, and a follower takes all of it:
 * while its disk stands still or is full, its memory fills. Beyond a bound, a group that waits for the disk
 * takes a message for a heartbeat. The leader notices when it sends the next one, and tries again, or sends
 * files, until there is room. Groups whose files have space left go on: one may bring the news of what to
 * delete. Beyond twice the bound they take only what is small, for there may be thousands of them. */

static bool is_small(const struct append_entries *a)
{
    enum { SMALL_BYTES = 64 << 10 };
    size_t bytes = 0;
    for (unsigned i = 0; i < a->n_entries && bytes <= SMALL_BYTES; i++)
        bytes += a->entries[i].bytes.size;
    return bytes <= SMALL_BYTES;
}

static bool has_room(const struct libraft *lr, const struct append_entries *a)
{
    const uint64_t unstored = lr->consensus->unstored_bytes;
    const uint64_t most = lr->consensus->options.entry_memory_total_bytes;
    return unstored <= most / 2 || (lr->inflight == 0 && (unstored <= most || is_small(a)));
}

void guard_window(const struct libraft *lr, struct message *message)
{
    struct append_entries *a = &message->append_entries;
    if (message->type != MESSAGE_APPEND_ENTRIES || a->n_entries == 0 || has_room(lr, a))
        return;
    message_drop_entries(message, a->n_entries);
    cap_commit(a);
}

/* ---- hold until durable ----
 *
 * set_term and set_vote return at once; nothing that was said on their ground may be heard before they are on
 * disk. True: hold outgoing messages back. */
bool guard_hold_until_durable(struct libraft *lr)
{
    if (!guard_on(lr, GUARD_HOLD_UNTIL_DURABLE) ||
        journal_durable(lr->consensus->options.journal) >= lr->group->hard_sequence)
        return false;
    count(lr, GUARD_HOLD_UNTIL_DURABLE);
    return true;
}
