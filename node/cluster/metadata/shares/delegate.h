/* Decides what a delegate may see and change (docs/decisions/0055-roles-and-delegation.md). A delegate is a client with
 * the right to alter a scope (security/scopes.h).
 *
 *   - It can *grant* an allow rule for resources of its scopes, if it has every right that the rule gives,
 * from every host to which the rule applies.
 *   - It *manages* a user or a role of its scopes, if it could have granted all rights that this has.
 *
 * The decision depends only on the metadata. A command names its delegate, and every node repeats the check
 * when it applies the command, so no concurrent change can come between the check and the effect. */
#ifndef CLUSTER_METADATA_SHARES_DELEGATE_H
#define CLUSTER_METADATA_SHARES_DELEGATE_H

#include "node/cluster/metadata/access/metadata_access.h"

struct command_check;
struct delegate;

/* Returns NULL if the client has no scope. The result is valid while `m` and `user` do not change. */
struct delegate *delegate_create(const struct metadata *m, const char *user, const char *roles,
                                 const char *host);
void delegate_destroy(struct delegate *d); /* Accepts NULL. */
const struct scope_set *delegate_scopes(const struct delegate *d);

/* In these functions, NULL stands for a client whom no scope restricts. */
bool delegate_sees_user(const struct delegate *d, const char *user);
bool delegate_sees_rule(const struct delegate *d, const struct acl *rule); /* Also takes a filter. */
bool delegate_sees_permission(const struct delegate *d, const Flotilla__PermissionRecord *permission);
bool delegate_sees_quota(const struct delegate *d, const struct quota_entity *entity);
bool delegate_manages_user(struct delegate *d, const char *user);
bool delegate_manages_rule(struct delegate *d, const struct acl *rule);

/* Checks a command that has a delegate. Returns 0, or rejects it with ERR_CLUSTER_DENIED or ERR_TOO_LARGE.
 * Types of commands that this module does not know are denied. */
int delegate_check_command(const struct command_check *c, const Flotilla__MetadataCommand *command);

#endif
