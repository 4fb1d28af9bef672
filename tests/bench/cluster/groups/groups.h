/* Consumer group benchmarks. Each adds its results to the report and returns false on an error. */
#ifndef BENCH_CLUSTER_GROUPS_H
#define BENCH_CLUSTER_GROUPS_H

#include "tests/bench/support/bench.h"

extern const struct cli_command cmd_groups;

/* Measures rebalances while a producer writes and members join, leave, freeze and crash. */
bool bench_groups_churn(struct bench_cluster *b, struct bench_report *r, unsigned rounds);
/* Measures how long a group takes to stabilize when many members join concurrently, and when one more
 * joins. */
bool bench_groups_crowd(struct bench_cluster *b, struct bench_report *r, unsigned members,
                        uint32_t partitions);
/* Measures the nodes' CPU and memory usage with many idle groups. */
bool bench_groups_idle(struct bench_cluster *b, struct bench_report *r, unsigned groups, unsigned members);
/* Measures the maximum commit rate when each member commits one partition. */
bool bench_groups_commits(struct bench_cluster *b, struct bench_report *r, unsigned members, double seconds);

/* Runs the benchmark named by `part` (client, churn, commits, crowd or idle), or all of them if it is
 * NULL. */
bool bench_groups(struct bench_cluster *b, struct bench_report *r, const char *part, unsigned rounds);

#endif
