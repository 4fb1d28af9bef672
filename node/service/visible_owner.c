/* Implements visible_owner.h. */
#include "node/service/visible_owner.h"
#include <string.h>

const char *view_visible_owner(const struct session *session, enum acl_resource resource, const char *name,
                               const char *owner)
{
    if (owner == NULL || strcmp(owner, SESSION_ANONYMOUS) == 0)
        return NULL;
    bool is_visible = strcmp(owner, session->user) == 0 ||
                      authorize_permits(session, ACL_READ, resource, name) ||
                      authorize_permits(session, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME) ||
                      authorize_permits(session, ACL_DESCRIBE_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME);
    return is_visible ? owner : NULL;
}
