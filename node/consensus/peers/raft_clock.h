/* The clock of all Raft groups on a node. It runs slower while the cluster is overloaded.
 *
 * Thousands of Raft groups that are awake can send more heartbeats than starved CPUs can process. Messages
 * then wait for longer than the election timeout, leaders step down, and the elections add to the load. A
 * slower clock lengthens the heartbeat interval and all timeouts by one factor, the slowdown, until a round
 * trip fits into the election timeout several times. Every node uses the highest slowdown that it or a peer
 * needs, so no follower expects heartbeats more often than its leader sends them.
 *
 * Invariants:
 * - The clock never goes backwards, and never runs faster than env_now_ms.
 * - Raft's safety does not depend on it, and nothing uses it as a lease. */
#ifndef CONSENSUS_PEERS_RAFT_CLOCK_H
#define CONSENSUS_PEERS_RAFT_CLOCK_H

#include <stddef.h>
#include <stdint.h>

struct raft_peers;

enum { RAFT_CLOCK_SLOWDOWN_MAX = 128 };

struct raft_clock {
    uint64_t tick_ns;    /* The value of env_now_ns at the previous tick. */
    uint64_t time_ns;    /* This clock's time then. */
    unsigned needed;     /* read-only: the slowdown that this node needs, at least 1. */
    unsigned slowdown;   /* read-only: the slowdown in effect, at least 1. */
    uint64_t changed_ms; /* Last time at which `needed` was confirmed or lowered. */
};

void raft_clock_init(struct raft_peers *peers);
/* Adjusts the slowdown to the measured delays. Call it twice per heartbeat interval, with the numbers of
 * this node's Raft groups, and of those that are not quiescent. */
void raft_clock_tick(struct raft_peers *peers, size_t group_count, size_t awake_count);
/* Returns the time in milliseconds. It is not comparable with env_now_ms. */
uint64_t raft_clock_ms(const struct raft_peers *peers);
/* Returns the current length of the election timeout in real time. */
uint64_t raft_clock_timeout_ms(const struct raft_peers *peers);

#endif
