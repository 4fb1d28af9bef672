/* The checks and the state machine of a change of members. */
#include "node/consensus/leader_change.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"
#include "proto/util/backoff.h"
#include "proto/util/units.h"

enum {
    LEARNER_WAIT_MS = 50,
    /* The wait doubles after this many failures, so a learner with a slow disk is promoted eventually. */
    FAILURES_PER_DOUBLING = 4,
    LEARNER_WAIT_MAX_MS = 8 * LEARNER_WAIT_MS,
    /* After a failure, proposals flow for this many times the wait before the next attempt. */
    PAUSE_FACTOR = 5,
};

static bool is_sabotaged(const struct raft_group *g, enum sabotage sabotage)
{
    return env_sabotaged(raft_group_env(g), sabotage);
}

/* ---- checks ---- */

bool raft_group_replica_is_ready(const struct raft_group *g, uint32_t node_id)
{
    const struct follower *f = followers_find(&g->followers, node_id);
    return raft_group_replica_in_sync(g, node_id) &&
           (f == NULL || (f->lag.is_in_sync && !f->lag.is_inherited && f->incarnation == 0));
}

/* Returns true if the learner has reached an index that was committed within the last heartbeat interval. */
static bool is_close_behind(const struct raft_group *g, const struct follower *f)
{
    return libraft_match_index(g->libraft, f->node_id) >= libraft_commit_index(g->libraft) ||
           env_now_ms(raft_group_env(g)) - f->lag.target_ms <= g->consensus->options.heartbeat_ms;
}

static bool may_promote(const struct raft_group *g, uint32_t node_id)
{
    return (raft_group_replica_is_ready(g, node_id) &&
            is_close_behind(g, followers_find(&g->followers, node_id)) &&
            env_now_ms(raft_group_env(g)) >= g->change.not_before_ms) ||
           is_sabotaged(g, SABOTAGE_LAGGING_PROMOTED);
}

/* The new configuration takes effect as soon as it is appended. Without a majority of it, nothing commits,
 * and no further change can undo it. */
static bool keeps_majority(const struct raft_group *g, struct member_entry changed)
{
    unsigned voters = changed.role == SERVER_VOTER, ready = voters;
    for (unsigned i = 0; i < g->members.voter_count; i++) {
        if (g->members.ids[i] == changed.node_id)
            continue;
        voters++;
        ready += raft_group_replica_is_ready(g, g->members.ids[i]);
    }
    return 2 * ready > voters || (voters > 0 && is_sabotaged(g, SABOTAGE_MAJORITY_UNCHECKED));
}

static bool fits_role(const struct raft_group *g, enum member_change change, uint32_t node_id)
{
    bool is_member = raft_group_has_replica(g, node_id);
    switch (change) {
    case MEMBER_ADD_LEARNER:
        return node_id != 0 && !is_member && g->members.count < RAFT_GROUP_MEMBERS_MAX;
    case MEMBER_PROMOTE:
        return is_member && !raft_group_has_voter(g, node_id) && g->members.voter_count < NODE_SET_MAX;
    default:
        return is_member &&
               (node_id != g->consensus->options.node_id || is_sabotaged(g, SABOTAGE_LEADER_REMOVED));
    }
}

/* A change that precedes a commit in the leader's own term can coexist with an earlier leader's uncommitted
 * change, and the two configurations then have disjoint majorities (Ongaro, raft-dev, July 2015). */
static bool may_lead_change(const struct raft_group *g)
{
    bool is_ready = raft_group_is_ready_leader(g) || (is_sabotaged(g, SABOTAGE_CHANGE_BEFORE_READY) &&
                                                      raft_group_leads(g) && g->leader.term != 0);
    return is_ready && !raft_group_is_closing(g) && g->transfer.state == TRANSFER_NONE &&
           !libraft_is_transferring(g->libraft);
}

/* Returns a node that libraft has added but sends nothing to yet, or 0. */
static uint32_t find_spare(const struct raft_group *g)
{
    return g->members.count > g->members.voter_count ? libraft_first_spare(g->libraft) : 0;
}

static bool is_settled(const struct raft_group *g)
{
    return g->change.state == CHANGE_NONE && !libraft_is_changing(g->libraft) && find_spare(g) == 0 &&
           libraft_configuration_index(g->libraft) == g->members.index;
}

uint64_t raft_group_settled_members_index(const struct raft_group *g)
{
    return raft_group_is_ready_leader(g) && is_settled(g) ? g->members.index : 0;
}

/* ---- the state machine ---- */

static void on_timer(struct env_timer *timer)
{
    struct raft_group *g = container_of(timer, struct raft_group, change.timer);
    g->change.is_overdue = g->change.state == CHANGE_AWAITING_LEARNER;
    raft_group_advance(g);
}

static void request(struct raft_group *g, struct member_entry server)
{
    ASSERT(g->change.state == CHANGE_NONE); /* One change at a time. */

    g->change.state = CHANGE_REQUESTED;
    g->change.server = server;
    g->change.is_overdue = false;
    ticks_expedite(&g->consensus->ticks, g);
}

