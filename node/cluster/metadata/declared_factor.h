/* A partition for which two replicas were declared has a *spare* third one (decision 140). Its `own_factor`
 * is then 2, and its target has three nodes. */
#ifndef CLUSTER_METADATA_DECLARED_FACTOR_H
#define CLUSTER_METADATA_DECLARED_FACTOR_H

#include "node/cluster/metadata/metadata.h"

static inline bool partition_has_spare(const struct partition_meta *p)
{
    return p->own_factor == 2 && partition_target(p).count == 3;
}

static inline unsigned partition_declared_factor(const struct partition_meta *p)
{
    return partition_target(p).count - partition_has_spare(p);
}

#endif
