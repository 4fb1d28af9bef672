/* The authorizer: the only place that decides whether a session may perform an operation. The service calls
 * invoke it before they look up a resource, so a denial does not reveal whether the resource exists.
 * docs/reference/permissions.md lists the right that each request needs.
 *
 * The first of these steps that applies decides:
 *
 *   1. A client that has not logged in is denied.
 *   2. A super user is allowed.
 *   3. Everything is denied until access_is_ready.
 *   4. An internal topic or queue may only be described.
 *   5. The ACLs decide (security/acl_table.h). As in Kafka, the right to create on the cluster covers every
 *      topic, and the right to write to any topic includes idempotent-write on the cluster.
 *   6. If no rule matches, an inbox may be read and written; frontend/nats/subjects/subscriber_access.c keeps
 * it private. A user with RabbitMQ's tag monitoring may then describe the virtual hosts in which it has a
 * permission.
 *
 * With access-control off, nothing is evaluated. With permissive, a denial is recorded but not applied. */
#ifndef SESSION_AUTHORIZE_H
#define SESSION_AUTHORIZE_H

#include "node/security/acl_table.h"
#include "node/session/session.h"

/* Holds the metrics, and remembers which allowed requests are in the audit log. */
struct authorizer *authorizer_create(struct sessions *s);
void authorizer_destroy(struct authorizer *a);

/* Returns 0, or the denial for the resource type, such as ERR_TOPIC_DENIED. For ACL_CLUSTER, `name` is
 * ACL_CLUSTER_NAME. Records the decision in the metrics and the audit log. */
int authorize(const struct session *session, enum acl_operation operation, enum acl_resource resource,
              const char *name);

/* The last decision for one call or stream. It starts out zeroed. */
struct access_decision {
    uint64_t version; /* Increases with the metadata_access_version and the session's role_changes. */
    int status;
};
/* Works like authorize, but returns the result in `last` while the ACLs have not changed. The other arguments
 * must be the same in every call. */
int authorize_again(const struct session *session, struct access_decision *last, enum acl_operation operation,
                    enum acl_resource resource, const char *name);
/* Returns true if authorize_again would return `last->status` without looking at its other arguments. */
bool authorize_is_current(const struct session *session, const struct access_decision *last);

/* Returns true if authorize would return 0, and records nothing. It is meant for filtering lists. */
bool authorize_permits(const struct session *session, enum acl_operation operation,
                       enum acl_resource resource, const char *name);
/* Returns true if a deny rule applies. It is meant for what a session may do without an allow rule. */
bool authorize_forbids(const struct session *session, enum acl_operation operation,
                       enum acl_resource resource, const char *name);
/* Returns true if authorize_permits would for some subject that begins with `prefix`. */
bool authorize_permits_some_subject(const struct session *session, enum acl_operation operation,
                                    const char *prefix);
/* Works like authorize_permits for a client that has no session on this node. `user` is empty if the client
 * has not logged in, `roles` are those of its session, and `host` has the form of session_peer_host. */
bool authorize_permits_user(const struct sessions *s, const char *user, const char *roles, const char *host,
                            enum acl_operation operation, enum acl_resource resource, const char *name);
/* Returns the operations that the session may perform on the resource, as the bits `1 << operation`. */
uint32_t authorize_operations(const struct session *session, enum acl_resource resource, const char *name);

/* Calls `each`, possibly twice, for the existing roles that the session has by name or by its token. */
void authorize_each_role(const struct session *session, void (*each)(void *data, const char *role),
                         void *data);

/* Writes the session's IP address in the form that the host of a rule is compared with. */
void authorize_host(const struct session *session, char host[SESSION_PEER_SIZE]);
/* Returns true if denials are applied. */
bool authorize_is_enforced(const struct sessions *s);
/* Returns true if the super-users setting contains the user. */
bool authorize_is_super_user(const struct sessions *s, const char *user);

/* Returns true if the subject or pattern begins with INBOX_PREFIX and a token that is not a wildcard. */
bool authorize_is_inbox(const char *name);

/* Returns true if a deny rule rejects the request, so that no role or allow rule can help. */
bool authorize_is_denied_by_rule(const struct sessions *s, const struct access_request *request);

struct access_explanation {
    bool allowed;
    bool denied_by_rule;   /* True if a deny rule rejects the request, so that no allow rule can help. */
    bool needs_super_user; /* True if the request is denied, and no rule can allow it. */
    char reason[1280];     /* One sentence that names the deciding rule, or the rule that is missing. */
};
/* Explains the decision for `request` without performing it. A session may ask about its own user; any other
 * user requires the right to describe the cluster, or a delegation. A user or host that is NULL or empty is
 * the session's own, and so are NULL roles of its own user. Returns 0, ERR_CLUSTER_DENIED or
 * ERR_INVALID_ARGUMENT. */
int authorize_explain(const struct session *session, const struct access_request *request,
                      struct access_explanation *explanation);

#endif
