/* Guards: workarounds for the defects of libraft 0.15.0, which is neither safe nor live without them. Each
 * section describes one defect. A guard can be disabled (enum consensus_guard) to prove that the simulator
 * detects its defect. */
#include "node/consensus/libraft_guards.h"
#include "node/consensus/libraft_instance.h"
#include "node/env/sabotage.h"

static bool guard_on(const struct libraft *lr, enum consensus_guard guard)
{
    return !SABOTAGE_IS_BUILT || (lr->consensus->options.guards & guard) != 0;
}

static void count(struct libraft *lr, enum consensus_guard guard)
{
    lr->consensus->guard_counts[__builtin_ctz((unsigned)guard)]++;
}

/* ---- G1: acknowledgement cap ----
 *
 * Defect: a follower's success response carries the last index that it has stored. A stale suffix from an
 * older term thus counts as a match, and committed entries diverge. The guard caps the response at `match`,
 * the highest prev_log_index + n_entries of the AppendEntries accepted in this term.
 *
 * Second defect: if a message from an older term starts at the beginning of the log, its rejection has
 * `rejected` = 0 and is indistinguishable from a success. The guard marks it as a rejection. Otherwise the
 * cap would drop it, and the old leader would never learn the newer term and would continue without this
 * replica. */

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

/* Caps the acknowledged index in `result`. Returns false if the response must not be sent. */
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
    if (!list_empty(&lr->ahead) && lr->stored_index < cap)
        cap = lr->stored_index; /* libraft takes more entries for stored (libraft_quorum.c). */
    if (result->last_log_index > cap) {
        count(lr, GUARD_ACK_CAP);
        result->last_log_index = cap;
    }
    return cap != 0;
}

/* ---- G2: own-term commit ----
 *
 * Defect: a leader commits entries of older terms by counting replicas (figure 8 of the Raft paper). A new
 * leader therefore appends a barrier immediately, and the guard delays all responses until the barrier is
 * stored. For a limited time, a delayed response still counts as contact with the follower; otherwise a
 * leader with a busy disk would step down. */

static bool barrier_is_stored(const struct libraft *lr)
{
    uint64_t index = lr->group->leader.barrier_index;
    return index != 0 && lr->raft.last_stored >= index;
}

bool guard_releases_results(const struct libraft *lr)
{
    return lr->raft.state != RAFT_LEADER || barrier_is_stored(lr);
}

static void record_contact(struct libraft *lr, const struct message *message)
{
    enum { TIMEOUTS = 8 };
    struct raft_progress *progress = instance_progress(lr, message->peer);
    uint64_t leads_ms = env_now_ms(lr->env) - lr->group->leader.since_ms;
    if (progress && leads_ms < TIMEOUTS * raft_clock_timeout_ms(&lr->consensus->peers) +
                                   election_disk_delay_ms(lr->group))
        progress->recent_recv = true;
}

bool guard_own_term_commit(struct libraft *lr, const struct message *message)
{
    if (!guard_on(lr, GUARD_OWN_TERM_COMMIT) || message->type != MESSAGE_APPEND_ENTRIES_RESULT)
        return false;
    if (lr->raft.state != RAFT_LEADER || message->term != lr->raft.current_term || barrier_is_stored(lr))
        return false;
    record_contact(lr, message);
    count(lr, GUARD_OWN_TERM_COMMIT);
    return true;
}

/* ---- G3: term hold ----
 *
 * Defect: if the term changes while an append is in flight, libraft sends that append's acknowledgement to
 * the new leader. It also votes on the basis of entries that are not durable. The guard delays messages with
 * a newer term until all pending writes are complete. */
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
 * Defect: a follower that campaigns while its appends are in flight claims entries that a crash could lose.
 * Returns true if the tick must be skipped. */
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
 * Defect: a leader tries to commit only its own last stored index, never a lower one. Under steady load that
 * index is always ahead of the followers, so nothing commits until the load pauses. The guard reports an
 * append as complete only once a majority has it. Returns true if the completion must be delayed. */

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
 * Defect: after a log conflict, the leader backs off by only one index per heartbeat. The guard makes the
 * follower report its commit index, where the logs are certain to match. */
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
 * Defect: during a leadership transfer, libraft can grant a second vote in the same term. The guard drops the
 * second candidate's request. */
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
 * Defect: libraft assumes that a snapshot contains all the data that it covers, and acknowledges that data as
 * soon as the snapshot is installed. Our snapshots are only metadata; the records are in the leader's segment
 * files. They must be fetched before libraft receives the snapshot. */
bool guard_install(struct libraft *lr)
{
    if (!guard_on(lr, GUARD_INSTALL))
        return false;
    count(lr, GUARD_INSTALL);
    return true;
}

