/* Numbers the nodes of a simulated cluster densely, so that a set of nodes fits into 32 bits.
 *
 * A node's *slot* is its index in arrays and masks. The first cores of the hosts have the slots from 0, in
 * the order of the hosts' ids. The second cores follow, and then the third. */
#ifndef SIM_NODE_SLOTS_H
#define SIM_NODE_SLOTS_H

#include "proto/node_id.h"

enum {
    CLUSTER_MAX_HOSTS = 11, /* The founders and all hosts that join later. */
    CLUSTER_MAX_CORES = 3,
    CLUSTER_MAX_NODES = 32, /* One slot is missing, so runs with several cores do not use the last host. */
};

static inline unsigned slot_of_node(uint32_t node_id)
{
    return core_of_node(node_id) * CLUSTER_MAX_HOSTS + host_of_node(node_id) - 1;
}

static inline uint32_t node_of_slot(unsigned slot)
{
    return node_id_of(slot % CLUSTER_MAX_HOSTS + 1, slot / CLUSTER_MAX_HOSTS);
}

/* Returns the mask of the first cores of the hosts that have a node in `nodes`. */
static inline uint32_t hosts_of_mask(uint32_t nodes)
{
    return (nodes | nodes >> CLUSTER_MAX_HOSTS | nodes >> 2 * CLUSTER_MAX_HOSTS) &
           ((1u << CLUSTER_MAX_HOSTS) - 1);
}

/* Returns the mask of all cores that the host of a node may have. */
static inline uint32_t cores_mask_of(uint32_t node_id)
{
    return (1u | 1u << CLUSTER_MAX_HOSTS | 1u << 2 * CLUSTER_MAX_HOSTS) << (host_of_node(node_id) - 1);
}

#endif
