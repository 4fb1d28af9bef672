/* The calls of a node that is a transactional producer itself (decision 37). They reach the coordinator on
 * any node, and are repeated across its elections. Only version 2 of the protocol is used. */
#ifndef TRANSACTION_OWN_CALL_H
#define TRANSACTION_OWN_CALL_H

#include "node/partition/transactions.h"
#include "node/transaction/runtime.h"

/* These numbers are sent. */
enum own_call_kind {
    OWN_CALL_INIT = 1,
    OWN_CALL_COMMIT,
    OWN_CALL_ABORT,
    OWN_CALL_AWAIT_MARKERS, /* Follows an end. ERR_INVALID_TRANSACTION_STATE means that they are written. */
};

struct own_call {
    /* The caller sets `claim` and `done`. After a success, the claim has the next identity. */
    struct transaction_question question;
    enum own_call_kind kind;
    int32_t timeout_ms; /* For OWN_CALL_INIT. */
    unsigned attempts;  /* Rises with each request that may have reached a coordinator. */
    void *private_;
};

/* `done` runs once, within a few seconds and never from inside this call. The runtime must not have stopped.
 */
void own_call_start(struct transaction_runtime *runtime, struct own_call *call);
/* Prevents the callback of a pending call. The call may still take effect. */
void own_call_stop(struct own_call *call);
bool transaction_runtime_is_stopped(const struct transaction_runtime *runtime);

#endif
