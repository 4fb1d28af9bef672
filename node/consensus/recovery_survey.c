/* Polls the peers for their reports, and decides when a bootstrap or a forced recovery may proceed. */
#include "node/consensus/recovery_survey.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include "proto/node_id.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    REPORT_VALID_TIMEOUTS = 2,
    /* This delay gives a running peer time to connect and report its data. */
    FORCED_BOOTSTRAP_DELAY_MS = 5000,
    /* A forced recovery waits this long for the further cores of a host, which may not run at all. */
    CORE_WAIT_MS = 5000,
    FIRST_LOG_MS = 1500,
    REPEAT_LOG_MS = 30000,
};

static void clear_mark(struct raft_group *g)
{
    g->survey.mark = JOURNAL_MARK_NONE;
    journal_put_mark(g->consensus->options.journal, g->id, JOURNAL_MARK_NONE);
}

/* ---- reports ---- */

static bool only_learns(const struct raft_group *g)
{
    return !members_may_vote(g, g->consensus->options.node_id);
}

/* Returns the index of the last entry with which this replica competes in a forced recovery. */
static uint64_t reported_index(const struct raft_group *g)
{
    if (!only_learns(g))
        return libraft_last_index(g->libraft);
    return raft_group_joined(g) ? max_u64(g->contradiction.saved_commit, libraft_commit_index(g->libraft))
                                : 0;
}

/* Returns this replica's report. Barriers do not count as data: the cluster's first leader may crash right
 * after storing its barrier, and that must not keep the nodes from bootstrapping again. */
static struct replica_report own_report(struct raft_group *g)
{
    uint64_t last = reported_index(g);
    return (struct replica_report){
        .last_index = last,
        .last_term = libraft_term_at(g->libraft, last),
        .holds_data =
            raft_group_is_damaged(g) || log_end_offset(g->log) > 0 || uninitialized_node_has_other_groups(g),
        .end_is_unknown = raft_group_is_damaged(g) && g->repair.known_end_index == 0,
        .highest_index = repair_highest_index(g),
    };
}

static void send_to(struct raft_group *g, uint32_t node_id, struct message message)
{
    message.peer = node_id;
    /* A wiped replica has term 0, which is not valid in a message, so send at least 1. The recipient ignores
     * the term. */
    message.term = libraft_term(g->libraft) > 0 ? libraft_term(g->libraft) : BOOTSTRAP_TERM;
    raft_outbox_send(g, &message);
}

void survey_receive(struct raft_group *g, const struct message *message)
{
    uint32_t from = message->peer;
    if (message->type == MESSAGE_SURVEY) {
        send_to(g, from, (struct message){.type = MESSAGE_SURVEY_RESULT, .report = own_report(g)});
        return;
    }
    struct follower *f = followers_find(&g->followers, from);
    f->report = message->report;
    f->is_wiped = message->incarnation != 0;
    f->report_expires_ms =
        env_now_ms(raft_group_env(g)) + REPORT_VALID_TIMEOUTS * g->consensus->options.election_timeout_ms;
    doubt_note_reports(g);
}

void survey_request_reports(struct raft_group *g)
{
    FOLLOWERS_FOREACH (f, &g->followers)
        send_to(g, f->node_id, (struct message){.type = MESSAGE_SURVEY});
}

/* Of equal logs, a learner gives way to a voter, and to a learner with a lower id. */
static bool is_ahead(struct raft_group *g, const struct follower *f)
{
    const struct replica_report *report = &f->report;
    uint64_t last = reported_index(g), term = libraft_term_at(g->libraft, last);
    if (report->last_term == term && report->last_index == last)
        return only_learns(g) &&
               (members_may_vote(g, f->node_id) || f->node_id < g->consensus->options.node_id);
    return report->last_term > term || (report->last_term == term && report->last_index > last);
}

static bool has_report(const struct raft_group *g, const struct follower *f)
{
    return env_now_ms(raft_group_env(g)) < f->report_expires_ms;
}

