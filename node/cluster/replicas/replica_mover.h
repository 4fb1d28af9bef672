/* The replica mover runs on every node, and moves the partitions that the node leads towards their targets
 * (docs/internals/membership.md). It alternates between reporting a partition's committed members to the
 * controller and changing one of them.
 *
 * Invariant: a leader changes a member only while this node's metadata has its current members. Stale
 * metadata therefore causes one wrong step at most, and any later leader can continue the move. As the
 * only exception, the promotion of a core and the removal of its sibling count as one step. */
#ifndef CLUSTER_REPLICAS_REPLICA_MOVER_H
#define CLUSTER_REPLICAS_REPLICA_MOVER_H

#include "node/base/list.h"
#include "node/cluster/common/parts.h"
#include "node/env/env.h"

struct cluster;
struct replica;

/* A replica is in at most one of the lists. */
struct replica_mover {
    struct cluster *cluster;
    struct list due;        /* Replicas to check in the next step. */
    struct list unreported; /* Replicas whose members differ from the metadata. */
    struct list waiting;    /* Replicas that are checked again after a pause. */
    struct env_timer timer;
    bool is_reporting;
    uint64_t reported_version; /* The metadata version that contains the last report. */
};

static inline struct replica_mover *mover_of(const struct cluster *c)
{
    return cluster_parts(c)->mover;
}

void replica_mover_init(struct replica_mover *mover);
/* Schedules a check of the replica, because its leader, members or target may have changed. */
void replica_mover_note_change(struct cluster *c, struct replica *replica);
void replica_mover_step(struct cluster *c);
void replica_mover_stop(struct cluster *c);

#endif
