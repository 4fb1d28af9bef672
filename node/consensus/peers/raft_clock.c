/* Keeps the time of the Raft groups, and chooses the slowdown. */
#include "node/consensus/peers/raft_clock.h"
#include "node/base/assert.h"
#include "node/consensus/peers/raft_peers.h"
#include "node/env/sabotage.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

enum {
    ROUND_TRIPS_PER_TIMEOUT = 4,
    /* Each step of the slowdown requires this many Raft groups. Fewer cannot cause a storm, and a slower
     * clock would only postpone their failover. Quiescent ones count, because one timeout can wake them all.
     */
    GROUPS_PER_STEP = 128,
    /* The slowdown falls by a quarter at this interval, because the load returns as it falls. */
    RECOVERY_INTERVAL_MS = 1000,
    GROWTH_MAX = 4,
};

void raft_clock_init(struct raft_peers *peers)
{
    uint64_t now_ns = env_now_ns(peers->options.env);
    peers->clock = (struct raft_clock){.tick_ns = now_ns, .time_ns = now_ns, .needed = 1, .slowdown = 1};
}

/* While this node is stalled, the messages that would restart its timers wait in its sockets. The
 * clock therefore advances by at most one heartbeat interval between two ticks. */
static uint64_t time_ns(const struct raft_peers *peers)
{
    uint64_t elapsed_ns = (env_now_ns(peers->options.env) - peers->clock.tick_ns) / peers->clock.slowdown;
    return peers->clock.time_ns + min_u64(elapsed_ns, peers->options.heartbeat_ms * NS_PER_MS);
}

uint64_t raft_clock_ms(const struct raft_peers *peers)
{
    return time_ns(peers) / NS_PER_MS;
}

uint64_t raft_clock_timeout_ms(const struct raft_peers *peers)
{
    return peers->options.election_timeout_ms * peers->clock.slowdown;
}

/* The slowdown grows by a limited factor per tick, so a single stall has little effect. */
static void adjust(struct raft_peers *peers, uint64_t delay_ms, size_t group_count)
{
    struct raft_clock *clock = &peers->clock;
    uint64_t now_ms = env_now_ms(peers->options.env);
    uint64_t limit = min_u64(1 + group_count / GROUPS_PER_STEP, RAFT_CLOCK_SLOWDOWN_MAX);
    uint64_t target =
        min_u64(1 + ROUND_TRIPS_PER_TIMEOUT * delay_ms / peers->options.election_timeout_ms, limit);
    if (target >= clock->needed) {
        clock->needed = (unsigned)min_u64(target, GROWTH_MAX * clock->needed);
        clock->changed_ms = now_ms;
    } else if (now_ms - clock->changed_ms >= RECOVERY_INTERVAL_MS) {
        clock->needed = (unsigned)max_u64(target, min_u64(clock->needed * 3 / 4, limit));
        clock->changed_ms = now_ms;
    }
}

void raft_clock_tick(struct raft_peers *peers, size_t group_count, size_t awake_count)
{
    struct raft_clock *clock = &peers->clock;
    uint64_t now_ns = env_now_ns(peers->options.env);
    uint64_t interval_ms = (now_ns - clock->tick_ns) / NS_PER_MS;
    uint64_t delay_ms = interval_ms - min_u64(interval_ms, peers->options.heartbeat_ms / 2);
    unsigned peers_need = 1;
    clock->time_ns = time_ns(peers);
    clock->tick_ns = now_ns;
    if (env_sabotaged(peers->options.env, SABOTAGE_ELECTIONS_UNLIMITED))
        return;
    LIST_FOR_EACH (node, &peers->presence.peers) {
        const struct watched_peer *p = LIST_ITEM(node, struct watched_peer, node);
        if (!p->is_present)
            continue;
        delay_ms = max_u64(delay_ms, p->round_trip_ms);
        peers_need = p->slowdown > peers_need ? p->slowdown : peers_need;
    }
    adjust(peers, delay_ms, group_count);
    unsigned slowdown = clock->needed > peers_need ? clock->needed : peers_need;
    if (slowdown > 1 && clock->slowdown == 1)
        LOG_LIMITED(&peers->log_limit, env_now_ms(peers->options.env), "slowdown", peers->options.logger,
                    LOG_WARN, "lengthening the Raft timeouts because messages are delayed",
                    "delay_ms=%llu awake=%zu", (unsigned long long)delay_ms, awake_count);

    ASSERT(slowdown >= 1 && slowdown <= RAFT_CLOCK_SLOWDOWN_MAX);
    clock->slowdown = slowdown;
}
