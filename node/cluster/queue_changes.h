/* Changes to virtual hosts, queues, exchanges and bindings. They follow the rules of the administrative
 * operations in cluster.h. A change is copied and takes effect at most once, and the changes of one node take
 * effect in the order of the calls. It completes when no node can route by the former definitions
 * (routing_lease.h), and every reachable one has applied it or has failed to do so within a second. Every
 * change fails with ERR_TOO_LARGE at a limit. `only_check` is not supported.
 *
 * The transient queues of a process are deleted when it is known to have ended, or its node has been down for
 * TRANSIENT_OWNER_DOWN_MS. A process that was only cut off then finds that its queues are deleted. */
#ifndef CLUSTER_QUEUE_CHANGES_H
#define CLUSTER_QUEUE_CHANGES_H

#include "node/cluster/cluster.h"
#include "node/cluster/metadata/queues/metadata_queues.h"

enum { TRANSIENT_OWNER_DOWN_MS = 5000 };

struct queue_spec {
    const char *vhost;
    const char *name;
    const struct queue_setting *settings;
    size_t setting_count;
    struct queue_owner owner; /* The queue is transient if owner.node_id is not 0. */
    struct declaration declaration;
    const char *user;        /* See struct queue_meta. */
    const uint8_t *topic_id; /* Only for a stream without the setting `topic`: the topic that it will own. */
    struct management management;
    uint32_t unsubscribed_partitions;   /* See struct queue_meta. */
    const struct binding_meta *binding; /* Is added atomically with the queue. May be NULL. */
    uint64_t chosen;                    /* See proto/queue/dependencies.h. */
    uint64_t charged_to;                /* The account whose shares apply if there is no requester, or 0. */
};

/* Fails with ERR_EXISTS if the name is taken. Then, and after a success, op->queue_id is the id of the queue
 * with that name. It does not wait for the leaders of a private topic. */
void cluster_create_queue(struct cluster *c, struct cluster_op *op, const struct queue_spec *spec,
                          void (*cb)(struct cluster_op *op));
/* Gives an attached queue an inbox, with at least as many replicas as its topic. Succeeds if it has one. */
void cluster_add_inbox(struct cluster *c, struct cluster_op *op, const struct queue_meta *q,
                       void (*cb)(struct cluster_op *op));
/* Creates a queue with this name for the dead letters of `source`, and for the same owner. */
void cluster_add_dead_letter_queue(struct cluster *c, struct cluster_op *op, const struct queue_meta *source,
                                   const char *name, void (*cb)(struct cluster_op *op));
/* These two fail with ERR_UNKNOWN_QUEUE. Deleting a queue also deletes its bindings and its private topic. */
void cluster_alter_queue(struct cluster *c, struct cluster_op *op, uint64_t queue_id,
                         const struct queue_setting *changes, size_t count,
                         void (*cb)(struct cluster_op *op));
void cluster_delete_queue(struct cluster *c, struct cluster_op *op, uint64_t queue_id,
                          void (*cb)(struct cluster_op *op));
/* Works like cluster_delete_queue for a queue that has ended by itself. `cause_version` is the
 * metadata_version at the client's request that ended it, or 0 if there was none. An auto-delete exchange
 * that has been renewed since stays. */
void cluster_clean_up_queue(struct cluster *c, struct cluster_op *op, uint64_t queue_id,
                            uint64_t cause_version, void (*cb)(struct cluster_op *op));
/* Changes the stored settings of a share group. */
void cluster_alter_group(struct cluster *c, struct cluster_op *op, const char *group,
                         const struct queue_setting *changes, size_t count,
                         void (*cb)(struct cluster_op *op));
/* Deletes the queues that are exclusive to a session of this process, like cluster_clean_up_queue. */
void cluster_delete_session_queues(struct cluster *c, struct cluster_op *op, uint64_t session_id,
                                   uint64_t cause_version, void (*cb)(struct cluster_op *op));

/* Fails with ERR_EXISTS or ERR_UNKNOWN_VHOST. */
void cluster_create_exchange(struct cluster *c, struct cluster_op *op, const struct exchange_meta *exchange,
                             void (*cb)(struct cluster_op *op));
/* Changes the settings and the labels. Fails with ERR_UNKNOWN_EXCHANGE or ERR_INVALID_CONFIG. */
void cluster_alter_exchange(struct cluster *c, struct cluster_op *op, const char *vhost, const char *name,
                            const struct queue_setting *changes, size_t count,
                            void (*cb)(struct cluster_op *op));
/* Records that an auto-delete exchange has been declared again. Fails with ERR_UNKNOWN_EXCHANGE. */
void cluster_renew_exchange(struct cluster *c, struct cluster_op *op, const char *vhost, const char *name,
                            void (*cb)(struct cluster_op *op));
/* Also deletes the bindings from and to the exchange. Fails with ERR_UNKNOWN_EXCHANGE, with ERR_RESERVED_NAME
 * for a predefined exchange, and under `if_unused` with ERR_IN_USE if it is the source of a binding. */
void cluster_delete_exchange(struct cluster *c, struct cluster_op *op, const char *vhost, const char *name,
                             bool if_unused, void (*cb)(struct cluster_op *op));
/* Succeeds if the binding exists. Fails with ERR_UNKNOWN_EXCHANGE or ERR_UNKNOWN_QUEUE. */
void cluster_add_binding(struct cluster *c, struct cluster_op *op, const char *vhost,
                         const struct binding_meta *binding, void (*cb)(struct cluster_op *op));
/* Changes the arguments of a binding of an x-sns exchange. A NULL value removes one. Fails with ERR_NOT_FOUND
 * or ERR_INVALID_ARGUMENT. */
void cluster_alter_subscription(struct cluster *c, struct cluster_op *op, const char *vhost,
                                const struct binding_meta *changes, void (*cb)(struct cluster_op *op));
/* Succeeds if the binding does not exist. */
void cluster_remove_binding(struct cluster *c, struct cluster_op *op, const char *vhost,
                            const struct binding_meta *binding, void (*cb)(struct cluster_op *op));

/* Creates or replaces a policy, or with `deletes` removes it. Fails with ERR_UNKNOWN_VHOST,
 * ERR_INVALID_CONFIG or ERR_NOT_FOUND. */
void cluster_put_policy(struct cluster *c, struct cluster_op *op, const struct policy *policy, bool deletes,
                        void (*cb)(struct cluster_op *op));

/* Completes once this node has applied every change that was committed before the call. Concurrent calls
 * share one request to the controller. Fails with ERR_TIMED_OUT while the controller is unreachable. */
void cluster_catch_up(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op));
/* Returns true if no node can route by definitions that are older than this node's. A call that finds its
 * change already made must not succeed earlier, because that change may still be waiting for a node. */
bool cluster_definitions_are_complete(const struct cluster *c);
/* Completes once that is true of the definitions that this node has now. It needs no controller, and fails
 * with ERR_TIMED_OUT while a majority of the voters is unreachable. */
void cluster_complete_definitions(struct cluster *c, struct cluster_op *op,
                                  void (*cb)(struct cluster_op *op));

/* Calls queues_changed, and then queue_batches_step and catch_up_step. Only the cluster calls it. */
void queue_changes_step(struct cluster *c);

#endif
