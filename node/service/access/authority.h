/* Decides whether a session administers users, ACLs and quotas in the whole cluster, or as a delegate
 * (cluster/metadata/shares/delegate.h). Every call of access_admin.h passes here. */
#ifndef SERVICE_ACCESS_AUTHORITY_H
#define SERVICE_ACCESS_AUTHORITY_H

#include "node/cluster/metadata/shares/delegate.h"
#include "node/session/session.h"

/* Returns NULL if the session may perform `operation` on the cluster, or has no scope. The caller destroys
 * the result before it returns to the event loop. */
struct delegate *authority_delegate(const struct session *session, enum acl_operation operation);
/* Stores that result, and records the decision. Returns 0, or ERR_CLUSTER_DENIED, ERR_SECURITY_DISABLED or
 * ERR_NOT_READY with NULL in `delegate`. */
int authority_check(const struct session *session, enum acl_operation operation, struct delegate **delegate);

/* Returns true if the command changes a super user, or a name that is reserved for tokens. The metadata
 * cannot deny that to a delegate, because it depends on the node's settings. */
bool authority_changes_reserved(const struct session *session, const Flotilla__MetadataCommand *command);
/* Returns true if the session may change the user, and records nothing. */
bool authority_manages_user(const struct session *session, const char *user);

#endif
