/* Applies compiled policies to sessions; see policy_access.h. */
#include "node/session/policy_access.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/security/scopes.h"
#include "node/session/authorize.h"
#include "node/session/sessions.h"

static bool administers(const struct session *session, enum acl_operation operation,
                        enum acl_resource resource, const char *vhost, const char *name)
{
    const struct sessions *s = session->sessions;
    if (!authorize_is_enforced(s)) /* Every client would pass the checks below. */
        return session->is_authenticated && authorize_is_super_user(s, session->user);
    if (authorize_permits(session, operation == ACL_DESCRIBE ? ACL_MONITOR : ACL_OPERATE, ACL_CLUSTER,
                          ACL_CLUSTER_NAME))
        return true;
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(vhost, name, scoped);
    const struct scope *scope = scope_set_of_resource(
        acl_table_scopes(metadata_acls(cluster_metadata(s->cluster))), resource, scoped);
    return scope != NULL && authorize_permits(session, ACL_ALTER, ACL_SCOPE, scope->name);
}

bool policy_permits(const struct session *session, const struct policy_rules *rules,
                    enum acl_operation operation, enum acl_resource resource, const char *vhost,
                    const char *name)
{
    return (policy_rules_denied(rules, !session->is_plaintext) & 1u << operation) == 0 ||
           session->is_internal ||
           ((operation == ACL_ALTER || operation == ACL_DESCRIBE) &&
            administers(session, operation, resource, vhost, name));
}

bool policy_check_change(const struct session *session, const char *vhost, const struct access_policy *policy,
                         struct error *error)
{
    if (!access_policy_check(policy, error))
        return false;
    struct policy_rules *rules = access_policy_compile(policy);
    bool can_change =
        policy_permits(session, rules, ACL_ALTER,
                       policy->kind == ACCESS_POLICY_QUEUE ? ACL_QUEUE : ACL_EXCHANGE, vhost, policy->name);
    policy_rules_destroy(rules);
    if (!can_change)
        error_set(error, ERR_INVALID_CONFIG, "it would keep this client from changing it again%s",
                  session->is_plaintext ? "; if it demands TLS, set it through a listener with TLS" : "");
    return can_change;
}
