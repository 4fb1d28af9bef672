/* The life cycle that the calls in this folder share. Internal to the service layer. */
#ifndef SERVICE_TRANSACTIONS_TRANSACTION_OP_H
#define SERVICE_TRANSACTIONS_TRANSACTION_OP_H

#include "node/partition/transactions.h"
#include "node/service/partition_router.h"
#include "node/service/transactions/transactions.h"
#include "node/transaction/coordinator.h"

enum {
    /* The first call in a cluster waits this long for the creation of __transaction_state. */
    TRANSACTIONS_TOPIC_WAIT_MS = 3000,
    TRANSACTIONS_TOPIC_POLL_MS = 10,
};

/* A call in progress. It is freed after its callback. */
struct transaction_op {
    struct transaction_req *req;
    transaction_cb cb;
    struct service *service;
    const struct session *session; /* NULL once the call is canceled. */
    enum acl_operation operation;  /* The right that the call needs on the transactional id. */
    struct access_decision decision;
    struct audited_change *change; /* NULL unless the outcome goes to the audit log. */

    void (*run)(struct transaction_op *op, struct partition *partition);
    struct env_timer topic_poll;
    uint64_t topic_deadline_ns;
    struct partition_call call;
    bool is_routed; /* `call` has been submitted. */
    struct env_task retry;

    /* Each call uses one of these. */
    struct coordinator_req request;
    struct read_index_req read;
    struct marker_req marker;
    char *user;           /* Of an INIT event, or NULL. */
    uint64_t *partitions; /* The storage of the event's partitions. Owned. */
};

/* Begins a submission, which transaction_op_fail or transaction_op_route ends. */
struct transaction_op *transaction_op_create(const struct session *session, struct transaction_req *req,
                                             transaction_cb cb);
/* Checks the right on the transactional id, and the id itself. Returns false after failing the call. */
bool transaction_op_admit(struct transaction_op *op, enum acl_operation operation);
/* Fails a call that has not been routed, at the end of the loop iteration. `message` may be NULL. */
void transaction_op_fail(struct transaction_op *op, int status, const char *message);
/* Routes an admitted call to its coordinator. `run` works like that of partition_call_ops. */
void transaction_op_route(struct transaction_op *op,
                          void (*run)(struct transaction_op *op, struct partition *partition));
/* The `run` function that submits `op->request`. */
void transaction_op_submit(struct transaction_op *op, struct partition *partition);
/* The `done` function of every routed call. */
void transaction_op_done(struct partition_call *call, int status);

#endif
