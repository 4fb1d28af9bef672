/* Adapts the metadata of an archived cluster to the cluster that restores it. The functions are
 * deterministic, so all nodes compute the same result from the same arguments. */
#ifndef CLUSTER_RECOVERY_RESTORED_METADATA_H
#define CLUSTER_RECOVERY_RESTORED_METADATA_H

#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "proto/error.h"

/* Returns the voters of an archived partition among the nodes of `host`, the preferred leader first. The
 * choice never has two cores of one process, spreads over the racks, and depends only on the partition and
 * the nodes. Few choices change when a node is added or removed, because a standby has to download the
 * replicas that do. */
struct node_set restored_replicas(const struct metadata *host, const struct topic_meta *topic,
                                  const struct partition_meta *partition);

/* Lowers a partition's log start offset to the end of its archived log, which is earlier in a stale cut. New
 * records would otherwise count as deleted. */
void restored_limit_start(struct metadata *archived, uint64_t raft_group_id, int64_t end_offset);

/* Enables SABOTAGE_PRODUCER_IDS_REUSED. */
void restored_reuse_producer_ids(struct metadata *archived);

/* Appends to `out` the snapshot with which the restored cluster starts. It is `archived` with the nodes of
 * `host` and the placement above, with those users of `host` that the archive has never had, with the host's
 * password for `kept_user` (which may be ""), and with `archive` as its struct archive_meta. It applies
 * `loss`, which is NULL only if nothing is lost, and drops what belonged to the archived cluster's processes.
 * Returns 0, or an error for the operator. */
int restored_snapshot(const struct metadata *archived, const Flotilla__Loss *loss,
                      const struct metadata *host, const char *kept_user, const struct archive_meta *archive,
                      struct bytes *out, struct error *error);

#endif
