/* A node's part in the life cycle of its host's cores (docs/internals/membership.md). Core 0 reports to its
 * owner how many cores the metadata lists. A surplus core requests its own removal once it holds nothing. */
#ifndef CLUSTER_NODES_CORES_H
#define CLUSTER_NODES_CORES_H

#include "node/cluster/common/parts.h"
#include <stdbool.h>
#include <stdint.h>

struct cluster;
struct problem_list;

struct cores {
    uint32_t reported; /* The last argument of cores_changed, or 0. */
    bool is_requesting;
    uint64_t not_before_ns; /* Earliest time for the next check of a surplus core. */
};

static inline struct cores *own_cores_of(const struct cluster *c)
{
    return cluster_parts(c)->own_cores;
}

void cores_step(struct cluster *c);
/* Returns true if this is core 0, and a core that its host wants has not registered yet. */
bool cores_are_awaited(const struct cluster *c);
/* Adds a problem if the cluster has no space for all wanted cores. */
void cores_check(const struct cluster *c, struct problem_list *list);

#endif
