/* Computes when each Raft group needs its next tick, and runs the ticks that are due. */
#include "node/consensus/ticks.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

void ticks_close(struct ticks *t)
{
    free(t->ticks);
}

void ticks_add(struct ticks *t, struct raft_group *g)
{
    if (t->count == t->capacity) {
        t->capacity = t->capacity ? t->capacity * 2 : 16;
        t->ticks = memory_realloc(t->ticks, t->capacity * sizeof *t->ticks);
    }
    g->tick.position = t->count++;
    t->ticks[g->tick.position] = (struct tick){0, g};
}

static bool is_scheduled(const struct ticks *t, const struct raft_group *g)
{
    return g->tick.position < t->count && t->ticks[g->tick.position].group == g;
}

void ticks_remove(struct ticks *t, struct raft_group *g)
{
    ASSERT(is_scheduled(t, g));

    struct tick *last = &t->ticks[--t->count];
    t->ticks[g->tick.position] = *last;
    last->group->tick.position = g->tick.position;
}

void ticks_expedite(struct ticks *t, struct raft_group *g)
{
    quiescence_wake(g);
    ASSERT(is_scheduled(t, g));
    t->ticks[g->tick.position].due_ms = 0;
}

/* ---- due times ---- */

uint64_t ticks_idle_ms(struct raft_group *g)
{
    uint64_t now_ms = env_now_ms(raft_group_env(g)), last_index = libraft_last_index(g->libraft);
    if (g->tick.idle_index != last_index) {
        g->tick.idle_index = last_index;
        g->tick.idle_since_ms = now_ms;
    }
    return now_ms - g->tick.idle_since_ms;
}

/* Returns the heartbeat interval for followers that have acknowledged every entry. It is twice as long,
 * provided that two heartbeats still fit into an election timeout. */
static uint64_t relaxed_interval_ms(const struct consensus_options *o)
{
    return 4 * o->heartbeat_ms <= o->election_timeout_ms ? 2 * o->heartbeat_ms : o->heartbeat_ms;
}

static uint64_t leader_due_ms(struct raft_group *g)
{
    uint64_t interval_ms = relaxed_interval_ms(&g->consensus->options);
    return g->leader.is_ready ? libraft_idle_leader_deadline_ms(g->libraft, interval_ms) : 0;
}

static uint64_t follower_due_ms(const struct raft_group *g)
{
    if (repair_is_pending(g) || survey_is_active(g) || g->election.campaign_until_ms != 0 ||
        libraft_is_transferring(g->libraft) || g->transfer.state != TRANSFER_NONE)
        return 0;
    return libraft_election_deadline_ms(g->libraft);
}

/* Returns the time of the Raft group's next tick, or 0 if it needs a tick in every run. */
static uint64_t due(struct raft_group *g)
{
    if (!raft_group_is_running(g) || raft_group_has_failed(g) || libraft_is_writing(g->libraft) ||
        raft_inbox_is_holding(&g->inbox))
        return 0;
    switch (libraft_state(g->libraft)) {
    case LIBRAFT_LEADER:
        return leader_due_ms(g);
    case LIBRAFT_FOLLOWER:
        return follower_due_ms(g);
    default:
        return 0;
    }
}

/* A slower clock must also reduce the ticks of the Raft groups that have no due time. */
static uint64_t earliest_ms(const struct consensus *c, uint64_t now_ms)
{
    return c->peers.clock.slowdown > 1 ? now_ms + c->options.heartbeat_ms / 2 : 0;
}

/* Returns true if the tick has become unnecessary, because the leader has sent entries since it was
 * scheduled. libraft would send a heartbeat after only one interval. */
static bool postpone(struct tick *tick, uint64_t now_ms)
{
    if (tick->due_ms == 0 || !raft_group_leads(tick->group))
        return false;
    uint64_t due_ms = due(tick->group);
    if (due_ms <= now_ms)
        return false;
    tick->due_ms = due_ms;
    return true;
}

/* Iterates backwards, so the element that replaces a removed group has already been visited. */
void ticks_run(struct ticks *t, uint64_t now_ms)
{
    for (size_t i = t->count; i > 0; i--) {
        if (i > t->count || now_ms < t->ticks[i - 1].due_ms || postpone(&t->ticks[i - 1], now_ms))
            continue;
        struct raft_group *g = t->ticks[i - 1].group;
        ASSERT(!raft_group_is_quiescent(g));
        raft_group_tick(g);
        if (i <= t->count && t->ticks[i - 1].group == g)
            t->ticks[i - 1].due_ms = max_u64(due(g), earliest_ms(g->consensus, now_ms));
    }
}
