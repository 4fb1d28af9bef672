/* Decides which logs cover a doubtful or lost tail; see doubt.h. */
#include "node/consensus/recovery/doubt.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include "node/storage/journal/journal_doubt.h"
#include "proto/util/minmax.h"

static struct journal_doubt doubt_of(const struct raft_group *g)
{
    return g->repair.may_doubt ? journal_get_doubt(g->consensus->options.journal, g->id)
                               : (struct journal_doubt){0};
}

bool doubt_exists(const struct raft_group *g)
{
    return doubt_of(g).index != 0;
}

bool doubt_is_lost_tail(const struct raft_group *g)
{
    return doubt_of(g).index == JOURNAL_DOUBT_UNBOUNDED;
}

void doubt_clear(struct raft_group *g)
{
    g->repair.may_doubt = false;
    (void)journal_clear_doubt(g->consensus->options.journal, g->id);
}

/* An only replica has no peer to ask, and every replica can write the first entry again. */
void doubt_note_opened(struct raft_group *g)
{
    g->repair.may_doubt = journal_get_doubt(g->consensus->options.journal, g->id).index != 0;
    if (!doubt_exists(g) || doubt_is_lost_tail(g))
        return;
    if (members_is_only_voter(g) || doubt_of(g).index <= FIRST_INDEX ||
        g->survey.mark == JOURNAL_MARK_RECOVER || env_sabotaged(raft_group_env(g), SABOTAGE_DOUBT_IGNORED))
        doubt_clear(g);
}

/* ---- the reports ---- */

static bool reaches(uint64_t term, uint64_t index, uint64_t end_term, uint64_t end_index)
{
    return term > end_term || (term == end_term && index >= end_index);
}

/* Returns true if the reports prove that a log that ends at (term, index) lacks nothing that a voter has.
 *
 * If a configuration is among the lost entries, a learner may have become a voter. A last write has at most
 * one, because a change waits until every voter has stored the previous one. A lost tail can have any number,
 * so its voters are then unknown. */
static bool covers_reports(const struct raft_group *g, uint64_t term, uint64_t index)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    bool lacks_members = state.members.index > g->members.index;
    if (members_is_only_voter(g) || (lacks_members && doubt_is_lost_tail(g)))
        return false;
    uint64_t longest = libraft_last_index(g->libraft);
    FOLLOWERS_FOREACH (f, &g->followers) {
        if (!f->is_voter && !(lacks_members && members_may_vote(g, f->node_id)))
            continue;
        if (f->report_expires_ms == 0 && survey_has_moved_away(g, f->node_id))
            continue;
        if (f->report_expires_ms == 0)
            return false;
        /* A wiped replica never campaigns, and the entries that only it has were not counted as stored. */
        if (f->is_wiped)
            continue;
        if (!reaches(term, index, f->report.last_term, f->report.last_index))
            return false;
        longest = max_u64(longest, f->report.last_index);
    }
    /* Otherwise entries are known to have no copy, and only an operator may give them up. */
    return longest >= doubt_of(g).synced_index && reaches(term, index, state.commit_term, state.commit_index);
}

bool doubt_is_covered_by(const struct raft_group *g, uint64_t term, uint64_t index)
{
    struct journal_doubt doubt = doubt_of(g);
    return reaches(term, index, doubt.term, doubt.index) || covers_reports(g, term, index);
}

/* The entries after the cut come from leaders, which have all committed ones. Reaching the index is therefore
 * enough, whatever the term. */
bool doubt_is_settled(const struct raft_group *g)
{
    uint64_t last = libraft_last_index(g->libraft);
    return last > 0 && g->reload.from_index == 0 && !libraft_is_writing(g->libraft) &&
           log_durable_index(g->log) >= last &&
           (last >= doubt_of(g).index || doubt_is_covered_by(g, libraft_term_at(g->libraft, last), last));
}

void doubt_tick(struct raft_group *g)
{
    if (doubt_exists(g) && raft_group_leader(g) == 0 && g->life.failed_status == 0)
        survey_request_reports(g);
}
