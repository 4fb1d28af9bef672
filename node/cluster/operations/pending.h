/* The pending operations, and the functions on which other modules build their own. */
#ifndef CLUSTER_OPERATIONS_PENDING_H
#define CLUSTER_OPERATIONS_PENDING_H

#include "node/cluster/common/parts.h"
#include "node/cluster/operations/operations.h"

struct operations {
    struct list pending;
};

static inline struct operations *operations_of(const struct cluster *c)
{
    return cluster_parts(c)->operations;
}

/* Generates a random topic id (a version 4 UUID, RFC 9562). */
void topic_id_generate(struct env *env, uint8_t id[TOPIC_ID_SIZE]);
/* Runs the second phase of an upgrade: raises the level to `op->feature_level`, and then calls `op->cb`. */
void operation_raise_feature_level(struct cluster *c, struct cluster_op *op, uint64_t timeout_ms);
/* Adds to the error of an upgrade that some nodes may already reject older binaries. */
void operation_warn_no_rollback(struct cluster_op *op);
/* Starts a change of nodes or replicas, which is complete once this node has applied it. */
void operation_change_membership(struct cluster *c, struct cluster_op *op,
                                 const Flotilla__ControllerRequest *request,
                                 void (*cb)(struct cluster_op *op));
/* Makes an operation that has just started pass the controller's successful response to `read`. The operation
 * takes ownership of `data`, which is NULL or heap memory. */
void operation_read_response(struct cluster_op *op,
                             void (*read)(void *data, const Flotilla__ControllerResponse *response),
                             void *data);
void operations_step(struct cluster *c);
void operations_close(struct cluster *c);

/* ---- request_size.c ---- */

/* Checks a request against the size limits, and that a node may send its commands. Returns 0, or an error
 * with a message in `reason`. The sender calls this first, and the controller calls it again because it does
 * not trust the sender. */
int request_check_size(const Flotilla__ControllerRequest *request, struct error *error);
/* Returns how many ids of the list to send: of a list that is too long, just enough to have it rejected. */
size_t replica_list_sent_count(const struct replica_list *list);

#endif
