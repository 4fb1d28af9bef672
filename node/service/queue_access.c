/* Authorizes operations on queues and exchanges; see queue_access.h. */
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/queues/subscription.h"
#include "node/service/queue_access.h"
#include "node/service/queue_protection.h"
#include "node/service/service.h"
#include "node/session/policy_access.h"
#include "proto/error.h"
#include <string.h>

static bool is_own_generated_queue(const struct session *session, const char *vhost, const char *name)
{
    if (strncmp(name, GENERATED_QUEUE_PREFIX, strlen(GENERATED_QUEUE_PREFIX)) != 0)
        return false;
    const struct queue_meta *q = metadata_queue(cluster_metadata(session->service->cluster), vhost, name);
    return q != NULL && q->owner.session_id != 0 && queue_check_owner(session, q) == 0;
}

static struct access_policy policy_of(const struct service *s, enum acl_resource resource, const char *vhost,
                                      const char *name)
{
    const struct metadata *m = cluster_metadata(s->cluster);
    if (resource == ACL_QUEUE) {
        const struct queue_meta *q = metadata_queue(m, vhost, name);
        return q != NULL ? queue_access_policy(q) : (struct access_policy){0};
    }
    const struct exchange_meta *e = metadata_exchange(m, vhost, name);
    return (struct access_policy){ACCESS_POLICY_TOPIC, name,
                                  e != NULL ? queue_setting_value(e->set, e->set_count, SETTING_ACCESS_POLICY)
                                            : NULL};
}

static bool permitted_by_policy(const struct session *session, enum acl_operation operation,
                                enum acl_resource resource, const char *vhost, const char *name)
{
    const struct access_policy policy = policy_of(session->service, resource, vhost, name);
    return policy_permits(session, &policy, operation);
}

bool queue_policy_permits(const struct session *session, const struct queue_meta *q,
                          enum acl_operation operation)
{
    const struct access_policy policy = queue_access_policy(q);
    return policy_permits(session, &policy, operation);
}

bool topic_policy_permits(const struct session *session, const char *vhost, const char *topic,
                          enum acl_operation operation)
{
    return permitted_by_policy(session, operation, ACL_EXCHANGE, vhost, topic);
}

bool queue_admits_topic(const struct service *s, const struct queue_meta *q, const char *topic)
{
    const struct access_policy policy = queue_access_policy(q);
    return policy_admits_topic(&s->sessions, &policy, topic);
}

bool topic_admits_receiver(const struct service *s, const char *vhost, const char *topic, bool is_encrypted)
{
    const struct access_policy policy = policy_of(s, ACL_EXCHANGE, vhost, topic);
    return policy_admits_receiver(&s->sessions, &policy, is_encrypted);
}

bool queue_admits_webhook(const struct service *s, const struct queue_meta *q, bool is_encrypted)
{
    const struct access_policy policy = queue_access_policy(q);
    const char *topic = q->settings.subscription_of;
    return policy_admits_receiver(&s->sessions, &policy, is_encrypted) &&
           (topic == NULL || topic_admits_receiver(s, q->vhost, topic, is_encrypted));
}

static int authorize_by_acls(const struct session *session, struct access_decision *last,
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

static int authorize_in_vhost(const struct session *session, struct access_decision *last,
                              enum acl_operation operation, enum acl_resource resource, const char *vhost,
                              const char *name)
{
    int status = authorize_by_acls(session, last, operation, resource, vhost, name);
    if (status != 0 || permitted_by_policy(session, operation, resource, vhost, name))
        return status;
    return resource == ACL_QUEUE ? ERR_QUEUE_DENIED : ERR_EXCHANGE_DENIED;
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

static bool permitted_by_acls(const struct session *session, enum acl_operation operation,
                              enum acl_resource resource, const char *vhost, const char *name)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(vhost, name, scoped);
    return authorize_permits(session, operation, resource, scoped) ||
           (resource == ACL_QUEUE && is_own_generated_queue(session, vhost, name));
}

bool permits_in_vhost(const struct session *session, enum acl_operation operation, enum acl_resource resource,
                      const char *vhost, const char *name)
{
    return permitted_by_acls(session, operation, resource, vhost, name) &&
           permitted_by_policy(session, operation, resource, vhost, name);
}

bool denied_by_policy(const struct session *session, enum acl_operation operation, enum acl_resource resource,
                      const char *vhost, const char *name)
{
    return !permitted_by_policy(session, operation, resource, vhost, name) &&
           permitted_by_acls(session, operation, resource, vhost, name);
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
