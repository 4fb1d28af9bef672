/* Continues a cluster without nodes that are lost for good, also if they were a majority of the metadata log
 * or of partitions (decision 14). Any survivor can run a recovery; it needs no controller.
 *
 * That node polls all survivors (poll.h), and derives the next step from their responses alone. It stores
 * nothing, so an interrupted recovery is simply run again. The steps are:
 *
 *   1. If the metadata log lacks a majority, freeze its replicas and let the one with the highest log take
 *      over (choice.h). Its first command retires the lost nodes and skips ids. That command also makes
 *      the logs jump that may have lost records (loss_spares_log). Otherwise the controller retires the
 * nodes.
 *   2. Give each partition without a survivor a replica on a live node.
 *   3. Freeze the replicas of each partition that lacks a majority, and let the highest log take over.
 *
 * The other survivors become learners with their logs. The usual policies then promote them and add replicas.
 */
#ifndef CLUSTER_RECOVERY_RECOVERY_H
#define CLUSTER_RECOVERY_RECOVERY_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/common/parts.h"
#include "node/cluster/common/view.h"
#include "node/cluster/recovery/report.h"

/* Recovers from the loss of the hosts in `lost`, which is copied, with all their cores. Retired nodes count
 * as lost too. With `op->only_check`, it changes nothing. Before `cb`, `report` receives the logs that were
 * or would be recovered, also after an error; the caller clears it. The errors are:
 *
 *   ERR_UNSAFE        A lost node is reachable, another node does not respond, or no survivor has metadata.
 *   ERR_NOT_FOUND     A lost node is unknown.
 *   ERR_CONFLICT      This node runs another recovery.
 *   ERR_TIMED_OUT     The recovery is incomplete. */
void cluster_recover(struct cluster *c, struct cluster_op *op, const uint32_t *lost, size_t lost_count,
                     struct recovery_report *report, void (*cb)(struct cluster_op *op));

struct recoveries {
    struct list running; /* The recoveries that this node runs. */
    uint64_t total;
};

static inline struct recoveries *recoveries_of(const struct cluster *c)
{
    return cluster_parts(c)->recoveries;
}

/* Fails the recoveries that this node runs. Call it before requests_close. */
void recoveries_close(struct cluster *c);
/* Handles RPC_REQUEST_RECOVERY. `data` is the cluster. */
void recovery_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);

#endif
