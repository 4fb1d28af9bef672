/* Collects latencies and computes their quantiles. It is not thread-safe. */
#ifndef CLI_BENCH_SAMPLES_H
#define CLI_BENCH_SAMPLES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Latency samples in nanoseconds. */
struct samples {
    uint64_t *values;
    size_t count;
    size_t capacity;
    bool sorted;
};
void samples_add(struct samples *s, uint64_t ns);
/* Returns a quantile, such as 0.99, or -1 if there are no samples. */
double samples_ms(struct samples *s, double quantile);
void samples_close(struct samples *s);

#endif
