/* Measures the longest pause of a per-partition counter, such as the number of acknowledged records or the
 * committed offset. A pause is a period in which the counter does not advance. Expected outages do not count:
 * an outage ends the current pause, and a new one starts when the outage is over. Not thread-safe. */
#ifndef TESTS_TORTURE_PAUSE_H
#define TESTS_TORTURE_PAUSE_H

#include "tests/cluster/support/verifier.h"

/* docs/internals/testing.md explains the value. */
enum { PAUSE_LIMIT_MS = 15000 };

/* The value of `available_since_ns` during an outage. */
#define PAUSE_OUTAGE UINT64_MAX

/* Zero-initialize it and set `partitions`. All times are from one monotonic clock. */
struct pause_meter {
    unsigned partitions;
    uint64_t usual_ns; /* Optional. */
    uint64_t counter[VERIFIER_PARTITIONS_MAX];
    uint64_t advanced_ns[VERIFIER_PARTITIONS_MAX];
    /* The result so far. */
    uint64_t longest_ns;
    uint64_t longest_end_ns;
    unsigned longest_partition;
    uint64_t unusual_end_ns; /* The last sample during a pause longer than `usual_ns`, or 0. */
};

/* Records each partition's counter at `now_ns`. `available_since_ns` is the end of the last expected outage,
 * and may be in the future. A pause is measured between samples that show the same value, so late samples can
 * shorten it but never lengthen it. */
void pause_sample(struct pause_meter *meter, const uint64_t *counters, uint64_t now_ns,
                  uint64_t available_since_ns);

bool pause_within_limit(const struct pause_meter *meter);

#endif
