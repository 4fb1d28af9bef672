/* Computes and announces the leader's set of in-sync replicas. */
#include "node/consensus/leader_in_sync.h"
#include "node/consensus/raft_group_internal.h"

enum {
    LAG_MAX_MS = 5000, /* Time allowed to reach a target, like Kafka's replica.lag.time.max.ms. */
    /* A new leader keeps the previous leader's in-sync replicas for this long while it waits for their first
     * response. */
    FIRST_RESPONSE_MS = 2000,
};

void in_sync_reset(struct raft_group *g)
{
    FOLLOWERS_FOREACH (f, &g->followers) {
        /* All replicas of a new partition are empty, and therefore in sync. */
        bool is_in_sync =
            g->leader.bootstraps || leaders_lists_in_sync(&g->consensus->peers, g->id, f->node_id);
        f->lag = (struct follower_lag){.is_in_sync = is_in_sync,
                                       .is_inherited = is_in_sync,
                                       .target_index = libraft_last_index(g->libraft),
                                       .target_ms = g->leader.since_ms};
    }
}

/* Returns true while a follower from the previous leader's in-sync set still has time to send its first
 * response. */
static bool awaits_first_response(const struct raft_group *g, const struct follower *f, uint64_t now_ms)
{
    return f->lag.is_inherited && raft_peers_can_store(&g->consensus->peers, f->node_id) &&
           now_ms - g->leader.since_ms < FIRST_RESPONSE_MS;
}

static void update_follower(struct raft_group *g, struct follower *f, uint64_t now_ms)
{
    bool is_responsive = raft_group_replica_in_sync(g, f->node_id);
    uint64_t match = libraft_match_index(g->libraft, f->node_id);
    bool has_reached = is_responsive && match >= f->lag.target_index;
    /* A replica that has stored no entry yet cannot vote (recovery_uninitialized.h), so it gets no time to
     * lag. */
    bool may_lag = is_responsive && match > FIRST_INDEX;
    bool has_time = may_lag ? now_ms - f->lag.target_ms <= LAG_MAX_MS : awaits_first_response(g, f, now_ms);
    if (has_reached || !has_time)
        f->lag = (struct follower_lag){
            .is_in_sync = has_reached, .target_index = libraft_commit_index(g->libraft), .target_ms = now_ms};
}

/* Updates every follower's membership. Returns true if the in-sync set changed. */
static bool update(struct raft_group *g)
{
    uint64_t now_ms = env_now_ms(raft_group_env(g));
    bool changed = false;
    FOLLOWERS_FOREACH (f, &g->followers) {
        bool was_in_sync = f->lag.is_in_sync;
        update_follower(g, f, now_ms);
        changed = changed || was_in_sync != f->lag.is_in_sync;
    }
    return changed;
}

void in_sync_announce(struct raft_group *g)
{
    uint32_t members[IN_SYNC_MAX] = {0};
    size_t count = 0;
    for (unsigned i = 0; i < g->members.voter_count; i++) {
        const struct follower *f = followers_find(&g->followers, g->members.ids[i]);
        if (!f || f->lag.is_in_sync) /* f is NULL for the leader itself */
            members[count++] = g->members.ids[i];
    }
    leaders_announce(&g->consensus->peers, g->id, g->leader.term, members, count);
}

void in_sync_start(struct raft_group *g)
{
    update(g);
    in_sync_announce(g);
}

void in_sync_check(struct raft_group *g)
{
    if (!raft_group_is_ready_leader(g) || !update(g))
        return;
    in_sync_announce(g);
    quiescence_wake(g); /* Only a tick removes a follower that responds once and then stops. */
}

void in_sync_note_response(struct raft_group *g, const struct follower *f)
{
    if (!f->lag.is_in_sync)
        in_sync_check(g);
}

bool raft_group_under_replicated(const struct raft_group *g)
{
    if (!raft_group_is_ready_leader(g))
        return false;
    FOLLOWERS_FOREACH (f, &g->followers)
        if (f->is_voter && !f->lag.is_in_sync)
            return true;
    return false;
}
