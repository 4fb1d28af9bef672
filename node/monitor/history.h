/* An hour of the cluster's traffic: a ring with one sample per interval of the cluster's clock. A sample is
 * the sum of the nodes' contributions. Quantiles cannot be summed, so the newest samples also keep a
 * histogram. */
#ifndef MONITOR_HISTORY_H
#define MONITOR_HISTORY_H

#include "node/base/metrics.h"

enum {
    HISTORY_INTERVAL_MS = 5000,
    HISTORY_SAMPLES = 720,
    HISTORY_SETTLE_MS = 1000, /* A sample is hidden for this long, while its contributions arrive. */
    HISTORY_OPEN_SAMPLES = 3, /* The previous, the current and the next one accept contributions. */
};

/* The order is part of the wire format. */
enum sample_value {
    SAMPLE_RECORDS_IN = 0, /* These four are counts during the interval. */
    SAMPLE_RECORDS_OUT = 1,
    SAMPLE_BYTES_IN = 2,
    SAMPLE_BYTES_OUT = 3,
    SAMPLE_LAG_RECORDS = 4, /* These two are levels at its end. */
    SAMPLE_QUEUE_READY = 5,
    SAMPLE_PRODUCE_P50_US = 6, /* These two are 0 if nothing was produced. */
    SAMPLE_PRODUCE_P99_US = 7,
    /* These three show whether the sums are complete. A contribution counts the nodes, the partitions of
     * __consumer_offsets and the queue partitions that it covers. The node that keeps the history subtracts
     * the cluster's totals from its own contribution, so each sum is 0 if no part is missing or counted
     * twice. */
    SAMPLE_COVERED_NODES = 8,
    SAMPLE_COVERED_COORDINATORS = 9,
    SAMPLE_COVERED_QUEUE_PARTITIONS = 10,
    SAMPLE_VALUES,
    SAMPLE_COUNTS = SAMPLE_LAG_RECORDS,
};

struct sample {
    int64_t time_ms; /* The end of the interval: a multiple of HISTORY_INTERVAL_MS since 1970. */
    uint64_t values[SAMPLE_VALUES];
};

/* A zeroed history is empty. */
struct history_ring {
    struct sample samples[HISTORY_SAMPLES];
    struct histogram latencies[HISTORY_OPEN_SAMPLES];
};

typedef void (*sample_visitor)(void *data, const struct sample *sample);

/* Returns the time of the last sample at or before `time_ms`. */
static inline int64_t sample_time_at(int64_t time_ms)
{
    return time_ms - time_ms % HISTORY_INTERVAL_MS;
}

/* Returns false if the value of a sample in the ring lacks a part, so that it must be shown as unknown. */
bool sample_is_complete(const struct sample *sample, enum sample_value value);

/* Adds a node's contribution, with the first `bucket_count` buckets of its latencies. Ignores it unless the
 * sample is open. */
void history_ring_add(struct history_ring *h, int64_t now_ms, const struct sample *contribution,
                      const uint64_t *buckets, size_t bucket_count);
/* Stores a complete sample from another node's history, unless a newer one has its place. */
void history_ring_restore(struct history_ring *h, const struct sample *sample);
/* Visits the settled samples of the last hour after `since_ms`, oldest first. */
void history_ring_each(const struct history_ring *h, int64_t now_ms, int64_t since_ms, sample_visitor each,
                       void *data);

#endif
