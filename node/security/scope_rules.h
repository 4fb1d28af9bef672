/* The two kinds of rules that name a scope (scopes.h): a delegation, and a deny rule whose user is
 * ACL_SCOPE_PREFIX and a scope. Either keeps the scope in acl_table_scopes.
 *
 * Such a deny rule applies to the scope's users, and to its delegates from any host. If it matches a request,
 * it is the rule that decides. An allow rule for a scope has no effect. */
#ifndef SECURITY_SCOPE_RULES_H
#define SECURITY_SCOPE_RULES_H

#include "node/security/scopes.h"

/* These return the name of the scope, or NULL for any other rule. The first accepts both kinds. */
const char *acl_named_scope(const struct acl *rule);
const char *acl_denied_scope(const struct acl *rule);

#endif
