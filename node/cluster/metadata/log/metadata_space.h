/* Keeps the metadata small enough that its snapshot can be sent to a replica that is behind. The limits of
 * the single tables add up to more than that, so the controller also checks each command against the total:
 *
 * - New topics, partitions, schemas, queues, exchanges and bindings may fill 3/4 of the capacity.
 * - Settings, users, ACLs and quotas may fill 5/6, so an operator can still pause a queue or deny a user.
 * - Deletions and the cluster's own commands always pass. The rest is for them, mainly for moves.
 *
 * The check precedes the proposal, so replicas need not agree on it. */
#ifndef CLUSTER_METADATA_LOG_METADATA_SPACE_H
#define CLUSTER_METADATA_LOG_METADATA_SPACE_H

#include "node/cluster/metadata/metadata.h"

/* The owner sets the capacity, and adds to `applied_bytes`. */
struct metadata_space {
    size_t capacity_bytes;
    size_t measured_bytes; /* The size of the last snapshot. */
    uint64_t measured_ns;
    size_t applied_bytes; /* The commands that were applied since then. */
};

void metadata_space_note_snapshot(struct metadata_space *space, size_t bytes, uint64_t now_ns);
/* Returns true if the command may be proposed. `pending_bytes` counts it and the commands in flight. Near a
 * limit, this encodes `m` from time to time. */
bool metadata_space_admits(struct metadata_space *space, const struct metadata *m,
                           const Flotilla__MetadataEntry *entry, size_t pending_bytes, uint64_t now_ns);
/* Works like metadata_space_admits for an addition of this size, which must leave the administrators'
 * reserve free. */
bool metadata_space_has_room(struct metadata_space *space, const struct metadata *m, size_t bytes,
                             uint64_t now_ns);

#endif
