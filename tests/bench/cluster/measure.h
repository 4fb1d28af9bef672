/* Individual measurements. Each adds its results to the report; those that can fail return false after
 * printing an error. */
#ifndef BENCH_CLUSTER_MEASURE_H
#define BENCH_CLUSTER_MEASURE_H

#include "tests/bench/support/bench.h"

/* Size of the topic for read benchmarks, large enough for a stable result. */
#define MEASURE_READ_BYTES (UINT64_C(1) << 30)

/* These functions report the disk and network baselines. */
void measure_disk(const struct bench_cluster *b, struct bench_report *r);
void measure_loopback(struct bench_report *r);

bool measure_one_in_flight(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load);
bool measure_sustained(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load);
bool measure_consume(struct bench_cluster *b, struct bench_report *r, const char *topic);
/* Fills a new topic and measures reading it back. */
bool measure_read_back(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load);
bool measure_e2e(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load);
bool measure_failover(struct bench_cluster *b, struct bench_report *r, enum bench_fault fault,
                      unsigned times);
/* Produces `bytes` of data, so a later measurement runs with full logs and caches. */
bool measure_fill(struct bench_cluster *b, const struct bench_load *load, uint64_t bytes);

#endif
