/* The cluster layer manages this node's view of the cluster and the replicas that run on it. This header has
 * its life cycle and its health, and includes the other headers that most callers need.
 *
 * A folder depends only on those before it in this list:
 *
 *   metadata/    The tables of nodes, topics, queues and users, and the Raft group that replicates them.
 *   common/      This node's view of the cluster, and the delivery of requests to the controller.
 *   peers/       The peer table, and which nodes are down or have a slow disk.
 *   clock/       The cluster time.
 *   recovery/    Reports of lost records, and the recovery from a lost majority.
 *   replicas/    The reconciler, which makes the local replicas match the metadata. The leadership policy.
 *   role/        What a primary, a standby and a paused cluster may do.
 *   routing/     The lease under which a node routes by its metadata.
 *   operations/  The sender's side of a change of the metadata.
 *   upgrade/     Raising the feature level.
 *   nodes/       Joining and leaving, as the node and the operator see it.
 *   moves/       Requests to move partitions, and the rate of moves.
 *   controller/  Validates and proposes the changes. It runs on the leader of the metadata log.
 *   balancer/    Moves replicas without a request.
 *
 * The files of this folder come last. Each module has its own state, which cluster.c allocates.
 *
 * Invariants: the metadata changes only by applying committed commands, and a replica's files are erased only
 * if the metadata records its deletion or its move to another node. All functions must be called on the event
 * loop. */
#ifndef CLUSTER_CLUSTER_H
#define CLUSTER_CLUSTER_H

#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/common/problems.h"
#include "node/cluster/common/view.h"
#include "node/cluster/operations/operations.h"
#include "node/cluster/peers/liveness.h"
#include "node/cluster/replicas/replica_events.h"
#include "node/cluster/upgrade/feature_levels.h"
#include "proto/error.h"

/* Opens the metadata log and calls `started`. In the background, the cluster then registers this node,
 * creates __consumer_offsets if it is missing, and starts the local replicas.
 *
 * The error of `started` is valid during the call, and has the code 0 after a success. An invalid peer list
 * is reported there too. The caller must call cluster_close even if `started` reports an error. A nonzero
 * return value means that there is nothing to close. */
int cluster_start(const struct cluster_options *options, struct cluster **cluster,
                  void (*started)(void *data, const struct error *error));
/* Stops the reconciler, closes all replicas through the callbacks, closes the metadata log, frees the
 * cluster, and then calls `closed`. */
void cluster_close(struct cluster *c, bool clean, void (*closed)(void *data), void *data);

/* Returns true if all replicas assigned to this node are running and have caught up; otherwise writes the
 * cause to `text`. /readyz reports this result. Leader changes do not affect it. */
bool cluster_ready(struct cluster *c, char *text, size_t size);
/* Replaces the contents of `list` with the node's current problems. This visits every local replica and
 * queries the free disk space. */
void cluster_problems(struct cluster *c, struct problem_list *list);
/* Returns true once this process has applied every change that was committed before it started, and the
 * initial users are seeded. With access control off, it is enough to have caught up with a leader. It then
 * stays true, even while the node is cut off from the majority and its users and ACLs become outdated. */
bool cluster_access_ready(const struct cluster *c);
/* Returns true if this node has been unable to serve queues for several seconds, while a majority may be
 * working without it. The clients of queues and subjects must then be made to use another node. */
bool cluster_dismisses_clients(const struct cluster *c);

#endif
