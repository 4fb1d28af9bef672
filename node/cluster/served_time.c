#include "node/cluster/served_time.h"

#include "node/cluster/outage.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/role/role.h"
#include "node/cluster/served_stopwatch.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <string.h>

enum {
    SAMPLE_MS = 100,
    STALL_MS = 300, /* A shorter silence, of this node or a peer, is ordinary latency. */
    /* After a node has returned or exited, its routers or its clients need this long to reconnect. */
    RECONNECT_MS = 1000,
    NEW_PROCESS_WAIT_MS = 24 * 3600 * 1000,
};

/* Returns the time until which the peer is known to have kept no client waiting, or 0 if it may do so now. */
static uint64_t peer_served_until_ms(const struct cluster *c, const struct peer_state *peer, uint64_t now_ms)
{
    if (peer->up_since_ns == 0) {
        uint64_t wait_ms = outage_node_has_exited(c, peer->id) ? RECONNECT_MS : SILENT_NODE_WAIT_MS;
        return now_ms - peer->lost_ns / NS_PER_MS >= wait_ms ? now_ms : 0;
    }
    uint64_t up_ms = peer->up_since_ns / NS_PER_MS;
    uint64_t received_ms = max_u64(rpc_peer_received_ms(cluster_options(c)->rpc, peer->id), up_ms);
    uint64_t limit_ms =
        max_u64(consensus_usual_silence_ms(cluster_options(c)->consensus, peer->id), STALL_MS);
    if (now_ms - received_ms >= SILENT_NODE_WAIT_MS)
        return now_ms;
    return now_ms - up_ms >= RECONNECT_MS && now_ms - received_ms <= limit_ms ? received_ms : 0;
}

/* Works likewise for the whole cluster. */
static uint64_t served_until_ms(const struct cluster *c, uint64_t now_ms)
{
    if (env_sabotaged(cluster_env(c), SABOTAGE_OUTAGE_IS_INACTIVITY))
        return now_ms;
    if (now_ms - stopwatch_of(c)->sampled_ms > STALL_MS || cluster_controller(c) == 0 ||
        !cluster_is_active(c))
        return 0;
    uint64_t until_ms = now_ms;
    for (unsigned i = 0; i < cluster_peer_count(c) && until_ms != 0; i++)
        if (peers_of(c)->entries[i].id != cluster_self(c))
            until_ms = min_u64(until_ms, peer_served_until_ms(c, &peers_of(c)->entries[i], now_ms));
    return until_ms;
}

/* Joins the two closest gaps at the later one's reading, which can only delay an expiry. */
static void merge_gaps(struct served_stopwatch *s)
{
    struct served_gap *closest = s->gaps, *last = &s->gaps[--s->gap_count];
    for (struct served_gap *g = s->gaps; g < last; g++)
        if (g[1].reading_ms - g->reading_ms < closest[1].reading_ms - closest->reading_ms)
            closest = g;
    closest[1].duration_ms += closest->duration_ms;
    memmove(closest, closest + 1, (size_t)(last - closest) * sizeof *closest);
}

static void add_gap(struct served_stopwatch *s, uint64_t duration_ms)
{
    if (s->gap_count == 0 || s->gaps[s->gap_count - 1].reading_ms != s->reading_ms) {
        if (s->gap_count == SERVED_GAPS_MAX)
            merge_gaps(s);
        s->gaps[s->gap_count++] = (struct served_gap){.reading_ms = s->reading_ms};
    }
    s->gaps[s->gap_count - 1].duration_ms += duration_ms;
}

static void sample(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct served_stopwatch, timer)->cluster;
    struct served_stopwatch *s = stopwatch_of(c);
    uint64_t now_ms = env_now_ms(cluster_env(c)), until_ms = served_until_ms(c, now_ms);
    if (until_ms == 0) {
        add_gap(s, now_ms - s->judged_ms);
        s->judged_ms = now_ms;
    } else if (until_ms > s->judged_ms) {
        s->reading_ms += until_ms - s->judged_ms;
        s->judged_ms = until_ms;
    }
    if (!cluster_reaches_majority(c))
        s->majority_since_ms = now_ms;
    s->sampled_ms = now_ms;
    env_timer_start(cluster_env(c), timer, SAMPLE_MS * NS_PER_MS, sample);
}

void served_time_start(struct cluster *c)
{
    struct served_stopwatch *s = stopwatch_of(c);
    s->sampled_ms = s->judged_ms = s->majority_since_ms = env_now_ms(cluster_env(c));
    sample(&s->timer);
}

void served_time_stop(struct cluster *c)
{
    env_timer_stop(cluster_env(c), &stopwatch_of(c)->timer);
}

struct served_time cluster_served_time(struct cluster *c)
{
    struct served_stopwatch *s = stopwatch_of(c);
    uint64_t now_ms = env_now_ms(cluster_env(c));
    if (cluster_phase(c) != CLUSTER_RUNNING || !env_timer_running(&s->timer))
        return (struct served_time){s->reading_ms, s->reading_ms};
    if (now_ms - s->sampled_ms > STALL_MS) /* After a stall, the caller can run before the timer. */
        sample(&s->timer);
    return (struct served_time){s->reading_ms, s->reading_ms + now_ms - s->judged_ms};
}

int64_t cluster_age_for_served(struct cluster *c, uint64_t served_ms)
{
    const struct served_time now = cluster_served_time(c);
    const struct served_stopwatch *s = stopwatch_of(c);
    if (now.earliest_ms < min_u64(served_ms, NEW_PROCESS_WAIT_MS))
        return INT64_MAX / 2;
    uint64_t age_ms = served_ms + now.latest_ms - now.earliest_ms;
    for (unsigned i = s->gap_count; i-- > 0 && now.earliest_ms - s->gaps[i].reading_ms < served_ms;)
        age_ms += s->gaps[i].duration_ms;
    return (int64_t)age_ms;
}

bool cluster_had_majority_for(const struct cluster *c, uint64_t duration_ms)
{
    return env_now_ms(cluster_env(c)) - stopwatch_of(c)->majority_since_ms >= duration_ms;
}
