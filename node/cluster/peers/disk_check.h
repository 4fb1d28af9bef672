/* Decides whether this node's disk is far slower than those of its peers (decision 11). Pure: the caller
 * passes the latencies, once per DISK_CHECK_INTERVAL_MS.
 *
 * All durations are counted in checks and not by a clock, so a pause of the process counts only once. */
#ifndef CLUSTER_PEERS_DISK_CHECK_H
#define CLUSTER_PEERS_DISK_CHECK_H

#include <stdbool.h>
#include <stdint.h>

enum {
    DISK_CHECK_INTERVAL_MS = 250,
    DISK_CHECK_FAST_US = 50000, /* A disk with a lower latency is never slow. */
};

/* A zeroed struct describes a healthy disk. */
struct disk_check {
    bool is_slow;          /* Read-only. */
    unsigned evidence;     /* Private from here. The net number of checks that contradict `is_slow`. */
    unsigned backoff;      /* The number of doublings of the recovery time. */
    unsigned probation;    /* The remaining checks during which a new verdict counts as a relapse. */
    uint64_t reference_us; /* The latency of the peers at the time of the last verdict. */
};

/* Returns true if the first latency is high, and the second is known and far lower. */
bool disk_check_is_far_slower(uint64_t latency_us, uint64_t other_us);
/* Updates the verdict, and returns true if it has changed. `peers_us` has the latencies of the reachable
 * peers. A latency of 0 is unknown. */
bool disk_check_update(struct disk_check *d, uint64_t own_us, const uint64_t *peers_us, unsigned peer_count);
/* Returns how long a slow disk must be fast before it counts as recovered. */
uint64_t disk_check_recovery_ms(const struct disk_check *d);

#endif
