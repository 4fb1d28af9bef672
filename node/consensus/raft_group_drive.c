/* raft_group_advance, and the tick and journal events that lead to it. */
#include "node/consensus/raft_group_drive.h"
#include "node/consensus/raft_group_internal.h"

/* ---- reporting ---- */

static const char *role_name(enum raft_group_role role)
{
    static const char *const names[] = {"follower", "candidate", "leader", "failed"};
    return names[role];
}

/* Reports a new role, term or leader to the state machine and to the other nodes. */
static void report_role(struct raft_group *g)
{
    if (!raft_group_is_running(g))
        return;
    struct drive *d = &g->drive;
    enum raft_group_role role = raft_group_role(g);
    uint64_t term = libraft_term(g->libraft);
    uint32_t leader = raft_group_leader(g);
    /* libraft keeps the old leader when a follower enters a new term to vote, so a new term alone proves
     * nothing. A leader that is elected again announces itself. */
    if (role != RAFT_GROUP_LEADER && leader != 0 && leader != d->reported.leader)
        leaders_set(&g->consensus->peers, g->id, leader, term);
    d->reported.leader = leader;
    bool is_ready = g->leader.is_ready;
    if (role == d->reported.role && term == d->reported.term && is_ready == d->reported.is_ready)
        return;
    if (role == RAFT_GROUP_CANDIDATE && d->reported.role != RAFT_GROUP_CANDIDATE)
        g->consensus->counts.elections_begun++;
    ticks_expedite(&g->consensus->ticks, g);
    bool became_ready = is_ready && !(d->reported.is_ready && term == d->reported.term);
    d->reported.role = role;
    d->reported.term = term;
    d->reported.is_ready = is_ready;
    LOG(g->consensus->options.logger, role == RAFT_GROUP_CANDIDATE ? LOG_DEBUG : LOG_INFO, "role",
        "group=%s role=%s term=%llu ready=%d last=%llu commit=%llu", g->name, role_name(role),
        (unsigned long long)term, is_ready, (unsigned long long)libraft_last_index(g->libraft),
        (unsigned long long)libraft_commit_index(g->libraft));
    if (became_ready) {
        in_sync_start(g);
        members_report(g);
    }
    if (g->callbacks->role_changed)
        g->callbacks->role_changed(g->data, role, term, is_ready);
}

/* ---- advancing ---- */

/* Returns true if it carried out a requested reload. */
static bool reload_when_idle(struct raft_group *g)
{
    if (g->reload.from_index == 0)
        return false;
    /* The pending writes may be waiting for the space that the reset frees. */
    if (libraft_is_writing(g->libraft) && !(g->reload.discards_all && raft_group_disk_is_full(g)))
        return false;
    if (g->reload.discards_all && journal_durable(g->consensus->options.journal) < g->repair.sequence)
        return false; /* The corrupt flag must be durable before acknowledged entries are discarded. */
    uint64_t from = g->reload.from_index;
    g->reload.from_index = 0;
    g->reload.count++;
    LOG(g->consensus->options.logger, LOG_WARN, "reloading the replica", "group=%s from=%llu reloads=%u",
        g->name, (unsigned long long)from, g->reload.count);

    raft_group_stop(g, ACTIVITY_RELOADING);
    if (g->reload.discards_all)
        log_reset(g->log, 1, 0, 0);
    else if (from <= log_last_index(g->log))
        log_truncate_suffix(g->log, from);
    (void)raft_group_restart(g);
    return true;
}

/* Runs libraft at most once, and returns true if it did. Each run may change the role, so the caller then
 * starts over. A new leader must append its barrier before any append completes or any message arrives (guard
 * G2, own-term commit). */
static bool step(struct raft_group *g)
{
    struct libraft *lr = g->libraft;
    if (!raft_group_is_running(g))
        return false;
    if (libraft_state(lr) == LIBRAFT_UNAVAILABLE) {
        const char *reason = libraft_error(lr);
        raft_group_fail(g, ERR_UNKNOWN, "%s",
                        reason[0] ? reason : "a leader contradicts this replica's committed entries");
        return false;
    }
    return libraft_complete_sends(lr) || libraft_complete_snapshot(lr) || members_advance(g) ||
           leader_advance(g) || libraft_complete_append(lr) || change_advance(g) ||
           raft_inbox_deliver_held(g) || leader_abdicate(g) || reload_when_idle(g);
}

void raft_group_advance(struct raft_group *g)
{
    if (g->drive.is_active) {
        g->drive.needs_pass = true;
        return;
    }
    g->drive.is_active = true;
    do {
        g->drive.needs_pass = false;
        while (!raft_group_has_failed(g) && step(g))
            ;
        proposals_settle(g);
        transfer_advance(g);
        uninitialized_advance(g);
        repair_advance(g);
        contradiction_advance(g);
        quiescence_advance(g);
        election_advance(g);
        report_role(g);
        leader_push_commit(g);
    } while (g->drive.needs_pass && !raft_group_has_failed(g));
    g->drive.is_active = false;
    if (!raft_group_is_running(g) || raft_group_has_failed(g))
        raft_inbox_clear(&g->inbox);
    if (sm_is(&g->states.lifecycle, LIFECYCLE_CLOSE_DEFERRED)) {
        sm_move(&g->states.lifecycle, LIFECYCLE_CLOSING);
        raft_group_close_now(g);
    }
}

/* ---- events ---- */

/* A replica on a slow disk campaigns only if no other replica has won for several election timeouts. */
static bool leaves_election_to_others(const struct raft_group *g)
{
    enum { TIMEOUTS = 4 };
    return g->consensus->disk_is_slow && g->members.voter_count > 1 &&
           libraft_state(g->libraft) == LIBRAFT_FOLLOWER &&
           raft_clock_ms(&g->consensus->peers) < libraft_election_deadline_ms(g->libraft) +
                                                     TIMEOUTS * g->consensus->options.election_timeout_ms;
}

/* A voter with an empty log has no configuration. libraft would ignore its ticks, so it would keep a lost
 * leader, and reject all candidates. */
static bool may_campaign(struct raft_group *g)
{
    return !repair_is_pending(g) && libraft_last_index(g->libraft) > 0 && !leaves_election_to_others(g) &&
           raft_group_has_voter(g, g->consensus->options.node_id) && !survey_blocks_campaign(g) &&
           election_may_tick(g);
}

void raft_group_tick(struct raft_group *g)
{
    if (!raft_group_is_running(g) || survey_takes_over(g))
        return;
    survey_tick(g);
    doubt_tick(g);
    election_tick(g);
    repair_tick(g);
    deleted_range_tick(g);
    catchup_tick(g);
    in_sync_check(g);
    if (libraft_state(g->libraft) != LIBRAFT_LEADER && !may_campaign(g))
        libraft_expire_leader(g->libraft);
    else
        libraft_tick(g->libraft);
    quiescence_tick(g);
    raft_group_advance(g);
}

void raft_group_await_record(struct raft_group *g, uint64_t sequence)
{
    if (sequence == 0)
        return;
    g->hard_sequence = sequence;
    raft_group_wait_journal(g);
}

void raft_group_wait_journal(struct raft_group *g)
{
    if (list_empty(&g->waiting))
        list_push(&g->consensus->waiting, &g->waiting);
}

void raft_group_journal_durable(struct raft_group *g, uint64_t sequence)
{
    if (sequence < g->hard_sequence || sequence < g->repair.sequence ||
        libraft_awaits_journal(g->libraft, sequence))
        raft_group_wait_journal(g);
    raft_outbox_flush(g);
    catchup_journal_durable(g);
    raft_group_advance(g);
}
