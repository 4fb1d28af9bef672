/* Changes to virtual hosts, queues, exchanges and bindings. They follow the rules of the administrative
 * operations in cluster.h. A change is copied and takes effect at most once, and the changes of one node take
 * effect in the order of the calls. It completes when every reachable node has applied it. */
#ifndef CLUSTER_QUEUE_CHANGES_H
#define CLUSTER_QUEUE_CHANGES_H

#include "node/cluster/cluster.h"
#include "node/cluster/metadata/metadata_queues.h"

struct queue_spec {
    const char *vhost;
    const char *name;
    const struct queue_setting *settings;
    size_t setting_count;
    struct queue_owner owner; /* The queue is transient if owner.node_id is not 0. */
    struct declaration declaration;
};

/* Fails with ERR_EXISTS if the name is taken, and with ERR_UNSUPPORTED below FEATURE_QUEUES. */
void cluster_create_queue(struct cluster *c, struct cluster_op *op, const struct queue_spec *spec,
                          void (*cb)(struct cluster_op *op));
/* These two fail with ERR_UNKNOWN_QUEUE. Deleting a queue also deletes its bindings and its private topic. */
void cluster_alter_queue(struct cluster *c, struct cluster_op *op, uint64_t queue_id,
                         const struct queue_setting *changes, size_t count,
                         void (*cb)(struct cluster_op *op));
void cluster_delete_queue(struct cluster *c, struct cluster_op *op, uint64_t queue_id,
                          void (*cb)(struct cluster_op *op));

/* Completes once this node has applied every change that was committed before the call. Concurrent calls
 * share one request to the controller. Fails with ERR_TIMED_OUT while the controller is unreachable. */
void cluster_catch_up(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op));

#endif
