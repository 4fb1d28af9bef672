/* Assigns producer ids from blocks that the controller reserves for this node. */
#ifndef CLUSTER_CONTROLLER_PRODUCER_IDS_H
#define CLUSTER_CONTROLLER_PRODUCER_IDS_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/common/parts.h"

struct id_range {
    /* The metadata_access_version at the requests for the current block and for the next one. */
    uint64_t access_version, requested_version;
    int64_t next;
    int64_t end;
    bool is_requesting;
    struct list waiters;
};

static inline struct id_range *id_range_of(const struct cluster *c)
{
    return cluster_parts(c)->id_range;
}

/* Allocates a producer id that is unique in the cluster, from a block reserved for this node. */
void cluster_new_producer_id(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op));

void ids_init(struct id_range *ids);
void ids_step(struct cluster *c);
void ids_close(struct cluster *c);

#endif
