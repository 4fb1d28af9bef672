/* Applies the policies of queues and SNS topics (security/access_policy.h) to clients, whatever
 * access-control is.
 *
 * A tenant writes such a policy, so it must not outrank those who administer the object. It never keeps a
 * user who may monitor the cluster from describing it, nor one who may operate the cluster from altering it,
 * nor a delegate of its scope from either. They still need these rights from the ACLs. */
#ifndef SESSION_POLICY_ACCESS_H
#define SESSION_POLICY_ACCESS_H

#include "node/security/access_policy.h"
#include "node/session/session.h"

/* Returns false if the rules, which may be NULL, deny the operation on the queue or exchange. */
bool policy_permits(const struct session *session, const struct policy_rules *rules,
                    enum acl_operation operation, enum acl_resource resource, const char *vhost,
                    const char *name);
/* Works like access_policy_check, and also rejects a policy that would keep the session from changing it. */
bool policy_check_change(const struct session *session, const char *vhost, const struct access_policy *policy,
                         struct error *error);

#endif
