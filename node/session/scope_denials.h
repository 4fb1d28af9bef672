/* A deny rule whose user is Scope:SCOPE applies to a whole team (decision 55). The ACL table applies it to
 * each request of the scope's users and delegates, like any other deny rule.
 *
 * This module serves the definitions that carry messages on, for which such a rule means more than a user's
 * own: nothing from the denied source may reach an object of the team, whoever has defined the route. All
 * functions ask about the right to read, record nothing, and find no denial unless access control is
 * enforced. */
#ifndef SESSION_SCOPE_DENIALS_H
#define SESSION_SCOPE_DENIALS_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/security/scopes.h"
#include "node/session/session.h"

/* Returns true if a rule denies the resource to a scope of which the session is a user or a delegate. */
bool scope_denies_session(const struct session *session, enum acl_resource resource, const char *name);

/* These return the scope to which an object belongs, or NULL if there is none or no rule names it. The name
 * decides, and for a queue outside every scope its owner. The result is valid until the ACLs change. */
const struct scope *restricted_scope_of(const struct sessions *s, enum acl_resource resource,
                                        const char *name);
const struct scope *restricted_scope_of_queue(const struct sessions *s, const struct queue_meta *q);
/* Returns true if a rule denies the resource to the scope from all hosts. `scope` may be NULL. */
bool scope_is_denied(const struct sessions *s, const struct scope *scope, enum acl_resource resource,
                     const char *name);

#endif
