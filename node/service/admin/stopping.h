/* Reports whether a node may be stopped now. Both functions return the errors of cluster_check_stop. */
#ifndef SERVICE_ADMIN_STOPPING_H
#define SERVICE_ADMIN_STOPPING_H

#include "node/cluster/nodes/stop_check.h"
#include "node/service/service.h"

/* Needs the right to monitor the cluster. */
int stopping_check(const struct session *session, uint32_t node_id, struct stop_check *check);
/* Checks no right, and omits the example. `host` is the host of a node's peer address, or NULL for this
 * node. A host that several nodes share gives ERR_NOT_FOUND. */
int stopping_probe(const struct service *s, const char *host, struct stop_check *check);

#endif
