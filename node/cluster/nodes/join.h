/* The cluster's side of a join (docs/decisions/0017-joins-and-addresses.md); node/app/join.h has the new node's
 * side.
 *
 *   1. A member receives the request on its peer port, checks what it can, and forwards it (join.c).
 *   2. The controller commits AddNode, or ReadmitNode for a node that has lost its disk (controller/admit.c).
 *   3. The member responds with the node id, the cluster id, the feature level and all addresses.
 *   4. The node starts and copies the metadata log. It registers its listeners only when it has done so.
 *   5. The registration adds the host's other cores, which start and register in the same way (cores.h).
 *   6. The controller sees all registrations, and changes the host from NODE_JOINING to NODE_ACTIVE. */
#ifndef CLUSTER_NODES_JOIN_H
#define CLUSTER_NODES_JOIN_H

#include "node/base/log_limit.h"
#include "node/cluster/common/parts.h"
#include "node/rpc/join.h"

struct joins {
    unsigned pending; /* The joins that this node has forwarded to the controller. */
    struct log_limit log_limit;
};

static inline struct joins *joins_of(const struct cluster *c)
{
    return cluster_parts(c)->joins;
}

/* Implements rpc_join_handler. `data` is the cluster. */
void join_handle_request(void *data, struct rpc_join_call *call, const struct rpc_join_sender *sender,
                         const struct rpc_received *request);

#endif
