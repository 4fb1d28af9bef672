/* Decides which wall-clock time a node uses and whether it may delete data by age (docs/decisions/0029).
 * Pure: the caller passes the clock readings.
 *
 * Every wall clock, local or remote, is kept as an offset from the local uptime, which never steps. A step of
 * the local wall clock is therefore detected by the first call that reads it, not by the next message. */
#ifndef CLUSTER_CLOCK_CHECK_H
#define CLUSTER_CLOCK_CHECK_H

#include <stdbool.h>
#include <stdint.h>

enum {
    CLOCK_NODES_MAX = 7,
    /* Clocks that differ by at most this much agree. It exceeds the longest delay of a sample. */
    CLOCK_TOLERANCE_MS = 5000,
    /* An older sample does not count. Peers send one every 500 ms. */
    CLOCK_SAMPLE_AGE_MAX_MS = 5000,
};

enum clock_state {
    CLOCK_UNCONFIRMED, /* too few nodes are reachable; those that are agree */
    CLOCK_TRUSTED,     /* a majority agrees, this node included */
    CLOCK_OUTVOTED,    /* a majority agrees on another time */
    CLOCK_DISPUTED,    /* a peer has another time, and no majority agrees on any */
    CLOCK_STEPPED,     /* the majority's time has stepped, and the step is not accepted yet */
};

/* Both local clocks, read together: env_uptime_ms and env_wall_ms. */
struct clock_reading {
    int64_t uptime_ms;
    int64_t wall_ms;
};

struct clock_verdict {
    enum clock_state state;
    int64_t time_ms; /* the time to use; when in doubt the later one, which cannot cause early deletion */
    /* The local wall clock minus the time that it is compared with: the majority's, that of the most distant
     * peer (disputed) or the time before the step (stepped). */
    int64_t offset_ms;
};

/* Initialize with zeros and `node_count`; the other fields are private. */
struct clock_check {
    unsigned node_count; /* 1 to CLOCK_NODES_MAX, this node included */
    struct clock_sample {
        bool is_set;
        int64_t received_ms; /* uptime */
        int64_t base_ms;     /* the peer's wall clock minus the local uptime */
    } samples[CLOCK_NODES_MAX];
    bool has_accepted;
    int64_t accepted_base_ms; /* of the majority, when it last advanced without a step */
    bool is_stepped;
    int64_t stepped_at_ms; /* uptime */
};

/* Records a peer's wall clock. `peer` is below node_count and identifies the peer. Ignores an absurd value.
 */
void clock_check_sample(struct clock_check *c, unsigned peer, int64_t peer_wall_ms, int64_t uptime_ms);
/* Returns the verdict for this reading. */
struct clock_verdict clock_check_verdict(const struct clock_check *c, struct clock_reading now);
/* Returns the same verdict, and remembers the majority's time so that later steps are detected. Call it at
 * the start, after each sample, and about once a second. */
struct clock_verdict clock_check_update(struct clock_check *c, struct clock_reading now);

#endif
