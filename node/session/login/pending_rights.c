#include "node/session/login/pending_rights.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/role/role_outlook.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "node/session/sessions.h"

bool login_awaits_rights(const struct session *session, const char *user, const char *roles)
{
    const struct sessions *s = session->sessions;
    char host[SESSION_PEER_SIZE];
    if (!authorize_is_enforced(s) || !access_is_ready(s) || !cluster_awaits_definitions(s->cluster))
        return false;
    session_peer_host(session, host);
    return metadata_user(cluster_metadata(s->cluster), user) == NULL &&
           !authorize_permits_user(s, user, roles, host, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
}
