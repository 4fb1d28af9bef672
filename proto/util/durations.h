/* A histogram of durations from a millisecond to a day, for the times of messages. It is a quarter of the
 * size of the node's struct histogram, which ends at a minute. A zeroed struct is empty. */
#ifndef PROTO_UTIL_DURATIONS_H
#define PROTO_UTIL_DURATIONS_H

#include <stdint.h>

/* The buckets are part of the peer protocol. Each power of ten has six, and the last one has no bound. */
enum { DURATION_BUCKETS = 49 };
extern const uint32_t duration_bounds_ms[DURATION_BUCKETS - 1]; /* Inclusive upper bounds. */

struct durations {
    uint64_t counts[DURATION_BUCKETS];
    uint64_t sum_ms, max_ms;
};

unsigned durations_bucket_of(uint64_t ms);

/* Adds `count` equal samples. `bucket` is durations_bucket_of(ms), which a caller can often reuse. */
static inline void durations_record(struct durations *d, unsigned bucket, uint64_t ms, uint64_t count)
{
    d->counts[bucket] += count;
    d->sum_ms += ms * count;
    if (ms > d->max_ms)
        d->max_ms = ms;
}

void durations_add(struct durations *sum, const struct durations *part);
uint64_t durations_count(const struct durations *d);
/* Estimates a percentile (1 to 100) by linear interpolation within its bucket. It is at most `max_ms`. */
uint64_t durations_percentile_ms(const struct durations *d, unsigned percent);

#endif
