/* A damaged replica may have lost entries that it had acknowledged. Its vote could elect a leader without
 * them, so that it neither votes nor campaigns until it has stored everything that a leader announced as
 * committed after this process started, from a leader whose own term's barrier is among it. The leader
 * forgets what this node had acknowledged when the link to its new process comes up
 * (leader_reset_follower), before it sends anything over it; or, when the replica alone was opened again,
 * by its first refusal. What a leader announces counts from the first message on that is not refused: before
 * that one, it may still count on what is lost.
 *
 * While it is known where its log had ended, it need not abstain: what it may have acknowledged is at or
 * before that entry, so that it votes as it would have with all of its entries, for whoever has as much.
 *
 * Of two replicas the other one has everything that was ever committed, unless it is damaged itself, and then
 * it does not campaign. So the damaged one of two votes for the other, and gives up what it has beyond it. */
#include "node/consensus/recovery/repair.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"

void repair_note_end(struct raft_group *g, uint64_t term, uint64_t index)
{
    struct journal *journal = g->consensus->options.journal;
    struct journal_group on_record;
    g->repair.is_corrupt = true;
    g->repair.sequence = journal_put_damaged_before(journal, g->id, term, index);
    journal_get(journal, g->id, &on_record);
    g->repair.known_end_term = on_record.known_end_term;
    g->repair.known_end_index = on_record.known_end_index;
    g->repair.target_term = 0;
}

/* Without the first entry libraft has no configuration, and would not vote. */
static void enable_voting(struct raft_group *g)
{
    libraft_assume_voters(g->libraft, g->replicas, g->replica_count);
}

void repair_note_started(struct raft_group *g)
{
    if (g->repair.is_corrupt && (g->replica_count == 2 || g->repair.known_end_index != 0))
        enable_voting(g);
}

/* The first of its own entries that the candidate cannot have, or 0. */
static uint64_t first_beyond(struct raft_group *g, const struct request_vote *vote)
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

/* Of two replicas, and this is the damaged one. A candidate that knows nothing stands on a replaced disk.
 * What this one has beyond the candidate was never committed, but would make the core refuse the vote: it
 * goes, and the candidate will ask again. */
static bool votes_for_the_other(struct raft_group *g, const struct request_vote *vote)
{
    if (g->replica_count != 2 || vote->last_log_index <= FIRST_INDEX)
        return false;
    uint64_t beyond = first_beyond(g, vote);
    if (beyond == 0)
        return true;
    if (beyond > libraft_commit_index(g->libraft) && raft_group_leader(g) == 0 && g->reload.from_index == 0 &&
        !g->catchup)
        g->reload.from_index = beyond;
    return false;
}

/* The vote that the replica would give if it still had everything. Its core adds what it has got since. */
static bool has_all_of_it(const struct raft_group *g, const struct request_vote *vote)
{
    if (g->repair.known_end_index == 0)
        return false;
    return vote->last_log_term > g->repair.known_end_term ||
           (vote->last_log_term == g->repair.known_end_term &&
            vote->last_log_index >= g->repair.known_end_index);
}

bool repair_rejects(struct raft_group *g, const struct message *message)
{
    if (!g->repair.is_corrupt || env_sabotaged(raft_group_env(g), SABOTAGE_DAMAGED_VOTES))
        return false;
    if (message->type == MESSAGE_REQUEST_VOTE && message->forced) {
        enable_voting(g);
        return false;
    }
    if (message->type == MESSAGE_REQUEST_VOTE)
        return !has_all_of_it(g, &message->request_vote) && !votes_for_the_other(g, &message->request_vote);
    return message->type == MESSAGE_TIMEOUT_NOW;
}

static bool will_accept(struct raft_group *g, const struct append_entries *a)
{
    return a->prev_log_index <= libraft_commit_index(g->libraft) ||
           libraft_term_at(g->libraft, a->prev_log_index) == a->prev_log_term;
}

/* A link keeps the order of what it carries: who refuses what it has acknowledged in this term has lost it.
 * The core takes such a refusal for one that is late, and would wait until something new is written. */
void repair_note_rejection(struct raft_group *g, const struct message *message)
{
    const struct append_entries_result *result = &message->append_entries_result;
    if (result->rejected != 0 && message->term == libraft_term(g->libraft) &&
        libraft_match_index(g->libraft, message->peer) >= result->rejected)
        leader_reset_follower(g, message->peer);
}

void repair_note_commit(struct raft_group *g, const struct message *message)
{
    if (!g->repair.is_corrupt || !uninitialized_trusts_commit(g, message))
        return;
    /* A leader's commit index never decreases: if it seems to, the higher one was forged. */
    bool has_target = g->repair.target_term == message->term && g->repair.target_commit <= message->commit;
    if (has_target || !will_accept(g, &message->append_entries))
        return;
    g->repair.target_term = message->term;
    g->repair.target_commit = message->commit;
}

/* Without a leader it waits for ever. That may be a majority in the same state, where only a person can help:
 * to go on with what is left would lose records that were acknowledged, without a word.
 */
void repair_tick(struct raft_group *g)
{
    enum { PATIENCE_MS = 5000, REPEAT_MS = 60000 };
    uint64_t now_ms = env_now_ms(raft_group_env(g));
    if (!g->repair.is_corrupt || raft_group_leader(g) != 0) {
        g->repair.alarm_ms = 0;
    } else if (g->repair.alarm_ms == 0) {
        g->repair.alarm_ms = now_ms + PATIENCE_MS;
    } else if (now_ms >= g->repair.alarm_ms) {
        g->repair.alarm_ms = now_ms + REPEAT_MS;
        LOG(g->consensus->options.logger, LOG_ERROR,
            "a damaged replica waits for a leader to repair it: start the nodes of its other replicas; if a "
            "majority of them is damaged, put no older backup in place, and see 'A damaged majority' in "
            "docs/how-to/repair-corruption.md",
            "group=%s", g->name);
    }
}

void repair_advance(struct raft_group *g)
{
    if (!g->repair.is_corrupt || !g->running || g->life.failed_status != 0 ||
        libraft_state(g->libraft) != LIBRAFT_FOLLOWER || g->catchup)
        return;
    if (g->repair.target_term == 0 || g->repair.target_term != libraft_term(g->libraft) ||
        libraft_applied_index(g->libraft) < g->repair.target_commit ||
        libraft_applied_index(g->libraft) < libraft_apply_floor(g->libraft) ||
        libraft_term_at(g->libraft, libraft_commit_index(g->libraft)) != libraft_term(g->libraft))
        return;
    uninitialized_note_repaired(g);
    g->repair.is_corrupt = false;
    g->repair.known_end_term = g->repair.known_end_index = 0;
    g->repair.sequence = journal_put_damaged(g->consensus->options.journal, g->id, false);
    LOG(g->consensus->options.logger, LOG_WARN, "replica is repaired", "group=%s term=%llu commit=%llu",
        g->name, (unsigned long long)libraft_term(g->libraft),
        (unsigned long long)libraft_commit_index(g->libraft));
}
