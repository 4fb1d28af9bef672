/* Implements the ring of samples; see history.h. */
#include "node/monitor/history.h"
#include "proto/util/units.h"

static size_t index_of(int64_t time_ms, size_t count)
{
    return (uint64_t)time_ms / HISTORY_INTERVAL_MS % count;
}

static bool is_open(int64_t time_ms, int64_t now_ms)
{
    int64_t current_ms = sample_time_at(now_ms);
    return time_ms == current_ms - HISTORY_INTERVAL_MS || time_ms == current_ms ||
           time_ms == current_ms + HISTORY_INTERVAL_MS;
}

bool sample_is_complete(const struct sample *sample, enum sample_value value)
{
    return sample->values[value == SAMPLE_LAG_RECORDS   ? SAMPLE_COVERED_COORDINATORS
                          : value == SAMPLE_QUEUE_READY ? SAMPLE_COVERED_QUEUE_PARTITIONS
                                                        : SAMPLE_COVERED_NODES] == 0;
}

void history_ring_add(struct history_ring *h, int64_t now_ms, const struct sample *contribution,
                      const uint64_t *buckets, size_t bucket_count)
{
    if (!is_open(contribution->time_ms, now_ms))
        return;
    struct sample *sum = &h->samples[index_of(contribution->time_ms, HISTORY_SAMPLES)];
    struct histogram *latency = &h->latencies[index_of(contribution->time_ms, HISTORY_OPEN_SAMPLES)];
    if (sum->time_ms != contribution->time_ms) {
        *sum = (struct sample){.time_ms = contribution->time_ms};
        *latency = (struct histogram){.max_ns = 64 * NS_PER_S}; /* The value of the last bucket. */
    }
    for (size_t i = 0; i < SAMPLE_VALUES; i++)
        sum->values[i] += contribution->values[i];
    for (size_t i = 0; i < bucket_count && i < HISTOGRAM_BUCKETS; i++) {
        latency->counts[i] += buckets[i];
        latency->count += buckets[i];
    }
    sum->values[SAMPLE_PRODUCE_P50_US] = histogram_quantile(latency, 0.5) / 1000;
    sum->values[SAMPLE_PRODUCE_P99_US] = histogram_quantile(latency, 0.99) / 1000;
}

void history_ring_restore(struct history_ring *h, const struct sample *sample)
{
    struct sample *place = &h->samples[index_of(sample->time_ms, HISTORY_SAMPLES)];
    if (place->time_ms < sample->time_ms)
        *place = *sample;
}

void history_ring_each(const struct history_ring *h, int64_t now_ms, int64_t since_ms, sample_visitor each,
                       void *data)
{
    int64_t newest_ms = sample_time_at(now_ms - HISTORY_SETTLE_MS);
    for (int64_t age = HISTORY_SAMPLES - 1; age >= 0; age--) {
        int64_t time_ms = newest_ms - age * HISTORY_INTERVAL_MS;
        const struct sample *sample = &h->samples[index_of(time_ms, HISTORY_SAMPLES)];
        if (sample->time_ms == time_ms && time_ms > since_ms)
            each(data, sample);
    }
}
