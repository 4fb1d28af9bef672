/* Chooses between a right on the cluster and a delegation; see authority.h. */
#include "node/service/access/authority.h"
#include "node/service/metadata_view.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include <string.h>

struct delegate *authority_delegate(const struct session *session, enum acl_operation operation)
{
    char host[SESSION_PEER_SIZE];
    if (!session->is_authenticated || !access_is_ready(session->sessions) ||
        authorize_permits(session, operation, ACL_CLUSTER, ACL_CLUSTER_NAME))
        return NULL;
    authorize_host(session, host);
    return delegate_create(view_metadata(session->service), session->user, session->roles, host);
}

int authority_check(const struct session *session, enum acl_operation operation, struct delegate **delegate)
{
    if ((*delegate = authority_delegate(session, operation)) != NULL) {
        const struct sorted_set *scopes = &delegate_scopes(*delegate)->scopes;
        for (size_t i = 0; i < scopes->count; i++) /* For the audit log. */
            (void)authorize(session, ACL_ALTER, ACL_SCOPE, ((const struct scope *)scopes->items[i])->name);
        return 0;
    }
    bool is_quota_call = operation == ACL_DESCRIBE_CONFIGS || operation == ACL_ALTER_CONFIGS;
    int denial = authorize(session, operation, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0)
        return denial;
    if (!is_quota_call && session->sessions->config->security.access_control == ACCESS_OFF)
        return ERR_SECURITY_DISABLED;
    return access_is_ready(session->sessions) ? 0 : ERR_NOT_READY;
}

static bool is_reserved(const struct session *session, const char *user)
{
    const char *prefix = session->sessions->config->security.oauth_user_prefix;
    return authorize_is_super_user(session->sessions, user) ||
           (prefix[0] != '\0' && strncmp(user, prefix, strlen(prefix)) == 0);
}

/* Rules do not affect a super user, and those that a delegate can give to a token are harmless. */
bool authority_changes_reserved(const struct session *session, const Flotilla__MetadataCommand *command)
{
    switch (command->command_case) {
    case FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_USER:
        return is_reserved(session, command->alter_user->name);
    case FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_KEY:
        return is_reserved(session, command->alter_key->user);
    case FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_QUOTA:
        return is_reserved(session, command->alter_quota->quota->user);
    default:
        return false;
    }
}

bool authority_manages_user(const struct session *session, const char *user)
{
    struct delegate *d = authority_delegate(session, ACL_ALTER);
    bool manages = d != NULL ? delegate_manages_user(d, user) && !is_reserved(session, user)
                             : authorize_permits(session, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    delegate_destroy(d);
    return manages;
}
