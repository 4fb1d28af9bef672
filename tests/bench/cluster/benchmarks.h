/* The cluster benchmarks that are for developers, and therefore not part of `flotilla bench`. Each one adds
 * its figures to the report, and returns false after printing an error. All need a scratch cluster. */
#ifndef BENCH_CLUSTER_BENCHMARKS_H
#define BENCH_CLUSTER_BENCHMARKS_H

#include "client/cli/bench/bench.h"

/* Times a replay and a catch-up of `bytes`, and the creation of a large topic, idle and beside the open-loop
 * producer that `load` describes. */
bool bench_background(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                      uint64_t bytes);
/* Produces 100,000 records/s for `seconds`, while a consumer processes 10,000. */
bool bench_flash_sale(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                      double seconds);
/* Times the start of a node with `bytes` of data, after kill -9 and after a clean stop. */
bool bench_start(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                 uint64_t bytes);
/* Measures start-up, memory, and the creation of a topic with that many partitions. */
bool bench_scale(struct bench_cluster *b, struct bench_report *r, uint32_t partitions);
/* Counts user-space instructions per record under three loads, and leaves the nodes running under valgrind.
 * Without valgrind, it succeeds and reports no figure. */
bool bench_instructions(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load);

#endif
