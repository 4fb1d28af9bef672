/* The state behind served_time.h. */
#ifndef CLUSTER_SERVED_STOPWATCH_H
#define CLUSTER_SERVED_STOPWATCH_H

#include "node/cluster/common/parts.h"
#include "node/env/env.h"

enum { SERVED_GAPS_MAX = 64 };

/* Times other than readings are those of env_now_ms. */
struct served_stopwatch {
    struct cluster *cluster;
    struct env_timer timer;
    uint64_t reading_ms;
    uint64_t judged_ms; /* All earlier time is either in the reading or in a gap. */
    uint64_t sampled_ms, majority_since_ms;
    struct served_gap {
        uint64_t reading_ms, duration_ms;
    } gaps[SERVED_GAPS_MAX]; /* The periods in which it stood still, oldest first. */
    unsigned gap_count;
};

static inline struct served_stopwatch *stopwatch_of(const struct cluster *c)
{
    return cluster_parts(c)->stopwatch;
}

void served_time_start(struct cluster *c);
void served_time_stop(struct cluster *c);

#endif
