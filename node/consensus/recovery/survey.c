/* Elections that need a response from every replica, not from a majority (decision 28).
 *
 * Bootstrap: a majority of empty nodes is either a new cluster or one that has lost those disks. An empty
 * node therefore campaigns only while every peer reports that it is empty too.
 *
 * Forced recovery: after a majority of disks is lost, the operator marks the surviving replicas. A marked
 * replica whose log is at least as long as every other one campaigns with a flag that makes wiped and corrupt
 * replicas vote, and as the leader it counts their acknowledgements immediately. The mark is cleared once the
 * Raft group has an intact majority again. */
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include <stdio.h>

enum {
    REPORT_VALID_TIMEOUTS = 2,
    FORCED_BOOTSTRAP_DELAY_MS = 5000, /* for a peer that is up to connect and report its data */
    FIRST_LOG_MS = 1500,
    REPEAT_LOG_MS = 30000,
};

static bool is_uninitialized(const struct raft_group *g)
{
    return g->newcomer && !g->damaged;
}

static void clear_mark(struct raft_group *g)
{
    g->mark = JOURNAL_MARK_NONE;
    journal_put_mark(g->consensus->options.journal, g->id, JOURNAL_MARK_NONE);
}

/* ---- reports ---- */

/* Barriers are no data: a first leader may have stored its own and crashed, and the other nodes must still be
 * able to bootstrap. */
static struct replica_report own_report(struct raft_group *g)
{
    uint64_t last = raft_last_index(&g->raft);
    return (struct replica_report){
        .last_index = last,
        .last_term = raft_group_term_of(g, last),
        .holds_data = g->damaged || log_end_offset(g->log) > 0 || newcomer_has_other_groups(g),
    };
}

static void send_to(struct raft_group *g, uint32_t node_id, struct message message)
{
    message.raft_group_id = g->id;
    message.m.server_id = node_id;
    /* No term may be 0, which a wiped replica's is. The recipient ignores it. */
    message.read_term = g->raft.current_term > 0 ? g->raft.current_term : BOOTSTRAP_TERM;
    outbox_send(g, &message);
}

void survey_receive(struct raft_group *g, const struct message *message)
{
    uint32_t from = (uint32_t)message->m.server_id;
    if (message->m.type == MESSAGE_SURVEY) {
        send_to(g, from, (struct message){.m.type = MESSAGE_SURVEY_RESULT, .report = own_report(g)});
        return;
    }
    struct survey_response *response = &g->survey.responses[raft_group_replica_position(g, from)];
    response->report = message->report;
    response->expires_ms =
        env_now_ms(raft_group_env(g)) + REPORT_VALID_TIMEOUTS * g->consensus->options.election_timeout_ms;
}

static void request_reports(struct raft_group *g)
{
    for (unsigned i = 0; i < g->replica_count; i++)
        if (g->replicas[i] != g->consensus->options.node_id)
            send_to(g, g->replicas[i], (struct message){.m.type = MESSAGE_SURVEY});
}

static bool is_ahead(const struct replica_report *report, struct raft_group *g)
{
    uint64_t last = raft_last_index(&g->raft), term = raft_group_term_of(g, last);
    return report->last_term > term || (report->last_term == term && report->last_index > last);
}

static bool bootstrap_is_forced(const struct raft_group *g)
{
    return g->mark == JOURNAL_MARK_BOOTSTRAP &&
           env_now_ms(raft_group_env(g)) - g->survey.began_ms >= FORCED_BOOTSTRAP_DELAY_MS;
}

/* Returns why the replica at this position prevents the election, or NULL. */
static const char *objection(struct raft_group *g, unsigned position)
{
    const struct survey_response *response = &g->survey.responses[position];
    bool bootstraps = is_uninitialized(g);
    if (g->replicas[position] == g->consensus->options.node_id)
        return NULL;
    if (env_now_ms(raft_group_env(g)) >= response->expires_ms)
        return bootstraps && bootstrap_is_forced(g) ? NULL : "does not respond";
    if (bootstraps)
        return response->report.holds_data ? "holds data" : NULL;
    return is_ahead(&response->report, g) ? "has a longer log" : NULL;
}

