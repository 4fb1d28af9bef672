/* Operations with which an operator places the replicas of existing partitions. They follow the conventions
 * of the administrative operations in cluster.h.
 *
 * An operation only sets targets, and succeeds as soon as this node has applied them. The partitions' leaders
 * then move the replicas; a partition is done when its `move` is NULL. Repeating an operation changes
 * nothing. */
#ifndef CLUSTER_MOVES_REASSIGN_H
#define CLUSTER_MOVES_REASSIGN_H

#include "node/cluster/operations/partition_change.h"

struct cluster;

/* Applies the valid changes atomically, and stores a result in each. The items must stay in place until the
 * callback. */
void cluster_move_partitions(struct cluster *c, struct cluster_op *op,
                             const struct partition_changes *changes, void (*cb)(struct cluster_op *op));

/* Gives every partition of the topic a target of `replicas` nodes, which the controller chooses, and stops
 * the topic's automatic growth (`wanted_replicas`) and the partitions' own factors. Pins stay. Changes
 * nothing if it fails: with ERR_UNKNOWN_TOPIC, ERR_INVALID_REPLICATION if there are too few active nodes with
 * free capacity, or ERR_UNSAFE as above. */
void cluster_set_replication_factor(struct cluster *c, struct cluster_op *op,
                                    const uint8_t topic_id[TOPIC_ID_SIZE], uint32_t replicas,
                                    void (*cb)(struct cluster_op *op));

#endif
