/* Chooses the nodes for the replicas of new partitions. It spreads each partition across racks first, and
 * then balances the numbers of replicas and preferred leaders per node. The result depends only on the
 * arguments. */
#ifndef CLUSTER_CONTROLLER_PLACEMENT_H
#define CLUSTER_CONTROLLER_PLACEMENT_H

#include "node/cluster/metadata/metadata.h"

struct placement_node {
    uint32_t id;
    const char *rack;  /* The node's rack, or "" if it is unknown. */
    unsigned replicas; /* Number of replicas that the node already holds. */
    unsigned capacity; /* Maximum number of replicas on the node; 0 means no limit. */
    unsigned leaders;  /* Number of partitions for which the node is the preferred leader. */
    /* The node is unreachable or draining, or its disk is slow. It gets replicas only if the other nodes do
     * not suffice, and is the last choice for preferred leader. */
    bool reserve;
};

/* Fills in `replicas` and `replica_count` of `count` partitions, and updates the counts in `nodes`. A node
 * without a rack is treated as a separate rack. Returns 0; ERR_INVALID_REPLICATION if `replicas` is 0 or
 * exceeds node_count or PARTITION_REPLICAS_MAX; or ERR_INVALID_PARTITIONS if the partitions do not fit within
 * the nodes' capacities. */
int placement_assign(struct placement_node *nodes, unsigned node_count, unsigned replicas,
                     struct partition_meta *partitions, uint32_t count);

/* Appends nodes to the target of an existing partition until it has `replicas`, by the same preferences. The
 * target may have nodes that are not in `nodes`, and the counts are not updated. Returns false if too few
 * nodes have free capacity. */
bool placement_extend(const struct placement_node *nodes, unsigned node_count, struct node_set *target,
                      unsigned replicas);

/* Returns how many of `count` partitions fit within the nodes' capacities. */
uint32_t placement_count_fitting(const struct placement_node *nodes, unsigned node_count, unsigned replicas,
                                 uint32_t count);

#endif