/* Lists the objections in `text`, and returns true if there is one. */
static bool describe_objections(struct raft_group *g, char *text, size_t text_size)
{
    size_t size = 0;
    for (unsigned i = 0; i < g->replica_count && size < text_size; i++) {
        const char *why = objection(g, i);
        if (why)
            size += (size_t)snprintf(text + size, text_size - size, "%snode %u %s", size > 0 ? ", " : "",
                                     g->replicas[i], why);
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
        is_uninitialized(g) ? "this node is empty and bootstraps no cluster until every peer is empty too"
                            : "forced recovery waits for a peer",
        "group=%s reason=\"%s\"", g->name, objections);
}

/* ---- bootstrap ---- */

bool survey_blocks_campaign(const struct raft_group *g)
{
    return is_uninitialized(g) && !g->survey.is_unanimous && !raft_group_leads(g) &&
           !env_sabotaged(raft_group_env(g), SABOTAGE_MAJORITY_BOOTSTRAPS);
}

bool raft_group_awaits_bootstrap(struct raft_group *g, char *reason, size_t reason_size)
{
    return g->running && survey_blocks_campaign(g) && describe_objections(g, reason, reason_size);
}

/* The election timers of all nodes have expired while they waited. */
static void begin_bootstrap(struct raft_group *g)
{
    g->raft.election_timer_start = env_now_ms(raft_group_env(g));
    if (g->campaign_at_once)
        election_campaign(g);
}

/* ---- forced recovery ---- */

bool survey_forces(const struct raft_group *g)
{
    return g->mark == JOURNAL_MARK_RECOVER && g->survey.is_unanimous;
}

/* No replica has more than this corrupt or wiped one, so it continues with what it has. That is impossible
 * if its log does not reach its snapshot. It is wrong for the metadata log: a wiped node learns from its
 * repair which partitions it has lost. */
static void accept_loss(struct raft_group *g)
{
    struct journal *journal = g->consensus->options.journal;
    struct journal_group state;
    journal_get(journal, g->id, &state);
    bool reaches_snapshot =
        g->apply_floor == 0 && (state.snapshot.size == 0 || raft_group_snapshot_index(g) > 0);
    if (g->abstains_when_new || g->fetched_from != 0 || !reaches_snapshot)
        return;
    journal_put_damaged(journal, g->id, false);
    raft_group_fail(g, ERR_CORRUPT,
                    "forced recovery: no replica is intact, so this one restarts with what it has");
}

static bool has_intact_majority(struct raft_group *g)
{
    unsigned intact = 0;
    for (unsigned i = 0; i < g->replica_count; i++) {
        const struct raft_progress *progress = raft_group_progress(g, g->replicas[i]);
        intact += g->replicas[i] == g->consensus->options.node_id ||
                  (progress && progress->match_index >= g->barrier_index && g->strangers[i].incarnation == 0);
    }
    return intact > g->replica_count / 2;
}

/* ---- both ---- */

bool survey_is_active(const struct raft_group *g)
{
    return is_uninitialized(g) || g->mark == JOURNAL_MARK_RECOVER;
}

static void clear_fulfilled_mark(struct raft_group *g)
{
    if (g->mark == JOURNAL_MARK_BOOTSTRAP && !is_uninitialized(g))
        clear_mark(g);
    if (g->mark == JOURNAL_MARK_RECOVER && raft_group_caught_up(g) &&
        (!raft_group_leads(g) || has_intact_majority(g))) {
        LOG(g->consensus->options.logger, LOG_WARN, "forced recovery is complete", "group=%s", g->name);
        clear_mark(g);
    }
}

void survey_tick(struct raft_group *g)
{
    char objections[256];
    clear_fulfilled_mark(g);
    if (!survey_is_active(g) || raft_group_leads(g) || g->failed_status != 0)
        return;
    bool was_unanimous = g->survey.is_unanimous;
    request_reports(g);
    g->survey.is_unanimous = !describe_objections(g, objections, sizeof objections);
    if (!g->survey.is_unanimous)
        log_waiting(g, objections);
    else if (is_uninitialized(g) && !was_unanimous)
        begin_bootstrap(g);
    else if (g->damaged && raft_group_leader(g) == 0)
        accept_loss(g);
}
