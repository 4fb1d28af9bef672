/* Decides who may learn the owner of an object. */
#ifndef SERVICE_VISIBLE_OWNER_H
#define SERVICE_VISIBLE_OWNER_H

#include "node/session/authorize.h"

/* Returns the owner of the object with this resource name, or NULL if it is NULL, anonymous or hidden. It is
 * shown to itself, to readers, and to whoever may list users or quotas. */
const char *view_visible_owner(const struct session *session, enum acl_resource resource, const char *name,
                               const char *owner);

#endif