/* libraft's log is empty during an install, so it must not receive another snapshot or a TimeoutNow then. */
bool guard_during_install(const struct libraft *lr, const struct message *message)
{
    return (message->type == MESSAGE_TIMEOUT_NOW && (lr->group->catchup || lr->put.req)) ||
           (message->type == MESSAGE_INSTALL_SNAPSHOT && lr->put.req);
}

/* ---- G9: configuration ----
 *
 * Defect: if libraft rolls back a configuration entry after compaction, it crashes or uses the wrong
 * configuration. */

/* Returns true if the snapshot must be postponed, because a configuration is uncommitted or unapplied. */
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

/* Second defect: at a start, libraft takes the newest configuration for committed, and applying an older one
 * then moves its index back. The other checks of this guard would miss that configuration. */
void guard_configuration_started(struct libraft *lr)
{
    if (guard_on(lr, GUARD_CONFIGURATION) && lr->raft.configuration_index > lr->raft.commit_index &&
        !env_sabotaged(lr->env, SABOTAGE_START_COMMITS_MEMBERS))
        lr->raft.configuration_uncommitted_index = lr->raft.configuration_index;
}

/* An install replaces the entire log, and with it any uncommitted configuration. */
void guard_configuration_installed(struct libraft *lr)
{
    if (guard_on(lr, GUARD_CONFIGURATION))
        lr->raft.configuration_uncommitted_index = 0;
}

uint64_t guard_configuration_rollback(struct libraft *lr, const struct message *message)
{
    const struct append_entries *a = &message->append_entries;
    if (!guard_on(lr, GUARD_CONFIGURATION) || message->type != MESSAGE_APPEND_ENTRIES ||
        message->term < lr->raft.current_term)
        return 0;
    /* A leader is not exempt: libraft steps down and rolls back in one call. */
    if (lr->raft.state == RAFT_LEADER && env_sabotaged(lr->env, SABOTAGE_DEPOSED_ROLLS_BACK))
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
        /* Never truncate committed entries. libraft shuts itself down on such a conflict. */
        if (index <= lr->raft.commit_index)
            return 0;
        count(lr, GUARD_CONFIGURATION);
        return index;
    }
    return 0;
}

/* ---- G11: term fixes ---- */

/* Defect: the rejection of a pre-vote may carry a term older than this replica's, so the candidate never
 * learns the current term. The guard puts the current term into the response. */
void guard_prevote_term(struct libraft *lr, struct raft_request_vote_result *result)
{
    if (!guard_on(lr, GUARD_PREVOTE_TERM) || result->pre_vote != raft_tribool_true || result->vote_granted)
        return;
    if (result->term >= lr->raft.current_term)
        return;
    count(lr, GUARD_PREVOTE_TERM);
    result->term = lr->raft.current_term;
}

/* Defect: the only voter elects itself without starting a new term, so it could write a different entry with
 * the same index and term. Returns true if the term must be incremented at load.
 *
 * The log of a corrupt replica, or of one that is being filled, may end at a time when it was the only voter.
 * libraft would elect it inside raft_start, so until that call has returned, the instance has an id that no
 * member can have. libraft asserts that it is not 0. */
bool guard_single_voter(struct libraft *lr, const struct raft_configuration *configuration)
{
    if (!guard_on(lr, GUARD_SINGLE_VOTER) || configuration_only_voter(configuration) != lr->raft.id)
        return false;
    count(lr, GUARD_SINGLE_VOTER);
    if (!repair_is_pending(lr->group) || only_replica_continues(lr->group))
        return true;

    lr->raft.id = UINT64_MAX;
    return false;
}

/* ---- G12: immediate retry ----
 *
 * Defect: while probing, a leader sends only one message per heartbeat. A follower that lacks a few entries
 * thus delays the first commit by two heartbeats. The guard lets the leader resend right after a
 * rejection. */
void guard_immediate_retry(struct libraft *lr, const struct message *message)
{
    if (!guard_on(lr, GUARD_IMMEDIATE_RETRY) || message->type != MESSAGE_APPEND_ENTRIES_RESULT ||
        message->append_entries_result.rejected == 0 || lr->raft.state != RAFT_LEADER)
        return;
    struct raft_progress *progress = instance_progress(lr, message->peer);
    if (!progress)
        return;
    count(lr, GUARD_IMMEDIATE_RETRY);
    progress->last_send = 0;
}

/* ---- G13: log start ----
 *
 * Defect: libraft treats compacted entries as missing. If an AppendEntries starts at index 1, there is no
 * previous entry to compare, so libraft appends the entries after its last one under wrong indexes, and then
 * crashes with a double free. If the message starts slightly later, libraft rejects it, and the leader backs
 * off until it reaches index 1.
 *
 * The entries that this replica's snapshot covers are committed, so a current leader has the same ones, and
 * the guard removes them from the message. If one of them has a newer term than the snapshot, the leader's
 * log differs. libraft then detects the conflict with committed entries, and stops. */

