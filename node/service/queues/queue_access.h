/* Authorization for queues and exchanges. It maps a virtual host and a name to the resource name that ACLs
 * use (docs/reference/permissions.md). Internal to the service layer. */
#ifndef SERVICE_QUEUES_QUEUE_ACCESS_H
#define SERVICE_QUEUES_QUEUE_ACCESS_H

#include "node/cluster/metadata/metadata_queues.h"
#include "node/service/access/authorize.h"

/* These work like authorize_again, and return 0 or the denial. `last` may be NULL. */
int authorize_queue(const struct session *session, struct access_decision *last, enum acl_operation operation,
                    const char *vhost, const char *name);
int authorize_exchange(const struct session *session, struct access_decision *last,
                       enum acl_operation operation, const char *vhost, const char *name);
/* Returns ERR_QUEUE_LOCKED if the queue is exclusive to another session, otherwise 0. */
int queue_check_owner(const struct session *session, const struct queue_meta *q);

#endif
