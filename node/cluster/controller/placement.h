/* Chooses the nodes for the replicas of new partitions. A partition never gets two cores of one host
 * (decision 16). Placement spreads each partition across racks first, then balances the replicas and
 * preferred leaders of the hosts in proportion to their cores, and then those of each host's cores. The
 * result depends only on the arguments. */
#ifndef CLUSTER_CONTROLLER_PLACEMENT_H
#define CLUSTER_CONTROLLER_PLACEMENT_H

#include "node/cluster/metadata/metadata.h"

struct placement_node {
    uint32_t id;
    const char *rack;        /* The node's rack, or "" if it is unknown. */
    unsigned replicas;       /* Number of replicas that the node already holds. */
    unsigned capacity;       /* Maximum number of replicas on the node; 0 means no limit. */
    unsigned leaders;        /* Number of partitions for which the node is the preferred leader. */
    unsigned topic_replicas; /* Those of `replicas` that belong to the topic. placement_assign resets it. */
    /* The node is unreachable or draining, or its disk is slow. It gets replicas only if the other nodes do
     * not suffice, and is the last choice for preferred leader. */
    bool reserve;
};

/* Returns the cost of one more replica or leader on a host that has `count` of them. It is the growth of
 * count^2 / cores, and the sum of those terms is least when the counts are proportional to the cores. */
static inline uint64_t placement_cost(uint32_t count, unsigned cores)
{
    return ((2 * (uint64_t)count + 1) << 20) / cores;
}

/* Returns the number of hosts to which the nodes belong. */
unsigned placement_count_hosts(const struct placement_node *nodes, unsigned node_count);

/* Fills in `replicas` and `replica_count` of `count` partitions, and updates the counts in `nodes`. A node
 * without a rack is treated as a separate rack. Returns 0; ERR_INVALID_REPLICATION if `replicas` is 0 or
 * exceeds the number of hosts or PARTITION_REPLICAS_MAX; or ERR_INVALID_PARTITIONS if the partitions do not
 * fit within the nodes' capacities. */
int placement_assign(struct placement_node *nodes, unsigned node_count, unsigned replicas,
                     struct partition_meta *partitions, uint32_t count);

/* Appends nodes to the target of an existing partition until it has `replicas`, by the same preferences. The
 * target may have nodes that are not in `nodes`, and the counts are not updated. Returns false if too few
 * hosts have free capacity. */
bool placement_extend(const struct placement_node *nodes, unsigned node_count, struct node_set *target,
                      unsigned replicas);

/* Returns how many of `count` partitions fit within the nodes' capacities. */
uint32_t placement_count_fitting(const struct placement_node *nodes, unsigned node_count, unsigned replicas,
                                 uint32_t count);

#endif
