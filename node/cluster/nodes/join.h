/* The cluster's side of a join (docs/decisions/0076-address-book.md); node/app/join.h has the new node's
 * side.
 *
 *   1. A member receives the request on its peer port, checks what it can, and forwards it (join.c).
 *   2. The controller commits AddNode, or ReadmitNode for a node that has lost its disk (admit.c).
 *   3. The member responds with the node id, the cluster id, the feature level and all addresses.
 *   4. The node starts and copies the metadata log. It registers its listeners only when it has done so.
 *   5. The registration adds the host's other cores, which start and register in the same way (cores.h).
 *   6. The controller sees all registrations, and changes the host from NODE_JOINING to NODE_ACTIVE. */
#ifndef CLUSTER_NODES_JOIN_H
#define CLUSTER_NODES_JOIN_H

#include "node/cluster/controller/controller_request.h"
#include "node/rpc/join.h"

/* Implements rpc_join_handler. `data` is the cluster. */
void join_handle_request(void *data, struct rpc_join_call *call, const struct rpc_join_sender *sender,
                         const struct rpc_received *request);

/* Decides a join on the controller, and returns like controller_propose. The caller must serve joins one at a
 * time, and only when all bootstrap members are in the metadata. */
bool admit_propose(struct controller_request *r);
/* Activates the joining nodes that have registered. Runs on the controller. */
void admit_step(struct cluster *c);

#endif
