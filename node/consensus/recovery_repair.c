/* A corrupt replica may have lost entries that it had acknowledged, so its vote could elect a leader that
 * lacks them. It neither votes nor campaigns until it has applied everything that a ready leader announced as
 * committed after the replica was opened.
 *
 * The leader must first discard this replica's match index (leader_reset_follower). It does so when the link
 * to a restarted process comes up or, if only the replica was reopened, on the replica's first rejection. The
 * announced commit index therefore counts only from the first AppendEntries that the replica accepts. Before
 * that, the leader may still rely on the lost entries.
 *
 * There are two exceptions:
 * - If the replica knows where its log ended, all acknowledged entries are at or before that position. It
 *   votes as it would have with its complete log: for any candidate whose log is at least as up to date. Once
 *   its own durable log is that up to date, it lacks nothing and is repaired, even without a leader. So it is
 *   if all other voters report that they never had an entry after its last: the lost ones were not committed.
 * - In a Raft group of two, the other replica has every committed entry, unless it is corrupt too and then
 *   does not campaign. The corrupt replica votes for the other one, and discards the entries that the other
 *   one lacks.
 *
 * A replica with a doubtful tail is not corrupt, but a leader ends its doubt in the same way
 * (recovery_doubt.h). */
#include "node/consensus/recovery_repair.h"
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery_set_aside.h"
#include "node/env/sabotage.h"
#include "node/storage/journal/journal_doubt.h"
#include "proto/util/minmax.h"

bool repair_is_pending(const struct raft_group *g)
{
    return raft_group_is_damaged(g) || doubt_exists(g);
}

/* A replica that awaits a patch may not have loaded its integrity, so this asks the journal. */
uint64_t repair_highest_index(const struct raft_group *g)
{
    const struct journal *journal = g->consensus->options.journal;
    struct journal_group state;
    journal_get(journal, g->id, &state);
    const uint64_t end = raft_group_is_running(g) ? libraft_last_index(g->libraft) : g->patching.end_index;
    if (end == 0 || (state.corrupt && state.known_end_index == 0) ||
        (raft_group_is_running(g) && !raft_group_joined(g)))
        return 0;

    return max_u64(end, max_u64(state.known_end_index, journal_get_doubt(journal, g->id).index));
}

void repair_note_end(struct raft_group *g, uint64_t term, uint64_t index)
{
    struct journal *journal = g->consensus->options.journal;
    struct journal_group recorded;
    replica_states_note_damage(&g->states, INTEGRITY_CORRUPT);
    g->repair.sequence = journal_put_corrupt_with_end(journal, g->id, term, index);
    journal_get(journal, g->id, &recorded);
    g->repair.known_end_term = recorded.known_end_term;
    g->repair.known_end_index = recorded.known_end_index;
    g->repair.target_term = 0;
    FOLLOWERS_FOREACH (f, &g->followers)
        f->report_expires_ms = 0; /* The report may be older than the entries that are discarded. */
}

void repair_accept_log(struct raft_group *g)
{
    g->repair = (struct repair){.sequence = journal_put_corrupt(g->consensus->options.journal, g->id, false)};
    g->doubt = (struct tail_doubt){0};
    if (!sm_is(&g->states.integrity, INTEGRITY_INTACT))
        sm_move(&g->states.integrity, INTEGRITY_INTACT);
}

/* Returns the index of this replica's first entry that the candidate cannot have, or 0. */
static uint64_t first_index_beyond_candidate(struct raft_group *g, const struct request_vote *vote)
{
    uint64_t index = libraft_last_index(g->libraft);
    if (libraft_term_at(g->libraft, index) < vote->last_log_term)
        return 0;
    while (index > 1 && libraft_term_at(g->libraft, index - 1) > vote->last_log_term)
        index--;
    if (libraft_term_at(g->libraft, index) == vote->last_log_term)
        index = vote->last_log_index + 1;
    return index <= libraft_last_index(g->libraft) ? index : 0;
}

/* A partition's replica on a replaced disk is marked as wiped, and does not campaign. So a candidate with
 * only the first entry shows that the partition has never had a leader, unless this replica knows better. */
static bool is_first_election(const struct raft_group *g, const struct request_vote *vote)
{
    return !g->detects_wiped_disk && raft_group_is_wiped(g) && vote->last_log_index == FIRST_INDEX &&
           libraft_last_index(g->libraft) <= FIRST_INDEX;
}

