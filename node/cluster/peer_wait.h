/* Waits until each connected peer has applied a version of the metadata, or has exceeded PEER_WAIT_MS. */
#ifndef CLUSTER_PEER_WAIT_H
#define CLUSTER_PEER_WAIT_H

#include "node/cluster/cluster.h"

/* Each response wakes the cluster, whose next step should check peer_wait_is_done. */
struct peer_wait *peer_wait_start(struct cluster *c, uint64_t version);
bool peer_wait_is_done(const struct peer_wait *w);
/* May be called before the wait is done, and with NULL. */
void peer_wait_release(struct peer_wait *w);

#endif
