/* The arguments and results of cluster_move_partitions (reassign.h). They have a separate header, so that the
 * frontends can fill them in without seeing the cluster's functions. */
#ifndef CLUSTER_OPERATIONS_PARTITION_CHANGE_H
#define CLUSTER_OPERATIONS_PARTITION_CHANGE_H

#include "node/cluster/common/cluster_op.h"

enum { PARTITION_CHANGES_MAX = TOPIC_PARTITIONS_MAX };

/* The values are sent to the controller. */
enum partition_action {
    PARTITION_MOVE = 0, /* Sets the target, also during another move, and pins the partition. */
    PARTITION_MOVE_UNPINNED = 1,
    /* Restores the target and the pin from before the move. If a node of that target can no longer receive a
     * replica, a replica that the move has added stays in its place. */
    PARTITION_CANCEL = 2,
    PARTITION_UNPIN = 3,
    /* Works like PARTITION_MOVE for a Kafka client, to which two nodes tolerate a failure. They get a spare.
     */
    PARTITION_REASSIGN = 4,
};

struct partition_change {
    uint8_t topic_id[TOPIC_ID_SIZE]; /* May be that of an internal or private topic. */
    uint32_t partition;
    enum partition_action action;
    struct replica_list target; /* Only for the two actions that move. */

    /* The result, which is valid if the operation succeeds. It is 0 or one of these:
     * - ERR_UNKNOWN_TOPIC, ERR_UNKNOWN_PARTITION.
     * - ERR_INVALID_ARGUMENT: the target is malformed, or has a new node that cannot receive a replica; or an
     *   earlier change of the batch has the same partition.
     * - ERR_INVALID_REPLICATION: the replication factor would change despite `keep_replication_factor`.
     * - ERR_UNSAFE: the target is smaller than min.insync.replicas, or a majority of it is not up.
     * - ERR_NO_MOVE: there is nothing to cancel. */
    int status;
    char message[160];
};

struct partition_changes {
    struct partition_change *items;
    size_t count; /* The operation fails with ERR_TOO_LARGE above PARTITION_CHANGES_MAX. */
    bool keep_replication_factor;
};

#endif