/* Returns true if this corrupt replica may vote for the only other replica of its Raft group. Except in a
 * first election, an empty candidate gets no vote, because its disk was replaced. If this replica has entries
 * that the candidate lacks, libraft would reject the vote. Those entries were never committed, so a reload
 * removes them, and the candidate's next request succeeds. */
static bool may_vote_in_pair(struct raft_group *g, const struct message *message)
{
    const struct request_vote *vote = &message->request_vote;
    if (!members_is_pair_with(g, message) ||
        (vote->last_log_index <= FIRST_INDEX && !is_first_election(g, vote)))
        return false;
    uint64_t beyond = first_index_beyond_candidate(g, vote);
    if (beyond == 0)
        return true;
    if (beyond > libraft_commit_index(g->libraft) && raft_group_leader(g) == 0 && g->reload.from_index == 0 &&
        !g->catchup)
        g->reload.from_index = beyond;
    return false;
}

/* Returns true if a log that ends at (term, index) is at least as up to date as this one was before the
 * corruption (Raft paper, 5.4.1). */
static bool covers_known_end(const struct repair *repair, uint64_t term, uint64_t index)
{
    return repair->known_end_index != 0 &&
           (term > repair->known_end_term ||
            (term == repair->known_end_term && index >= repair->known_end_index));
}

bool repair_rejects(struct raft_group *g, const struct message *message)
{
    if (!repair_is_pending(g) || env_sabotaged(raft_group_env(g), SABOTAGE_CORRUPT_REPLICA_VOTES))
        return false;
    if (message->type == MESSAGE_REQUEST_VOTE && message->forced) {
        set_aside_keep(g); /* The candidate may lack what this replica has lost. */
        return false;
    }
    if (message->type != MESSAGE_REQUEST_VOTE)
        return message->type == MESSAGE_TIMEOUT_NOW;
    /* libraft additionally compares the candidate's log with the entries received since the corruption. */
    const struct request_vote *vote = &message->request_vote;
    if (doubt_exists(g) && !doubt_is_covered_by(g, vote->last_log_term, vote->last_log_index))
        return !raft_group_is_damaged(g) || !may_vote_in_pair(g, message);
    return raft_group_is_damaged(g) && !doubt_is_lost_tail(g) &&
           !covers_known_end(&g->repair, vote->last_log_term, vote->last_log_index) &&
           !may_vote_in_pair(g, message);
}

static bool will_accept(struct raft_group *g, const struct append_entries *a)
{
    return a->prev_log_index <= libraft_commit_index(g->libraft) ||
           libraft_term_at(g->libraft, a->prev_log_index) == a->prev_log_term;
}

/* A link preserves message order, so a follower that rejects an entry that it acknowledged in this term has
 * lost it. libraft would ignore the rejection as stale, and would send nothing until the next append. */
void repair_note_rejection(struct raft_group *g, const struct message *message)
{
    const struct append_entries_result *result = &message->append_entries_result;
    if (result->rejected != 0 && message->term == libraft_term(g->libraft) &&
        libraft_match_index(g->libraft, message->peer) >= result->rejected)
        leader_reset_follower(g, message->peer);
}

void repair_note_commit(struct raft_group *g, const struct message *message)
{
    if (!repair_is_pending(g) || !uninitialized_trusts_commit(g, message))
        return;
    /* A leader's commit index never decreases. If this one is below the target, the target came from a forged
     * message and is replaced. */
    bool has_target = g->repair.target_term == message->term && g->repair.target_commit <= message->commit;
    if (has_target || !will_accept(g, &message->append_entries))
        return;
    g->repair.target_term = message->term;
    g->repair.target_commit = message->commit;
}

/* Logs an error periodically while a corrupt replica has no leader. If a majority is corrupt, the wait lasts
 * until an operator intervenes, because continuing automatically would silently lose acknowledged records. */
