#include "proto/util/durations.h"
#include "proto/util/minmax.h"

#define DECADE(unit) 10 * (unit), 15 * (unit), 20 * (unit), 30 * (unit), 50 * (unit), 70 * (unit)
const uint32_t duration_bounds_ms[DURATION_BUCKETS - 1] = {1,
                                                           2,
                                                           3,
                                                           4,
                                                           5,
                                                           7,
                                                           DECADE(1),
                                                           DECADE(10),
                                                           DECADE(100),
                                                           DECADE(1000),
                                                           DECADE(10000),
                                                           DECADE(100000),
                                                           DECADE(1000000)};

unsigned durations_bucket_of(uint64_t ms)
{
    unsigned low = 0, high = DURATION_BUCKETS - 1;
    while (low < high) {
        const unsigned middle = (low + high) / 2;
        if (ms <= duration_bounds_ms[middle])
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

void durations_add(struct durations *sum, const struct durations *part)
{
    for (unsigned i = 0; i < DURATION_BUCKETS; i++)
        sum->counts[i] += part->counts[i];
    sum->sum_ms += part->sum_ms;
    sum->max_ms = max_u64(sum->max_ms, part->max_ms);
}

uint64_t durations_count(const struct durations *d)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < DURATION_BUCKETS; i++)
        count += d->counts[i];
    return count;
}

uint64_t durations_percentile_ms(const struct durations *d, unsigned percent)
{
    uint64_t rank = (durations_count(d) * percent + 99) / 100;
    if (rank == 0)
        return 0;
    unsigned i = 0;
    for (; i < DURATION_BUCKETS - 1 && rank > d->counts[i]; i++)
        rank -= d->counts[i];
    const uint64_t high = i < DURATION_BUCKETS - 1 ? min_u64(duration_bounds_ms[i], d->max_ms) : d->max_ms;
    if (rank >= d->counts[i])
        return high;
    const uint64_t low = i > 0 ? min_u64(duration_bounds_ms[i - 1] + 1, high) : 0;
    return low + (uint64_t)((double)(high - low) * (double)rank / (double)d->counts[i]);
}
