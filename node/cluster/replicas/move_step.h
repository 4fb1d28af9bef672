/* Chooses the next change that brings a partition's members closer to its target
 * (docs/internals/membership.md). The result depends only on the arguments. */
#ifndef CLUSTER_REPLICAS_MOVE_STEP_H
#define CLUSTER_REPLICAS_MOVE_STEP_H

#include "node/cluster/metadata/metadata.h"

/* The state of the nodes as the partition's leader sees it. */
struct move_view {
    uint32_t leader;
    struct node_set ready;   /* The members that are in sync and intact, including the leader. */
    struct node_set avoided; /* The nodes of the target that should not lead, for example with a slow disk. */
    struct node_set retired; /* The nodes of the target that are retired, and can never be added. */
};

struct move_step {
    enum { STEP_WAIT, STEP_ADD_LEARNER, STEP_PROMOTE, STEP_REMOVE, STEP_TRANSFER } kind;
    uint32_t node_id;
};

/* A voter is removed only after its replacement has been promoted, even if it is dead. The leader is never
 * removed; it transfers its leadership first. At most one host has two voters, and the next step removes one
 * of them. */
struct move_step move_next_step(const struct partition_move *move, const struct move_view *view);

#endif
