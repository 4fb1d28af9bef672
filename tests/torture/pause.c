/* Measures the longest pause of per-partition counters. */
#include "tests/torture/pause.h"

void pause_sample(struct pause_meter *meter, const uint64_t *counters, uint64_t now_ns,
                  uint64_t available_since_ns)
{
    for (unsigned p = 0; p < meter->partitions; p++) {
        if (counters[p] > meter->counter[p]) {
            meter->counter[p] = counters[p];
            meter->advanced_ns[p] = now_ns;
        }
        uint64_t start_ns =
            meter->advanced_ns[p] > available_since_ns ? meter->advanced_ns[p] : available_since_ns;
        if (now_ns > start_ns && now_ns - start_ns > meter->usual_ns) {
            meter->unusual_end_ns = now_ns;
        }
        if (now_ns > start_ns && now_ns - start_ns > meter->longest_ns) {
            meter->longest_ns = now_ns - start_ns;
            meter->longest_end_ns = now_ns;
            meter->longest_partition = p;
        }
    }
}

bool pause_within_limit(const struct pause_meter *meter)
{
    return meter->longest_ns <= (uint64_t)PAUSE_LIMIT_MS * 1000000;
}
