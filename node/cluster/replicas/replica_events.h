/* What the owner of the replicas reports to the cluster, and asks of it. */
#ifndef CLUSTER_REPLICAS_REPLICA_EVENTS_H
#define CLUSTER_REPLICAS_REPLICA_EVENTS_H

#include <stdbool.h>
#include <stdint.h>

struct cluster;

/* These two functions report the results of the `start` and `stop` replica callbacks. */
void cluster_replica_started(struct cluster *c, uint64_t raft_group_id, int status);
void cluster_replica_stopped(struct cluster *c, uint64_t raft_group_id);
/* Reports, before cluster_replica_stopped, that the replica's files are gone. Removes its state from the
 * journal. */
void cluster_replica_erased(struct cluster *c, uint64_t raft_group_id);
/* Reports that a running replica has failed with an error that reopening can fix. The reconciler closes the
 * replica and reopens it after a backoff. */
void cluster_replica_failed(struct cluster *c, uint64_t raft_group_id);
/* Reports that a running replica's members have changed (raft_group_callbacks.members_changed). */
void cluster_replica_members_changed(struct cluster *c, uint64_t raft_group_id);
/* Returns true if current metadata shows that the partition has no replica on the node, and none can be
 * expected to start there. */
bool cluster_replica_has_moved_away(const struct cluster *c, uint64_t raft_group_id, uint32_t node_id);
/* Erases the files of the deleted Raft groups that run no replica, such as those of a canceled copy. */
void cluster_erase_orphans(struct cluster *c);

/* Reports a leader change. The owner of the consensus layer must forward its leader_changed callback here. */
void cluster_leader_changed(struct cluster *c, uint64_t raft_group_id, uint32_t node_id, uint64_t term);
/* Prepares a planned stop: transfers all leaderships to other nodes and waits until the new leaders are
 * ready, for at most `timeout_ms`. Then calls `cb` with the number of Raft groups that this node still leads.
 * The replicas keep running. */
void cluster_transfer_leaderships(struct cluster *c, uint64_t timeout_ms,
                                  void (*cb)(void *data, unsigned still_leads), void *data);

#endif
