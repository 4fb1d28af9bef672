/* Keeps the members of the metadata log in line with the cluster's nodes. It acts only on the controller. */
#ifndef CLUSTER_CONTROLLER_METADATA_MEMBERS_H
#define CLUSTER_CONTROLLER_METADATA_MEMBERS_H

#include "node/cluster/common/parts.h"
#include "node/cluster/nodes/voter_plan.h"

struct cluster;

struct metadata_members {
    struct voter_step last_step; /* The step that was started last, and its time. */
    uint64_t last_step_ns;
};

static inline struct metadata_members *metadata_members_of(const struct cluster *c)
{
    return cluster_parts(c)->metadata_members;
}

void metadata_members_step(struct cluster *c);

#endif
