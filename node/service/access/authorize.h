/* The authorizer: the only place that decides whether a session may perform an operation. The service calls
 * invoke it before they look up a resource, so a denial does not reveal whether the resource exists. */
#ifndef SERVICE_ACCESS_AUTHORIZE_H
#define SERVICE_ACCESS_AUTHORIZE_H

#include "node/security/acl_table.h"
#include "node/service/session.h"

/* Returns 0, or the denial for the resource type, such as ERR_TOPIC_DENIED. For ACL_CLUSTER, `name` is
 * ACL_CLUSTER_NAME. Records the decision in the metrics and the audit log. */
int authorize(const struct session *session, enum acl_operation operation, enum acl_resource resource,
              const char *name);

/* Returns true if the super-users setting contains the user. */
bool authorize_is_super_user(const struct service *s, const char *user);

struct access_explanation {
    bool allowed;
    char reason[768]; /* One sentence that names the deciding rule, or the rule that is missing. */
};
/* Explains the decision for `request` without performing it. A session may ask about its own user; any other
 * user requires the right to describe the cluster. Returns 0, ERR_CLUSTER_DENIED or ERR_INVALID_ARGUMENT. */
int authorize_explain(const struct session *session, const struct access_request *request,
                      struct access_explanation *explanation);

#endif
