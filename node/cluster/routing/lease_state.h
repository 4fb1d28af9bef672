/* The state behind routing_lease.h: the lease that this node holds, and those that it grants. */
#ifndef CLUSTER_ROUTING_LEASE_STATE_H
#define CLUSTER_ROUTING_LEASE_STATE_H

#include "node/base/id_set.h"
#include "node/cluster/common/parts.h"
#include "node/cluster/common/view.h"

enum {
    PEER_WAIT_MS = 1000, /* The longest time that a change of definitions waits for a peer to apply it. */
    /* The duration of a routing lease. The voter allows for clocks that are each 10 % fast or slow. */
    ROUTING_LEASE_MS = 1200,
    ROUTING_LEASE_GRANTED_MS = 1500,
};

struct routing_grant {
    int64_t until_ms;
    struct grant_request *request; /* The one in flight, or NULL. */
};

struct routing_lease {
    struct cluster *cluster;
    uint64_t announced_version; /* The highest version that this node has been told to await. */
    uint64_t former_version;    /* The same for the time before a restoration, until that completes. */
    uint64_t completed_version; /* The highest metadata version for which a peer_wait is done. */
    struct node_set voters;
    struct node_set restored_voters; /* `voters` at the start of the last restoration. */
    bool is_restoring, is_restored;  /* Only a restored voter grants leases. */
    int64_t unknown_grants_until_ms;

    struct routing_grant grants[NODE_SET_MAX]; /* In the order of `voters`. */
    int64_t until_ms;
    int64_t used_ms;
    unsigned failed_renewals; /* Consecutive renewals that found the node without a lease. */
    struct env_timer timer;
    struct list unleased, applying; /* A routing_wait passes through the lists in this order. */
};

static inline struct routing_lease *routing_lease_of(const struct cluster *c)
{
    return cluster_parts(c)->routing_lease;
}

void routing_lease_init(struct routing_lease *l);
void routing_lease_step(struct cluster *c);
void routing_lease_close(struct cluster *c);
/* Keeps this node, and those that it grants a lease from now on, from routing by an older version. */
void routing_lease_announce(struct cluster *c, uint64_t version);
/* Returns true if this node has not applied an announced version yet. */
bool routing_lease_is_behind(const struct cluster *c);
/* Returns true if this node has requested a lease in vain for PEER_WAIT_MS. */
bool routing_lease_is_denied(const struct cluster *c);
/* Adds the peers that may hold a lease from this node. */
void routing_lease_add_holders(const struct cluster *c, struct id_set *holders);
/* Handles RPC_REQUEST_ROUTING_LEASE. `data` is the cluster. */
void routing_lease_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);

#endif
