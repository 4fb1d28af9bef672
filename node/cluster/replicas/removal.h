/* Erases a replica whose partition has moved to other nodes (docs/internals/membership.md).
 *
 *   stop the replica -> mark it as wiped in the journal -> remove its files -> write a tombstone
 *
 * The tombstone keeps the replica's term and vote, its wiped flag, and the position of the members that it
 * was erased for. A restart begins with older metadata, which may still name this node. Without the
 * tombstone, the node would then create an empty replica that votes. */
#ifndef CLUSTER_REPLICAS_REMOVAL_H
#define CLUSTER_REPLICAS_REMOVAL_H

#include "node/cluster/metadata/metadata.h"

struct cluster;
struct replica;

/* Returns true if the local replica has stored a configuration that the metadata does not have yet. */
bool removal_metadata_is_behind(const struct cluster *c, const struct partition_meta *partition);
/* Returns true if the partition no longer needs this node's replica, so that it may be erased. */
bool removal_is_allowed(const struct cluster *c, const struct partition_meta *partition);
/* Marks a stopped replica as wiped, and queues the removal of its files once that is durable. */
void removal_begin(struct cluster *c, struct replica *replica, const struct partition_meta *partition);

#endif