static bool begins_below_memory(const struct libraft *lr, const struct append_entries *a)
{
    uint64_t offset = lr->raft.log.offset;
    return offset > 0 && a->prev_log_index <= offset && a->prev_log_index < lr->raft.log.snapshot.last_index;
}

/* Caps the commit index at the message's last entry, because only that much of the log is verified. */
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
        /* The message ends before the snapshot does, so there is nothing left to compare. */
        term = lr->raft.log.snapshot.last_term;
    message_drop_entries(message, n);
    a->prev_log_index = lr->raft.log.snapshot.last_index;
    a->prev_log_term = term;
    cap_commit(a);
}

/* ---- G14: learner vote ----
 *
 * Defect: a replica votes only if its own configuration lists it as a voter. One that has not received its
 * promotion yet may be needed for a majority, and the Raft group then has no leader to deliver the promotion.
 * A replica that has lost its configuration has the same problem. Returns true if libraft must see a
 * configuration in which this follower votes while it handles the message. That is safe, because the
 * candidate counts only the voters of its own configuration (thesis 4.1). */
bool guard_learner_vote(struct libraft *lr, const struct message *message)
{
    if (!guard_on(lr, GUARD_LEARNER_VOTE) || message->type != MESSAGE_REQUEST_VOTE ||
        lr->raft.state != RAFT_FOLLOWER)
        return false;
    if (lr->raft.configuration.n > 0 && raft_group_has_voter(lr->group, (uint32_t)lr->raft.id))
        return false;
    count(lr, GUARD_LEARNER_VOTE);
    return true;
}

/* ---- G15: pre-vote retry ----
 *
 * Defect: only a candidate's first election has a pre-vote. If that election fails, every further timeout
 * starts a new term, even without a reachable majority. The guard runs before a tick, and makes the next
 * attempt begin with a pre-vote too (thesis 9.6). */
void guard_prevote_retry(struct libraft *lr)
{
    if (!guard_on(lr, GUARD_PREVOTE_RETRY) || lr->raft.state != RAFT_CANDIDATE || libraft_is_pre_voting(lr) ||
        raft_clock_ms(&lr->consensus->peers) < libraft_election_deadline_ms(lr))
        return;
    count(lr, GUARD_PREVOTE_RETRY);
    lr->raft.candidate_state.in_pre_vote = true;
}

/* ---- receive window ----
 *
 * Defect: libraft has no flow control. A leader sends without waiting for responses and a follower accepts
 * everything, so a follower with a stalled or full disk runs out of memory.
 *
 * Once the node's unwritten entries exceed half of unstored_bytes_max, a Raft group with pending writes
 * discards the entries of an AppendEntries and treats it as a heartbeat. The leader detects the gap with its
 * next message, and retries or starts a catch-up. Groups without pending writes continue, because one of them
 * may deliver the command that frees disk space. Above unstored_bytes_max they accept only small
 * messages, since there may be thousands of groups. */

static bool is_small(const struct append_entries *a)
{
    enum { SMALL_BYTES = 64 << 10 };
    size_t bytes = 0;
    for (unsigned i = 0; i < a->n_entries && bytes <= SMALL_BYTES; i++)
        bytes += a->entries[i].bytes.size;
    return bytes <= SMALL_BYTES;
}

static bool window_accepts(const struct libraft *lr, const struct append_entries *a)
{
    const uint64_t unstored = lr->consensus->unstored_bytes;
    const uint64_t limit_bytes = lr->consensus->options.unstored_bytes_max;
    return unstored <= limit_bytes / 2 || quorum_follower_runs_ahead(lr) ||
           (lr->inflight == 0 && (unstored <= limit_bytes || is_small(a)));
}

void guard_window(const struct libraft *lr, struct message *message)
{
    struct append_entries *a = &message->append_entries;
    if (message->type != MESSAGE_APPEND_ENTRIES || a->n_entries == 0 || window_accepts(lr, a))
        return;
    message_drop_entries(message, a->n_entries);
    cap_commit(a);
}

/* ---- hold until durable ----
 *
 * set_term and set_vote return before the journal is durable. Messages that depend on the new term or vote
 * must not leave the node until it is. */
bool guard_hold_until_durable(struct libraft *lr)
{
    if (!guard_on(lr, GUARD_HOLD_UNTIL_DURABLE) ||
        journal_durable(lr->consensus->options.journal) >= lr->group->hard_sequence)
        return false;
    count(lr, GUARD_HOLD_UNTIL_DURABLE);
    return true;
}
