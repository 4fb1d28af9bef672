/* Finds the queues that rely on the setting disks-encrypted. A node cannot see whether its volume is
 * encrypted, so the operator declares it. Any node may get a replica, so all nodes must declare it. */
#ifndef CLUSTER_NODES_ENCRYPTED_DISKS_H
#define CLUSTER_NODES_ENCRYPTED_DISKS_H

#include "node/cluster/metadata/queues/metadata_queues.h"

/* Returns the name of a queue that has asked for encrypted disks, or NULL. It visits every queue. */
const char *encrypted_disks_user(const struct metadata *m);

#endif
