/* Finds the deny rules of scopes; see scope_denials.h. */
#include "node/session/scope_denials.h"
#include "node/cluster/cluster.h"
#include "node/security/scope_rules.h"
#include "node/session/authorize.h"
#include "node/session/sessions.h"
#include <stdio.h>

/* Returns NULL if no scope can be denied anything. */
static const struct acl_table *acls_with_scopes(const struct sessions *s)
{
    const struct acl_table *acls =
        authorize_is_enforced(s) ? metadata_acls(cluster_metadata(s->cluster)) : NULL;
    return acls != NULL && acl_table_scopes(acls)->scopes.count > 0 ? acls : NULL;
}

/* The table reports a scope's rule in preference to any other deny rule. */
static bool is_denied_to_scope(const struct acl_table *acls, const struct access_request *request)
{
    const struct acl *rule;
    return !acl_table_allows(acls, request, &rule) && rule != NULL && acl_denied_scope(rule) != NULL;
}

bool scope_denies_session(const struct session *session, enum acl_resource resource, const char *name)
{
    char host[SESSION_PEER_SIZE];
    const struct acl_table *acls = acls_with_scopes(session->sessions);
    if (acls == NULL || !authorize_forbids(session, ACL_READ, resource, name))
        return false;
    authorize_host(session, host);
    return is_denied_to_scope(
        acls, &(struct access_request){session->user, host, ACL_READ, resource, name, session->roles});
}

bool scope_is_denied(const struct sessions *s, const struct scope *scope, enum acl_resource resource,
                     const char *name)
{
    return scope != NULL &&
           is_denied_to_scope(metadata_acls(cluster_metadata(s->cluster)),
                              &(struct access_request){scope->account, "", ACL_READ, resource, name, NULL});
}

static void note_rule(void *has_rule, const struct acl *rule)
{
    (void)rule;
    *(bool *)has_rule = true;
}

static const struct scope *if_restricted(const struct acl_table *acls, const struct scope *scope)
{
    char principal[sizeof ACL_USER_PREFIX + USER_NAME_MAX];
    bool has_rule = false;
    if (scope == NULL)
        return NULL;
    snprintf(principal, sizeof principal, ACL_USER_PREFIX "%s", scope->account);
    const struct acl filter = {ACL_RESOURCE_ANY,  ACL_PATTERN_ANY, NULL, principal, NULL,
                               ACL_OPERATION_ANY, ACL_DENY};
    acl_table_each(acls, &filter, note_rule, &has_rule);
    return has_rule ? scope : NULL;
}

const struct scope *restricted_scope_of(const struct sessions *s, enum acl_resource resource,
                                        const char *name)
{
    const struct acl_table *acls = acls_with_scopes(s);
    return acls != NULL ? if_restricted(acls, scope_set_of_resource(acl_table_scopes(acls), resource, name))
                        : NULL;
}

const struct scope *restricted_scope_of_queue(const struct sessions *s, const struct queue_meta *q)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    const struct acl_table *acls = acls_with_scopes(s);
    if (acls == NULL)
        return NULL;
    acl_scoped_name(q->vhost, q->name, scoped);
    const struct scope *scope = scope_set_of_resource(acl_table_scopes(acls), ACL_QUEUE, scoped);
    if (scope == NULL && q->user != NULL)
        scope = scope_set_of_member(acl_table_scopes(acls), q->user);
    return if_restricted(acls, scope);
}