/* After a lost disk, the further cores of a host start only once there is a leader. */
static bool core_may_respond(const struct raft_group *g, uint32_t node_id)
{
    const struct follower *host = followers_find(&g->followers, host_of_node(node_id));
    return (host == NULL || host->report.last_index > FIRST_INDEX) &&
           env_now_ms(raft_group_env(g)) <
               max_u64(g->survey.began_ms, g->survey.voter_missed_ms) + CORE_WAIT_MS;
}

static bool bootstrap_is_forced(const struct raft_group *g)
{
    return g->survey.mark == JOURNAL_MARK_BOOTSTRAP &&
           env_now_ms(raft_group_env(g)) - g->survey.began_ms >= FORCED_BOOTSTRAP_DELAY_MS;
}

/* The members in a surviving log can be outdated, and a node does not respond for a replica that it has
 * erased. */
bool survey_has_moved_away(const struct raft_group *g, uint32_t node_id)
{
    const struct consensus_options *o = &g->consensus->options;
    return o->has_moved_away != NULL && o->has_moved_away(o->data, g->id, node_id);
}

/* Returns why the peer prevents the election, or NULL. */
static const char *objection(struct raft_group *g, const struct follower *f)
{
    bool bootstraps = raft_group_is_uninitialized(g);
    if (!members_may_vote(g, f->node_id) && (bootstraps || !has_report(g, f)))
        return !bootstraps && core_may_respond(g, f->node_id) ? "does not respond" : NULL;
    if (!has_report(g, f)) {
        bool may_be_absent = bootstraps ? bootstrap_is_forced(g) : survey_has_moved_away(g, f->node_id);
        return may_be_absent ? NULL : "does not respond";
    }

    if (bootstraps)
        return f->report.holds_data ? "holds data" : NULL;
    return is_ahead(g, f) ? "has a longer log" : NULL;
}

/* Lists the objections in `text`, and returns true if there is one. */
static bool describe_objections(struct raft_group *g, char *text, size_t text_size)
{
    size_t size = 0;
    FOLLOWERS_FOREACH (f, &g->followers) {
        const char *why = objection(g, f);
        if (why && size < text_size)
            size += (size_t)snprintf(text + size, text_size - size, "%snode %s %s", size > 0 ? ", " : "",
                                     NODE_LABEL(f->node_id), why);
    }
    return size > 0;
}

static void log_waiting(struct raft_group *g, const char *objections)
{
    uint64_t now_ms = env_now_ms(raft_group_env(g));
    if (now_ms < g->survey.began_ms + FIRST_LOG_MS || now_ms < g->survey.log_ms)
        return;
    g->survey.log_ms = now_ms + REPEAT_LOG_MS;
    LOG(g->consensus->options.logger, LOG_WARN,
        raft_group_is_uninitialized(g)
            ? "this node is empty and will not bootstrap a cluster until every peer reports "
              "that it is empty too"
            : "forced recovery waits for a peer",
        "group=%s reason=\"%s\"", g->name, objections);
}

/* ---- bootstrap ---- */

bool survey_blocks_campaign(const struct raft_group *g)
{
    return raft_group_is_uninitialized(g) && !g->survey.is_unanimous && !raft_group_leads(g) &&
           !env_sabotaged(raft_group_env(g), SABOTAGE_MAJORITY_BOOTSTRAPS);
}

bool raft_group_awaits_bootstrap(struct raft_group *g, char *text, size_t size)
{
    return raft_group_is_running(g) && survey_blocks_campaign(g) && describe_objections(g, text, size);
}

/* Restarts the election timer, which has expired on all nodes while they waited. */
static void begin_bootstrap(struct raft_group *g)
{
    libraft_set_election_timer(g->libraft, raft_clock_ms(&g->consensus->peers));
    election_campaign_if_preferred(g);
}

/* ---- forced recovery ---- */

bool survey_forces(const struct raft_group *g)
{
    return g->survey.mark == JOURNAL_MARK_RECOVER && g->survey.is_unanimous;
}

/* Returns false if the log ends before the snapshot, and for the metadata log: a wiped node must repair that
 * log to find out which partitions it has lost. An only voter has no such source. It merely gives the further
 * cores of its host time to take over, because its remaining entries may not name them. */
