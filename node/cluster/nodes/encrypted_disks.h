/* Finds the queues that rely on the setting disks-encrypted (decision 148). */
#ifndef CLUSTER_NODES_ENCRYPTED_DISKS_H
#define CLUSTER_NODES_ENCRYPTED_DISKS_H

#include "node/cluster/metadata/queues/metadata_queues.h"

/* Returns the name of a queue that has asked for encrypted disks, or NULL. It visits every queue. */
const char *encrypted_disks_user(const struct metadata *m);

#endif
