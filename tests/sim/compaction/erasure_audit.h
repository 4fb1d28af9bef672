/* Checks the erasure deadline (node/partition/cleaner/eraser.h) in the runs that have a short one. Once the
 * cluster is idle, each node must report within the deadline that it has erased all deleted data. No file may
 * then have the header of a deleted batch. */
#ifndef SIM_COMPACTION_ERASURE_AUDIT_H
#define SIM_COMPACTION_ERASURE_AUDIT_H

#include "tests/sim/cluster.h"

enum { ERASURE_AUDIT_DEADLINE_MS = 8000 };

struct run;

/* Some of the batches that the segments have had. A zeroed struct has none. */
struct erasure_samples {
    struct bytes items;
    uint64_t due_ms;
};

/* Adds to the run's samples from time to time. */
void erasure_audit_step(struct run *r);
void erasure_audit(struct run *r);

#endif
