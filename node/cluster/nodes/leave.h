/* Removes nodes from the cluster (docs/decisions/0018-moves-in-single-steps.md).
 *
 *     ACTIVE --decommission--> LEAVING --no replica, no vote--> retired
 *            <-----cancel-----
 *     any state --remove dead--> retired
 *
 * The operations take the id of a host, and apply to all of its cores. They follow the conventions of
 * cluster.h and may be repeated. They are complete once this node has applied the new state; they do not wait
 * for replicas to move. All of them fail with ERR_NOT_FOUND if the cluster never had the node. */
#ifndef CLUSTER_NODES_LEAVE_H
#define CLUSTER_NODES_LEAVE_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/nodes/departure.h"

struct cluster;

enum decommission_mode {
    DECOMMISSION_START,
    /* Also lowers the replication factors that exceed the remaining nodes. They grow back with the cluster.
     */
    DECOMMISSION_SHRINK,
    DECOMMISSION_CANCEL,
};

/* Marks the node as leaving, or as active again. Fails with ERR_UNSAFE if the remaining nodes could not keep
 * a replication factor or a majority, ERR_CONFLICT if the node is still joining, and ERR_NODE_RETIRED if it
 * is too late to cancel. */
void cluster_decommission_node(struct cluster *c, struct cluster_op *op, uint32_t node_id,
                               enum decommission_mode mode, void (*cb)(struct cluster_op *op));
/* Retires the node immediately. Fails with ERR_UNSAFE if the controller can reach it. */
void cluster_remove_dead_node(struct cluster *c, struct cluster_op *op, uint32_t node_id,
                              void (*cb)(struct cluster_op *op));
/* Changes nothing, and is complete once this node's metadata is at least as new as the controller's was. */
void cluster_refresh_nodes(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op));

/* Describes the node from this node's metadata, and visits every partition. Returns 0 or ERR_NOT_FOUND. */
int cluster_describe_departure(const struct cluster *c, uint32_t node_id, struct node_departure *departure);
/* Returns true if so many of the partition's voters are retired that it can never elect a leader again. */
bool partition_lost_majority(const struct metadata *m, const struct partition_meta *p);

enum { TOPIC_LABEL_SIZE = 100 };

/* Writes "topic NAME", or "queue NAME" for a private topic, to `label` and returns it. */
const char *topic_label(const struct metadata *m, const struct topic_meta *topic,
                        char label[TOPIC_LABEL_SIZE]);

#endif
