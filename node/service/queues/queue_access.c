/* Authorizes operations on queues and exchanges; see queue_access.h. */
#include "node/service/queues/queue_access.h"
#include "node/cluster/cluster.h"
#include "node/service/service.h"
#include "proto/error.h"
#include <string.h>

static bool is_own_generated_queue(const struct session *session, const char *vhost, const char *name)
{
    if (strncmp(name, GENERATED_QUEUE_PREFIX, strlen(GENERATED_QUEUE_PREFIX)) != 0)
        return false;
    const struct queue_meta *q = metadata_queue(cluster_metadata(session->service->cluster), vhost, name);
    return q != NULL && q->owner.session_id != 0 && queue_check_owner(session, q) == 0;
}

static int authorize_in_vhost(const struct session *session, struct access_decision *last,
                              enum acl_operation operation, enum acl_resource resource, const char *vhost,
                              const char *name)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    if (last != NULL && authorize_is_current(session, last))
        return last->status;
    acl_scoped_name(vhost, name, scoped);
    return authorize_again(session, last != NULL ? last : &(struct access_decision){0}, operation, resource,
                           scoped);
}

int authorize_queue(const struct session *session, struct access_decision *last, enum acl_operation operation,
                    const char *vhost, const char *name)
{
    if (is_own_generated_queue(session, vhost, name))
        return 0;
    return authorize_in_vhost(session, last, operation, ACL_QUEUE, vhost, name);
}

int authorize_exchange(const struct session *session, struct access_decision *last,
                       enum acl_operation operation, const char *vhost, const char *name)
{
    return authorize_in_vhost(session, last, operation, ACL_EXCHANGE, vhost, name);
}

bool permits_in_vhost(const struct session *session, enum acl_operation operation, enum acl_resource resource,
                      const char *vhost, const char *name)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(vhost, name, scoped);
    return authorize_permits(session, operation, resource, scoped) ||
           (resource == ACL_QUEUE && is_own_generated_queue(session, vhost, name));
}

int queue_check_owner(const struct session *session, const struct queue_meta *q)
{
    const struct service *s = session->service;
    if (q->owner.session_id == 0)
        return 0;
    bool is_owner = q->owner.session_id == session->id && q->owner.node_id == cluster_self(s->cluster) &&
                    q->owner.boot == rpc_session(s->rpc);
    return is_owner ? 0 : ERR_QUEUE_LOCKED;
}
