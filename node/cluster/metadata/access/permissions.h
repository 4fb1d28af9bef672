/* A permission is a right of a user in RabbitMQ's form. It owns the ACLs that stand for it: one command
 * replaces both, so an old right never outlasts its permission, and deleting the user deletes them too. An
 * ACL that was also created explicitly, before or after the permission, is not owned, and stays.
 *
 * These functions change the table. The lookups are in metadata_access.h. */
#ifndef CLUSTER_METADATA_ACCESS_PERMISSIONS_H
#define CLUSTER_METADATA_ACCESS_PERMISSIONS_H

#include "node/cluster/metadata/access/access_tables.h"

struct command_check;

/* Returns 0 if the permission can be stored, and otherwise the result of command_reject. */
int permissions_check(const struct command_check *c, const Flotilla__PermissionRecord *permission);
/* Stores a copy in place of the permission with the same key, and returns it. The caller then adds its rules
 * to the ACLs. The permission may be one of another cluster. */
const Flotilla__PermissionRecord *permissions_put(struct access_tables *t,
                                                  const Flotilla__PermissionRecord *permission);
/* Removes a permission, if it exists, and the ACLs that it alone owns. */
void permissions_remove(struct access_tables *t, const Flotilla__PermissionRecord *key);
void permissions_remove_user(struct access_tables *t, const char *user);
void permissions_remove_vhost(struct access_tables *t, const char *vhost);
/* Ends the ownership of the rules that a client has now created explicitly. */
void permissions_mark_explicit(struct access_tables *t, const Flotilla__AclList *created);
/* Adds the permissions of a snapshot, but not their rules. Returns false if one is invalid. */
bool permissions_restore(struct access_tables *t, const Flotilla__AccessSnapshot *snapshot);

#endif
