/* Waits until no node can route by metadata that is older than a version (routing_lease.h). That takes one
 * round trip, unless a node that holds a lease does not respond: the wait then lasts until the lease ends.
 * Each connected peer also gets up to PEER_WAIT_MS to apply the version, so that its clients see the change.
 * The wait does not end while a majority of the voters is unreachable. */
#ifndef CLUSTER_ROUTING_PEER_WAIT_H
#define CLUSTER_ROUTING_PEER_WAIT_H

#include "node/cluster/common/view.h"

/* The wait wakes the cluster regularly and at each response. Its steps should check peer_wait_is_done. */
struct peer_wait *peer_wait_start(struct cluster *c, uint64_t version);
bool peer_wait_is_done(struct peer_wait *w);
/* Writes the connected peers that have not confirmed the version, as in "node 2, node 3", or else "". */
void peer_wait_name_late(const struct peer_wait *w, char *text, size_t size);
/* May be called before the wait is done, and with NULL. */
void peer_wait_release(struct peer_wait *w);

#endif
