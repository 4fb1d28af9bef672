/* Recognizes the rules that name a scope; see scope_rules.h. */
#include "node/security/scope_rules.h"

const char *acl_denied_scope(const struct acl *rule)
{
    const char *scope = rule->permission == ACL_DENY ? scope_of_account(acl_user_of(rule->principal)) : NULL;
    return scope != NULL && scope_is_valid(scope) ? scope : NULL;
}

const char *acl_named_scope(const struct acl *rule)
{
    return rule->resource == ACL_SCOPE && rule->permission == ACL_ALLOW ? rule->name : acl_denied_scope(rule);
}
