/* The protections that a queue's settings promise to every protocol: its policy, the sources of its dead
 * letters, and encrypted disks. */
#ifndef SERVICE_QUEUE_PROTECTION_H
#define SERVICE_QUEUE_PROTECTION_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/security/access_policy.h"
#include "node/service/service.h"

/* The result points into `q`. */
struct access_policy queue_access_policy(const struct queue_meta *q);
/* Returns true if the queue has asked for encrypted disks, and every node declares them. */
bool queue_is_encrypted(const struct service *s, const struct queue_meta *q);

/* Returns a node that does not declare its disks encrypted, or 0. */
uint32_t find_unencrypted_node(const struct service *s);

#endif
