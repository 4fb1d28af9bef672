/* Changes the state of backups and restores through the controller. */
#ifndef CLUSTER_ARCHIVE_CHANGES_H
#define CLUSTER_ARCHIVE_CHANGES_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/metadata/archive/metadata_archive.h"

struct cluster;

/* Replaces the state with a copy of `wanted`, under the rules of the operations in cluster.h. Fails with
 * ERR_CONFLICT unless the stored revision is still that of `wanted`. */
void cluster_set_archive(struct cluster *c, struct cluster_op *op, const struct archive_meta *wanted,
                         void (*cb)(struct cluster_op *op));
/* Works likewise, but also fails with ERR_CONFLICT unless `version` is 0 or still the metadata's version. */
void cluster_set_archive_at(struct cluster *c, struct cluster_op *op, const struct archive_meta *wanted,
                            uint64_t version, void (*cb)(struct cluster_op *op));
/* Replaces only the integrity, which those two leave alone. Both revisions must still be those of `wanted`.
 */
void cluster_set_integrity(struct cluster *c, struct cluster_op *op, const struct archive_meta *wanted,
                           void (*cb)(struct cluster_op *op));
/* Adds `id` to the own cuts of struct archive_ownership, and keeps `previous_id` if it is among them. */
void cluster_announce_cut(struct cluster *c, struct cluster_op *op, uint64_t id, uint64_t previous_id,
                          void (*cb)(struct cluster_op *op));
/* Starts, advances or ends the restore of one topic or queue (metadata/archive/clone_job.h). Copies `change`.
 */
void cluster_change_clone(struct cluster *c, struct cluster_op *op, const Flotilla__ChangeClone *change,
                          void (*cb)(struct cluster_op *op));

#endif
