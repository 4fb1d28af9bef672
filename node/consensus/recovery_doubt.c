/* Decides which logs cover a doubtful or lost tail; see recovery_doubt.h. */
#include "node/consensus/recovery_doubt.h"
#include "node/consensus/lost_entries.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include "node/storage/journal/journal_doubt.h"
#include "node/storage/journal/journal_reports.h"
#include "proto/util/minmax.h"

static struct journal_doubt doubt_of(const struct raft_group *g)
{
    return g->doubt.may_exist ? journal_get_doubt(g->consensus->options.journal, g->id)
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
    g->doubt.may_exist = g->doubt.has_judged_tails = false;
    (void)journal_clear_doubt(g->consensus->options.journal, g->id);
}

/* An only replica has no peer to ask, and every replica can write the first entry again. */
void doubt_note_opened(struct raft_group *g)
{
    g->doubt.may_exist = journal_get_doubt(g->consensus->options.journal, g->id).index != 0;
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

/* What the voters have reported, including this replica if it votes. */
struct tally {
    unsigned responding;
    unsigned unknown_ends; /* The voters whose logs may have been longer than anything shows. */
    uint32_t missing;      /* A node whose report is still needed, or 0. */
    bool is_complete;      /* True if no unheard voter can exist. */
    uint64_t longest;      /* The highest last index. */
    uint64_t term, index;  /* The end of the most up-to-date log of a peer. */
};

static void add_report(struct tally *t, const struct follower *f)
{
    t->responding += f->is_voter;
    t->unknown_ends += f->is_voter && (f->is_wiped || f->report.end_is_unknown);

    /* A wiped replica never campaigns, and the entries that only it has were not counted as stored. */
    if (f->is_wiped)
        return;
    t->longest = max_u64(t->longest, f->report.last_index);
    if (!reaches(t->term, t->index, f->report.last_term, f->report.last_index)) {
        t->term = f->report.last_term;
        t->index = f->report.last_index;
    }
}

/* If a configuration is among the lost entries, a learner may have become a voter. A last write has at most
 * one, because a change waits until every voter has stored the previous one. A lost tail can have any number,
 * so its voters are then unknown. */
static struct tally count_reports(const struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    bool lacks_members = state.members.index > g->members.index;
    bool votes = raft_group_has_voter(g, g->consensus->options.node_id);
    struct tally t = {.responding = votes,
                      .unknown_ends = votes && doubt_is_lost_tail(g),
                      .longest = libraft_last_index(g->libraft)};

    FOLLOWERS_FOREACH (f, &g->followers) {
        if (!f->is_voter && !(lacks_members && members_may_vote(g, f->node_id)))
            continue;
        if (f->report_expires_ms != 0)
            add_report(&t, f);
        else if (survey_has_moved_away(g, f->node_id))
            t.unknown_ends += f->is_voter;
        else
            t.missing = f->node_id;
    }

    t.is_complete = t.missing == 0 && !members_is_only_voter(g) && !(lacks_members && doubt_is_lost_tail(g));
    return t;
}

static bool all_tails_are_lost(const struct raft_group *g, const struct tally *t)
{
    return doubt_is_lost_tail(g) && t->unknown_ends == g->members.voter_count;
}

/* Returns true if the reports prove that a log that ends at (term, index) lacks nothing that a voter has, and
 * nothing shows that further entries existed. Only an operator may give those up. */
static bool covers_reports(const struct raft_group *g, uint64_t term, uint64_t index)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    const struct tally t = count_reports(g);

    return t.is_complete && reaches(term, index, t.term, t.index) && !all_tails_are_lost(g, &t) &&
           t.longest >= doubt_of(g).synced_index &&
           reaches(term, index, state.commit_term, state.commit_index);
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

uint32_t raft_group_awaited_voter(const struct raft_group *g)
{
    if (!raft_group_is_running(g) || !doubt_exists(g) || doubt_is_lost_tail(g) || raft_group_leader(g) != 0 ||
        !raft_group_has_voter(g, g->consensus->options.node_id))
        return 0;

    const struct tally t = count_reports(g);
    return members_is_majority(&g->members, t.responding) ? t.missing : 0;
}

/* ---- entries that may have been committed, and have no copy ---- */

/* The metadata log has no offsets, and its flag means a loss in the whole cluster. */
static bool can_begin_skip(const struct raft_group *g)
{
    return raft_group_is_running(g) && g->callbacks->next_offset != NULL && !g->leader.must_skip;
}

/* The partition continues only after a replica with a lost tail has all reports, so that replica records the
 * loss first. If no voter is intact, offer_lost_tail reports it instead. */
static void report_uncertain_tail(struct raft_group *g, const struct tally *t)
{
    if (!t->is_complete || g->doubt.has_judged_tails)
        return;
    g->doubt.has_judged_tails = true;
    if (all_tails_are_lost(g, t) || env_sabotaged(raft_group_env(g), SABOTAGE_LOSS_FORGOTTEN))
        return;

    struct journal *journal = g->consensus->options.journal;
    if (journal_get_cut(journal, g->id).id == 0)
        journal_put_cut(journal, g->id,
                        (struct journal_cut){2 * (raft_group_term(g) + 1), log_end_offset(g->log)});
    if (g->callbacks->gives_up != NULL)
        (void)g->callbacks->gives_up(g->data, &(struct lost_entries){.is_final = true}, NULL);
}

void doubt_note_reports(struct raft_group *g)
{
    if (!doubt_is_lost_tail(g) || !raft_group_is_running(g) || g->callbacks->next_offset == NULL)
        return;
    const struct tally t = count_reports(g);
    if (!members_is_majority(&g->members, t.unknown_ends))
        return;

    report_uncertain_tail(g, &t);
    if (g->leader.must_skip)
        return;

    LOG(g->consensus->options.logger, LOG_ERROR,
        "most replicas have lost the end of their logs, so the latest records may have no copy", "group=%s",
        g->name);
    leader_note_loss(g);
}

/* Every majority includes a replica with a lost tail, and that has the flag: it has either counted the others
 * itself, or one of them has settled earlier and reports the flag instead of its unknown end. */
void doubt_inherit_skip(struct raft_group *g, const struct message *message)
{
    if (!message->must_skip || !can_begin_skip(g) || raft_group_leader(g) != 0)
        return;

    if (message->type == MESSAGE_SURVEY_RESULT ? doubt_is_lost_tail(g)
                                               : message->request_vote_result.vote_granted)
        leader_note_loss(g);
}

/* The replica with the most up-to-date log reports the loss. Once that is accepted, it forces a recovery. */
static void offer_lost_tail(struct raft_group *g)
{
    enum { INTERVAL_MS = 1000 };
    const uint64_t now_ms = env_now_ms(raft_group_env(g)), last = libraft_last_index(g->libraft);
    if (g->callbacks->gives_up == NULL || g->survey.mark != JOURNAL_MARK_NONE || now_ms < g->doubt.give_up_ms)
        return;

    const struct tally t = count_reports(g);
    if (!t.is_complete || !all_tails_are_lost(g, &t) ||
        !reaches(libraft_term_at(g->libraft, last), last, t.term, t.index))
        return;

    struct bytes markers = {0}; /* The next leader writes them, as after any lost tail. */
    struct lost_entries lost = {.first_index = last + 1,
                                .end_index = last + 2,
                                .first_offset = log_end_offset(g->log),
                                .end_offset = -1};
    g->doubt.give_up_ms = now_ms + INTERVAL_MS;
    if (g->callbacks->gives_up(g->data, &lost, &markers)) {
        leader_note_loss(g);
        g->survey.mark = JOURNAL_MARK_RECOVER;
        journal_put_mark(g->consensus->options.journal, g->id, g->survey.mark);
    }
    bytes_close(&markers);
}

void doubt_tick(struct raft_group *g)
{
    if (raft_group_leader(g) != 0 || raft_group_has_failed(g))
        return;

    if (doubt_exists(g) || g->repair.known_end_index != 0)
        survey_request_reports(g);
    if (!doubt_exists(g))
        return;

    doubt_note_reports(g); /* A voter may have been removed since the last report. */
    offer_lost_tail(g);
}
