/* The nodes of the cluster, and how long each has been unreachable. */
#ifndef CLUSTER_PEERS_LIVENESS_H
#define CLUSTER_PEERS_LIVENESS_H

#include "node/cluster/common/view.h"

/* The nodes of the cluster in id order, including this one. Unlike the metadata, the list is available from
 * the start. It can change in each loop iteration. */
unsigned cluster_peer_count(const struct cluster *c);
struct cluster_peer cluster_peer_at(const struct cluster *c, unsigned index);
bool cluster_has_peer(const struct cluster *c, uint32_t node_id);

/* Returns the number of the metadata log's voters that this node reaches, including itself. */
unsigned cluster_reached_voters(const struct cluster *c);
/* Returns true if this node reaches a majority of the nodes that vote in the metadata log. */
bool cluster_reaches_majority(const struct cluster *c);
/* Returns true if the node is known to have been down for at least `for_ns`. Returns false if this node is
 * cut off from the controller, or if its peers can still reach that node. */
bool cluster_node_down_for(struct cluster *c, uint32_t node_id, uint64_t for_ns);
/* Works like cluster_node_down_for for a node that is frozen or cut off, whose link may still be up. */
bool cluster_node_silent_for(struct cluster *c, uint32_t node_id, uint64_t for_ns);
/* Returns true if this node's metadata replica has failed in a multi-node cluster. The other nodes keep
 * changing the metadata, so the local copy stays stale until the replica is repaired. */
bool cluster_metadata_failed(const struct cluster *c);

#endif
