/* The set of in-sync replicas (Kafka's ISR) that a leader publishes to all nodes (leaders.c). It is
 * informational: commits and elections depend on Raft's majorities alone.
 *
 * A follower is a member while it is responsive (raft_group_replica_in_sync) and keeps reaching its target,
 * which is the leader's commit index at an earlier time. Comparing with the current commit index instead
 * would exclude the slower follower of every busy partition. */
#include "node/consensus/raft_group_internal.h"

enum {
    LAG_MAX_MS = 5000, /* to reach a target; Kafka's replica.lag.time.max.ms */
    /* A new leader keeps its predecessor's members for this long while it waits for their first response. */
    FIRST_RESPONSE_MS = 2000,
};

void in_sync_reset(struct raft_group *g)
{
    for (unsigned i = 0; i < g->replica_count; i++) {
        /* All replicas of a new partition are empty, and so in sync. */
        bool is_member = g->founding || leaders_lists_in_sync(g->consensus, g->id, g->replicas[i]);
        g->lags[i] = (struct replica_lag){.is_member = is_member,
                                          .is_inherited = is_member,
                                          .target_index = raft_last_index(&g->raft),
                                          .target_ms = g->leads_since_ms};
    }
}

/* Returns true while an inherited member may still confirm its membership. */
static bool awaits_first_response(const struct raft_group *g, unsigned position, uint64_t now_ms)
{
    return g->lags[position].is_inherited && consensus_peer_can_store(g->consensus, g->replicas[position]) &&
           now_ms - g->leads_since_ms < FIRST_RESPONSE_MS;
}

static void update_follower(struct raft_group *g, unsigned position, uint64_t now_ms)
{
    struct replica_lag *lag = &g->lags[position];
    uint32_t node_id = g->replicas[position];
    bool is_responsive = raft_group_replica_in_sync(g, node_id);
    bool has_reached = is_responsive && raft_group_progress(g, node_id)->match_index >= lag->target_index;
    bool has_time =
        is_responsive ? now_ms - lag->target_ms <= LAG_MAX_MS : awaits_first_response(g, position, now_ms);
    if (has_reached || !has_time)
        *lag = (struct replica_lag){
            .is_member = has_reached, .target_index = g->raft.commit_index, .target_ms = now_ms};
}

/* Returns true if the set changed. */
static bool update(struct raft_group *g)
{
    uint64_t now_ms = env_now_ms(raft_group_env(g));
    bool changed = false;
    for (unsigned i = 0; i < g->replica_count; i++) {
        bool was_member = g->lags[i].is_member;
        if (g->replicas[i] == g->consensus->options.node_id)
            g->lags[i].is_member = true;
        else
            update_follower(g, i, now_ms);
        changed = changed || was_member != g->lags[i].is_member;
    }
    return changed;
}

void in_sync_announce(struct raft_group *g)
{
    uint32_t members[CONFIGURATION_MAX_SERVERS];
    size_t count = 0;
    for (unsigned i = 0; i < g->replica_count; i++)
        if (g->lags[i].is_member)
            members[count++] = g->replicas[i];
    leaders_announce(g->consensus, g->id, g->lead_term, members, count);
}

void in_sync_start(struct raft_group *g)
{
    update(g);
    in_sync_announce(g);
}

void in_sync_check(struct raft_group *g)
{
    if (raft_group_is_ready_leader(g) && update(g))
        in_sync_announce(g);
}

void in_sync_note_response(struct raft_group *g, unsigned position)
{
    if (!g->lags[position].is_member)
        in_sync_check(g);
}

bool raft_group_under_replicated(const struct raft_group *g)
{
    for (unsigned i = 0; raft_group_is_ready_leader(g) && i < g->replica_count; i++)
        if (!g->lags[i].is_member)
            return true;
    return false;
}
