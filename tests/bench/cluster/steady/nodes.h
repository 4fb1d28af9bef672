/* Reads the metrics of the nodes under test, at the HTTP listeners that they advertise, and waits for their
 * steady state. Functions that return false have printed an error. */
#ifndef BENCH_CLUSTER_STEADY_NODES_H
#define BENCH_CLUSTER_STEADY_NODES_H

#include "tests/bench/support/bench.h"

enum {
    STEADY_DURATION_MS = 180000, /* The default measured time of a latency run. */
    STEADY_SETTLE_MS = 35000,    /* Includes the checkpoints that follow an added load. */
};
enum node_value {
    CPU_SECONDS,
    FRAMES,
    FRAME_SYNCS,
    OTHER_SYNCS,
    WAL_WRITTEN,
    WAL_USED,
    WAL_LIMIT,
    BACKUP_CUTS,
    BACKUP_BYTES,
    NODE_VALUES
};

/* A value is NAN if a node does not export it. */
struct node_values {
    unsigned count;
    double of[LOCAL_NODES_MAX][NODE_VALUES];
    double total[NODE_VALUES];
};
bool nodes_read(struct bench_cluster *b, struct node_values *values);

/* Waits until the WAL of every node has recycled a file, and fails after ten minutes. If the running load is
 * too light for that, it adds one of its own, and waits for `settle_ms` after its end. It returns false
 * without a message once `canceled`, which may be NULL, is true. */
bool nodes_warm_up(struct bench_cluster *b, int64_t settle_ms, const _Atomic bool *canceled);

#endif
