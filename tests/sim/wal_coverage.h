/* Counts the events of a node's write-ahead log that have neither a metric nor a log message. It reads the
 * WAL's private state between simulator events, so it misses some short ones. */
#ifndef SIM_WAL_COVERAGE_H
#define SIM_WAL_COVERAGE_H

#include "node/app/node.h"
#include "tests/sim/counters.h"

/* The state at the previous step. */
struct wal_coverage {
    uint64_t end_file;
    uint64_t fence_sequence;
    bool is_full;
};

void wal_coverage_init(struct wal_coverage *c, const struct node *node);
void wal_coverage_step(struct wal_coverage *c, const struct node *node, struct counters *counters);
/* Counts the state in which a power loss finds the WAL. */
void wal_coverage_count_crash(const struct node *node, struct counters *counters);
/* Adds the totals of a process. Call it once, before the process ends. */
void wal_coverage_count_totals(const struct node *node, struct counters *counters);

#endif