int raft_group_change_member(struct raft_group *g, enum member_change change, uint32_t node_id)
{
    static const enum server_role roles[] = {[MEMBER_ADD_LEARNER] = SERVER_SPARE,
                                             [MEMBER_PROMOTE] = SERVER_VOTER,
                                             [MEMBER_REMOVE] = SERVER_ABSENT};
    const struct member_entry server = {node_id, roles[change]};
    if (!may_lead_change(g))
        return ERR_NOT_LEADER;
    if (!is_settled(g))
        return ERR_CONFLICT;
    if (!fits_role(g, change, node_id))
        return ERR_INVALID_ARGUMENT;
    if (change == MEMBER_PROMOTE && !may_promote(g, node_id))
        return ERR_UNREACHABLE;
    if (!keeps_majority(g, server) && !is_sabotaged(g, SABOTAGE_CHANGE_BEFORE_READY))
        return ERR_UNSAFE;
    request(g, server);
    env_timer_start(raft_group_env(g), &g->change.timer, 0, on_timer);
    return 0;
}

void change_stop(struct raft_group *g)
{
    g->change.state = CHANGE_NONE;
    env_timer_stop(raft_group_env(g), &g->change.timer);
}

static void finish(struct raft_group *g)
{
    change_stop(g);
    members_report(g);
}

static void append_change(struct raft_group *g)
{
    static const char *const roles[] = {[SERVER_ABSENT] = "none",
                                        [SERVER_SPARE] = "spare",
                                        [SERVER_LEARNER] = "learner",
                                        [SERVER_VOTER] = "voter"};
    const struct member_entry server = g->change.server;
    ASSERT(g->transfer.state == TRANSFER_NONE);
    /* The entry must not take the index of a proposal. */
    ASSERT(g->proposals.batched_count == 0 || change_reserves_index(&g->change));
    ASSERT(server.node_id != g->consensus->options.node_id || is_sabotaged(g, SABOTAGE_LEADER_REMOVED));

    LOG(g->consensus->options.logger, server.role == SERVER_SPARE ? LOG_DEBUG : LOG_INFO, "changing a member",
        "group=%s member=%u role=%s index=%llu", g->name, server.node_id, roles[server.role],
        (unsigned long long)libraft_last_index(g->libraft) + 1);
    env_timer_stop(raft_group_env(g), &g->change.timer);
    ticks_expedite(&g->consensus->ticks, g);
    g->change.state = CHANGE_COMMITTING;
    g->change.failures = 0;
    g->consensus->counts.member_changes++;
    libraft_change(g->libraft, server);
}

static uint64_t learner_wait_ms(const struct membership_change *change)
{
    return backoff_delay(LEARNER_WAIT_MS, LEARNER_WAIT_MAX_MS, change->failures / FAILURES_PER_DOUBLING);
}

static void give_up_promotion(struct raft_group *g)
{
    g->change.not_before_ms = env_now_ms(raft_group_env(g)) + PAUSE_FACTOR * learner_wait_ms(&g->change);
    g->change.failures++;
    finish(g);
    if (g->proposals.batched_count > 0) {
        bool is_appended = libraft_append_barrier(g->libraft, NULL);
        ASSERT(is_appended);
    }
}

/* Proposals that are already batched go first, because they have their indexes. */
static bool begin(struct raft_group *g)
{
    if (g->proposals.batched_count > 0)
        return false;
    if (g->change.server.role != SERVER_VOTER) {
        append_change(g);
        return true;
    }
    g->change.state = CHANGE_AWAITING_LEARNER;
    env_timer_start(raft_group_env(g), &g->change.timer, learner_wait_ms(&g->change) * NS_PER_MS, on_timer);
    return true;
}

static bool await_learner(struct raft_group *g)
{
    uint32_t node_id = g->change.server.node_id;
    bool has_entire_log = libraft_match_index(g->libraft, node_id) == libraft_last_index(g->libraft) &&
                          followers_find(&g->followers, node_id)->incarnation == 0;
    /* What a learner has acknowledged is not limited by hosts (libraft_quorum.c), so it must be committed. */
    bool would_commit = members_has_voting_sibling(&g->members, node_id) &&
                        libraft_commit_index(g->libraft) < libraft_last_index(g->libraft) &&
                        !is_sabotaged(g, SABOTAGE_HOST_VOTES_TWICE);
    if ((has_entire_log && !would_commit) || is_sabotaged(g, SABOTAGE_LAGGING_PROMOTED))
        append_change(g);
    else if (g->change.is_overdue)
        give_up_promotion(g);
    return g->change.state != CHANGE_AWAITING_LEARNER;
}

/* libraft adds every node as a spare. Any leader completes that addition, which may be its predecessor's. */
static bool activate_spare(struct raft_group *g)
{
    uint32_t spare = find_spare(g);
    if (spare == 0 || !may_lead_change(g) || libraft_is_changing(g->libraft))
        return false;
    request(g, (struct member_entry){spare, SERVER_LEARNER});
    return true;
}

bool change_advance(struct raft_group *g)
{
    switch (g->change.state) {
    case CHANGE_NONE:
        return activate_spare(g);
    case CHANGE_REQUESTED:
        return !raft_group_is_interrupted(g) && begin(g);
    case CHANGE_AWAITING_LEARNER:
        return !raft_group_is_interrupted(g) && await_learner(g);
    default:
        if (libraft_is_changing(g->libraft))
            return false;
        finish(g);
        return true;
    }
}

void change_note_response(struct raft_group *g, struct follower *f)
{
    if (f->is_voter || f->was_ready == raft_group_replica_is_ready(g, f->node_id))
        return;
    f->was_ready = !f->was_ready;
    if (f->was_ready)
        members_report(g);
}
