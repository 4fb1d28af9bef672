/* A node routes messages and resolves names only under a lease on the definitions, so a request that is sent
 * after a change has completed sees that change on every node (decision 34).
 *
 * The voters of the metadata log grant the leases, without the controller. Each grant names the newest
 * version of the metadata that the voter has been told to await. The holder needs recent grants from a
 * majority, and must have applied that version. A change completes once a majority of the voters knows its
 * version, and every node to which they have granted a lease knows it too or has lost that lease
 * (peer_wait.h). These are the quorum leases of Moraru, Andersen and Kaminsky (SoCC 2014).
 *
 * A node renews its lease in the background for as long as it has clients or routes messages. */
#ifndef CLUSTER_ROUTING_ROUTING_LEASE_H
#define CLUSTER_ROUTING_ROUTING_LEASE_H

#include "node/base/list.h"
#include <stdbool.h>
#include <stdint.h>

struct cluster;

/* Returns true if this node's metadata has every change of definitions that has completed on any node. The
 * call reads the clock, and sends nothing unless the node has not routed for minutes. */
bool cluster_may_route(struct cluster *c);

/* The caller owns the wait, zeroes it before its first use, and keeps it in place until the callback. */
struct routing_wait {
    void (*cb)(struct routing_wait *wait); /* This field and the following ones are private. */
    struct list node;
    int64_t started_ms;
    uint64_t version;
};

/* Calls `cb` when the metadata has every change that had completed before this call, never from inside it.
 * There is no timeout, and closing the cluster ends the wait without a callback. */
void cluster_await_routing(struct cluster *c, struct routing_wait *wait,
                           void (*cb)(struct routing_wait *wait));
bool routing_wait_is_pending(const struct routing_wait *wait);
/* Does nothing unless the wait is pending. */
void routing_wait_stop(struct routing_wait *wait);

#endif