void repair_tick(struct raft_group *g)
{
    enum { FIRST_ALARM_MS = 5000, REPEAT_MS = 60000 };
    uint64_t now_ms = env_now_ms(raft_group_env(g));
    if (!repair_is_pending(g) || raft_group_leader(g) != 0 ||
        !raft_group_has_voter(g, g->consensus->options.node_id)) {
        g->repair.alarm_ms = 0;
    } else if (g->repair.alarm_ms == 0) {
        g->repair.alarm_ms = now_ms + FIRST_ALARM_MS;
    } else if (now_ms >= g->repair.alarm_ms) {
        g->repair.alarm_ms = now_ms + REPEAT_MS;
        LOG(g->consensus->options.logger, LOG_ERROR,
            raft_group_is_damaged(g)
                ? "a corrupt replica waits for a leader to repair it: start the nodes of its other replicas; "
                  "if a majority of them is corrupt, do not restore an older backup, and see "
                  "docs/how-to/repair-corruption.md"
                : "a replica cannot tell whether it had acknowledged its last, invalid write: start the "
                  "nodes of its other replicas, or run flotillad --drop-doubtful-writes on this node; see "
                  "docs/how-to/repair-corruption.md#a-doubtful-last-write",
            "group=%s", g->name);
    }
}

static bool has_applied_target(const struct raft_group *g)
{
    const struct libraft *lr = g->libraft;
    return g->repair.target_term != 0 && g->repair.target_term == libraft_term(lr) &&
           libraft_applied_index(lr) >= g->repair.target_commit &&
           libraft_term_at(lr, libraft_commit_index(lr)) == libraft_term(lr);
}

/* Returns true if the reports show that no majority has stored an entry after `index`. The voters are unknown
 * if a configuration is among the lost entries. */
static bool is_uncommitted_after(const struct raft_group *g, uint64_t index)
{
    struct journal_group state;
    FOLLOWERS_FOREACH (f, &g->followers)
        if (f->is_voter &&
            (f->report_expires_ms == 0 || f->report.highest_index == 0 || f->report.highest_index > index))
            return false;

    journal_get(g->consensus->options.journal, g->id, &state);
    return g->members.voter_count > 1 && state.members.index <= g->members.index &&
           state.commit_index <= index;
}

/* A requested reload is about to discard entries, so the log does not count until it has happened. */
static bool has_stored_all_committed(const struct raft_group *g)
{
    uint64_t last = libraft_last_index(g->libraft);
    return g->reload.from_index == 0 && !libraft_is_writing(g->libraft) &&
           log_durable_index(g->log) >= last &&
           (covers_known_end(&g->repair, libraft_term_at(g->libraft, last), last) ||
            (g->repair.known_end_index != 0 && is_uncommitted_after(g, last)));
}

static bool lacks_nothing(const struct raft_group *g)
{
    if (doubt_exists(g) && !doubt_is_settled(g))
        return false;
    return !raft_group_is_damaged(g) || doubt_is_lost_tail(g) || has_stored_all_committed(g);
}

void repair_advance(struct raft_group *g)
{
    if (!repair_is_pending(g) || !raft_group_is_running(g) || raft_group_has_failed(g) ||
        libraft_state(g->libraft) != LIBRAFT_FOLLOWER || g->catchup)
        return;
    if (libraft_applied_index(g->libraft) < libraft_restored_index(g->libraft) ||
        !(has_applied_target(g) || lacks_nothing(g)))
        return;

    if (doubt_exists(g) && g->members.voter_count == 1 && raft_group_leader(g) == 0) {
        /* An only voter may elect itself only at a start (guard_single_voter). */
        g->reload.from_index = libraft_last_index(g->libraft) + 1;
        g->drive.needs_pass = true;
    }
    if (!raft_group_is_damaged(g)) {
        doubt_clear(g);
        return;
    }

    /* A replica that has just been added loses nothing, so its first filling is no reason for a warning. */
    bool is_voter = raft_group_has_voter(g, g->consensus->options.node_id);
    uninitialized_note_repaired(g);
    sm_move(&g->states.integrity, INTEGRITY_INTACT);
    g->repair.known_end_term = g->repair.known_end_index = 0;
    g->repair.sequence = journal_put_corrupt(g->consensus->options.journal, g->id, false);

    if (!is_voter) {
        /* The leader promotes it upon this response, which therefore waits for the record. */
        raft_group_await_record(g, g->repair.sequence);
        libraft_acknowledge(g->libraft);
    }
    LOG(g->consensus->options.logger, is_voter ? LOG_WARN : LOG_INFO,
        is_voter ? "replica is repaired" : "learner has caught up", "group=%s term=%llu commit=%llu", g->name,
        (unsigned long long)libraft_term(g->libraft), (unsigned long long)libraft_commit_index(g->libraft));
}