static bool may_accept_loss(const struct raft_group *g)
{
    struct journal_group state;
    if (members_is_only_voter(g))
        return env_now_ms(raft_group_env(g)) >= g->survey.began_ms + CORE_WAIT_MS;
    journal_get(g->consensus->options.journal, g->id, &state);
    bool reaches_snapshot = libraft_restored_index(g->libraft) == 0 &&
                            (state.snapshot.size == 0 || raft_group_snapshot_index(g) > 0);
    return !g->detects_wiped_disk && g->fetched.from_index == 0 && reaches_snapshot;
}

/* In a forced recovery, lets a corrupt or wiped replica continue with its remaining entries, because no other
 * replica has more. */
static void accept_loss(struct raft_group *g)
{
    journal_put_corrupt(g->consensus->options.journal, g->id, false);
    raft_group_fail(g, ERR_CORRUPT,
                    "forced recovery: no replica is intact, so this one restarts with its remaining entries");
}

static bool has_intact_majority(struct raft_group *g)
{
    unsigned intact = 1; /* the leader itself */
    FOLLOWERS_FOREACH (f, &g->followers)
        intact += f->is_voter && libraft_match_index(g->libraft, f->node_id) >= g->leader.barrier_index &&
                  f->incarnation == 0;
    return members_is_majority(&g->members, intact);
}

/* The voters cannot elect a leader meanwhile, or only one that this replica would contradict. */
bool survey_takes_over(struct raft_group *g)
{
    if (!survey_forces(g) || !only_learns(g) || raft_group_leader(g) != 0 || reported_index(g) <= FIRST_INDEX)
        return false;
    uint32_t *learners = memory_alloc(g->followers.count * sizeof *learners);
    struct raft_group_takeover takeover = {.term = libraft_term(g->libraft) + RAFT_GROUP_TAKEOVER_TERM_GAP,
                                           .learners = learners};
    FOLLOWERS_FOREACH (f, &g->followers)
        learners[takeover.learner_count++] = f->node_id;
    raft_group_freeze(g, g->consensus->options.election_timeout_ms);
    (void)raft_group_take_over(g, &takeover); /* The next tick tries again. */
    free(learners);
    return !raft_group_is_running(g);
}

/* ---- periodic work ---- */

bool survey_is_active(const struct raft_group *g)
{
    return raft_group_is_uninitialized(g) || g->survey.mark == JOURNAL_MARK_RECOVER;
}

static void clear_fulfilled_mark(struct raft_group *g)
{
    if (g->survey.mark == JOURNAL_MARK_BOOTSTRAP && !raft_group_is_uninitialized(g))
        clear_mark(g);
    if (g->survey.mark == JOURNAL_MARK_RECOVER && raft_group_caught_up(g) &&
        (!raft_group_leads(g) || has_intact_majority(g))) {
        LOG(g->consensus->options.logger, LOG_WARN, "forced recovery is complete", "group=%s", g->name);
        clear_mark(g);
    }
}

void survey_tick(struct raft_group *g)
{
    char objections[256];
    clear_fulfilled_mark(g);
    if (!survey_is_active(g) || raft_group_leads(g) || raft_group_has_failed(g))
        return;
    bool was_unanimous = g->survey.is_unanimous;
    survey_request_reports(g);
    FOLLOWERS_FOREACH (f, &g->followers)
        if (f->is_voter && !has_report(g, f))
            g->survey.voter_missed_ms = env_now_ms(raft_group_env(g));
    g->survey.is_unanimous = !describe_objections(g, objections, sizeof objections);
    if (only_learns(g))
        return; /* Core 0 logs the wait for its host. */
    if (!g->survey.is_unanimous)
        log_waiting(g, objections);
    else if (raft_group_is_uninitialized(g) && !was_unanimous)
        begin_bootstrap(g);
    else if (raft_group_is_damaged(g) && raft_group_leader(g) == 0 && may_accept_loss(g))
        accept_loss(g);
}
