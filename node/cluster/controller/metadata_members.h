/* Keeps the members of the metadata log in line with the cluster's nodes. It acts only on the controller. */
#ifndef CLUSTER_CONTROLLER_METADATA_MEMBERS_H
#define CLUSTER_CONTROLLER_METADATA_MEMBERS_H

#include "node/cluster/nodes/voter_plan.h"

struct cluster;

struct metadata_members {
    struct voter_step last_step; /* The step that was started last, and its time. */
    uint64_t last_step_ns;
};

void metadata_members_step(struct cluster *c);
/* Returns true if the node votes on the metadata, according to this node's replica of the metadata log. */
bool cluster_node_votes(const struct cluster *c, uint32_t node_id);

#endif
