/* Decides whether this data directory is the one that last held an only replica.
 *
 * Another directory of the node can take over such a replica only after an accepted LOSS_EMPTY_REPLICA, so
 * the id of the newest one tells the holders apart. The journal keeps it in a struct journal_holding.
 *
 *     HOLDS --(is empty, or has missed an acceptance)--> DISPLACED --(a later loss is accepted)--> HOLDS
 *
 * A DISPLACED replica keeps its files, stays stopped and reports a loss. If the last holder returns instead,
 * its replica leads and withdraws that loss. After an acceptance, the replica skips the lost offsets, leads
 * and ends the loss. */
#ifndef CLUSTER_RECOVERY_HOLDERS_H
#define CLUSTER_RECOVERY_HOLDERS_H

#include "node/cluster/recovery/known_losses.h"

/* The `first_index` of the loss if the displaced directory has an older log. It is 0 for an empty one. */
enum { HOLDER_HAS_OLDER_LOG = 1 };

/* Displaces the only replica unless this directory held it last, and then returns true. Call it after
 * another directory has run as this node, with current metadata and before the replica opens. */
bool holder_check(struct cluster *c, uint64_t raft_group_id);
/* Returns true if this node's replica must stay stopped until an operator accepts a loss. */
bool holder_awaits_acceptance(const struct cluster *c, const struct partition_meta *partition);
/* Records that this directory starts the replica. */
void holder_note_start(struct cluster *c, uint64_t raft_group_id);

#endif
