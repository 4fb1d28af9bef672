/* A scope is a set of names that an administrator can delegate. The rules decide whether a metadata command
 * is valid, so they are part of the format.
 *
 *     Scope       Resources                           Users and roles
 *     PREFIX      those that begin with it            those that begin with it and contain no @
 *     @VHOST/     that virtual host's queues and      NAME@VHOST, or NAME@/ for the default virtual host
 *                 exchanges (acl_scoped_name)
 */
#ifndef SECURITY_SCOPES_H
#define SECURITY_SCOPES_H

#include "node/base/sorted_set.h"
#include "proto/security/acl.h"
#include <stdint.h>

#define SCOPE_RULE "a prefix without * and @, or @VHOST/, of at most 249 bytes"

bool scope_is_valid(const char *scope);
/* Returns the rest of a name that begins with ACL_SCOPE_PREFIX, or NULL. Accepts NULL. */
const char *scope_of_account(const char *account);

struct scope {
    size_t references;
    const char *name;
    char account[]; /* ACL_SCOPE_PREFIX and the name. The scope's quota and its shares count under it. */
};

/* A zeroed struct is an empty set. Lookups take logarithmic time, and assume that no scopes overlap. */
struct scope_set {
    struct sorted_set scopes;
    uint64_t digest; /* Of the names. */
};

/* A scope stays until it has been removed as often as it was added. Both ignore an invalid one, and NULL. */
void scope_set_add(struct scope_set *set, const char *name);
void scope_set_remove(struct scope_set *set, const char *name);
void scope_set_close(struct scope_set *set);

/* These return NULL if no scope matches. */
const struct scope *scope_set_find(const struct scope_set *set, const char *name);
const struct scope *scope_set_of_member(const struct scope_set *set, const char *user_or_role);
/* `name` may also be a prefix of resource names. */
const struct scope *scope_set_of_resource(const struct scope_set *set, enum acl_resource resource,
                                          const char *name);
/* Returns another scope that is a prefix of `name`, or begins with it. */
const struct scope *scope_set_overlap(const struct scope_set *set, const char *name);

#endif
