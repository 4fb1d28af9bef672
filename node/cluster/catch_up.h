/* The callers and peers that wait until this node has applied a version of the metadata. */
#ifndef CLUSTER_CATCH_UP_H
#define CLUSTER_CATCH_UP_H

#include "node/cluster/common/parts.h"
#include "node/cluster/common/view.h"

/* A waiter passes through the lists in this order. */
struct catch_up {
    struct cluster *cluster;
    struct list unsent;
    struct list sent; /* Not empty while a request to the controller is in flight. */
    struct list applying;
    struct env_timer timer; /* Fires at the first deadline in `applying`. */
    bool is_slow;           /* A peer has waited in vain for a version that is still not applied. */
    /* The callers of cluster_complete_definitions, which share one wait at a time. */
    struct list completing;
    struct peer_wait *peers;
};

static inline struct catch_up *catch_up_of(const struct cluster *c)
{
    return cluster_parts(c)->catch_up;
}

void catch_up_init(struct catch_up *u);
void catch_up_step(struct cluster *c);
/* Handles RPC_REQUEST_AWAIT_VERSION. `data` is the cluster. */
void catch_up_handle_await(void *data, struct rpc_call *call, const struct rpc_received *request);
/* It must follow requests_close. */
void catch_up_close(struct cluster *c);

#endif
