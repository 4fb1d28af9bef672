/* The cluster benchmarks that are for developers, and therefore not part of `flotilla bench`. Each one adds
 * its figures to the report, and returns false after printing an error. All need a scratch cluster. */
#ifndef BENCH_CLUSTER_BENCHMARKS_H
#define BENCH_CLUSTER_BENCHMARKS_H

#include "tests/bench/support/bench.h"

extern const struct cli_command load_commands[];

enum { SCALING_STEPS_MAX = 16 };
struct scaling_benchmark {
    unsigned cores[SCALING_STEPS_MAX]; /* The first is the reference of the others. */
    unsigned step_count;
    double seconds; /* Duration of each load. */
    uint64_t rate;  /* Records per second and core of the fixed load. */
};
/* Measures one node with each number of cores, under a fixed and a saturating load. It starts its own nodes.
 */
bool bench_scaling(const struct cli_command *command, const struct scaling_benchmark *plan,
                   struct bench_report *r);

/* Times three operations: replaying `bytes` of data, catching up a wiped node, and creating a large topic.
 * Each is timed on an idle cluster and again while an open-loop producer runs `load`. */
bool bench_background(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                      uint64_t bytes);
/* Grows a cluster that stores `bytes` from three nodes to five, while an open-loop producer runs `load`. */
bool bench_growth(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                  uint64_t bytes);
/* Produces 100,000 records/s for `seconds`, while a consumer processes 10,000. */
bool bench_flash_sale(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                      double seconds);
/* Times the start of a node with `bytes` of data, after kill -9 and after a clean stop. */
bool bench_start(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load,
                 uint64_t bytes);
/* Measures start-up time, the time to create a topic with `partitions` partitions, and their memory usage and
 * CPU time when they are idle. */
bool bench_scale(struct bench_cluster *b, struct bench_report *r, uint32_t partitions);
/* Counts user-space instructions per record under three loads, and leaves the nodes running under valgrind.
 * Without valgrind, it succeeds and reports no figure. */
bool bench_instructions(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load);

struct trace_benchmark {
    struct bench_load load; /* Each round runs it with and without the index. */
    unsigned rounds;
    uint64_t fill_bytes; /* The amount of data to trace. */
};
/* Measures the cost of the trace index to producers, and the time of a trace. It starts its own clusters. */
bool bench_trace(const struct cli_command *command, const struct trace_benchmark *plan,
                 struct bench_report *r);

enum { SECURITY_ROUNDS_MAX = 25 };
struct security_benchmark {
    struct bench_load load; /* Each round produces and consumes `load.bytes` on each kind of cluster. */
    unsigned rounds, kills, clients;
};
/* Measures a storm of logins and the failover time on a secure cluster, and compares the throughput of secure
 * and open clusters. It starts its own clusters. */
bool bench_security(const struct cli_command *command, const struct security_benchmark *plan,
                    struct bench_report *r);

#endif
