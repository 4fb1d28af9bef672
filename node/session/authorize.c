/* Decides, records and explains access; see authorize.h. */
#include "node/session/authorize.h"
#include "node/base/hash.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/shares/delegate.h"
#include "node/env/sabotage.h"
#include "node/security/roles.h"
#include "node/session/access.h"
#include "node/session/sessions.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { AUDITED_SETS = 32 * 1024, AUDITED_WAYS = 4 };

struct authorizer {
    uint64_t allowed, denied, unenforced;
    struct metric metrics[3];
    /* A set-associative cache of the allowed requests that are in the audit log, or NULL if there is no log.
     * An eviction only repeats a line. All sessions share the cache, because one may use thousands of topics
     * while most use one or two. */
    uint64_t (*audited)[AUDITED_WAYS];
};

struct authorizer *authorizer_create(struct sessions *s)
{
    struct authorizer *a = memory_zalloc(sizeof(*a));
    if (s->audit != NULL)
        a->audited = memory_zalloc(AUDITED_SETS * sizeof(a->audited[0]));
    metrics_add_counter(s->metrics, &a->metrics[0], "flotilla_access_allowed_total",
                        "Authorization checks that allowed an operation.", "", &a->allowed);
    metrics_add_counter(s->metrics, &a->metrics[1], "flotilla_access_denied_total",
                        "Authorization checks that denied an operation.", "", &a->denied);
    metrics_add_counter(s->metrics, &a->metrics[2], "flotilla_access_unenforced_denials_total",
                        "Operations that were allowed only because access-control is permissive.", "",
                        &a->unenforced);
    return a;
}

void authorizer_destroy(struct authorizer *a)
{
    for (size_t i = 0; i < sizeof(a->metrics) / sizeof(a->metrics[0]); i++)
        metrics_remove(&a->metrics[i]);
    free(a->audited);
    free(a);
}

/* ---- deciding ---- */

enum cause {
    CAUSE_NO_LOGIN,
    CAUSE_SUPER_USER,
    CAUSE_NOT_READY,
    CAUSE_INTERNAL,
    CAUSE_RULE,
    CAUSE_WRITES_A_TOPIC,
    CAUSE_INBOX,
    CAUSE_MONITORS_VHOST,
    CAUSE_NO_RULE,
};

struct verdict {
    bool allowed;
    enum cause cause;
    const struct acl *rule; /* Set for CAUSE_RULE. */
};

static bool is_off(const struct sessions *s)
{
    return s->config->security.access_control == ACCESS_OFF;
}

bool authorize_is_enforced(const struct sessions *s)
{
    return s->config->security.access_control == ACCESS_ENFORCE;
}

bool authorize_is_super_user(const struct sessions *s, const char *user)
{
    size_t size = strlen(user);
    for (const char *entry = s->config->security.super_users; *entry != '\0';) {
        size_t entry_size = strcspn(entry, ";");
        if (size > 0 && entry_size == size && memcmp(entry, user, size) == 0)
            return true;
        entry += entry_size + (entry[entry_size] == ';');
    }
    return false;
}

bool authorize_is_inbox(const char *name)
{
    size_t size = strlen(INBOX_PREFIX);
    return strncmp(name, INBOX_PREFIX, size) == 0 && name[size] != '\0' && name[size] != '*' &&
           name[size] != '>';
}

static bool uses_inbox(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    return resource == ACL_SUBJECT && (operation == ACL_READ || operation == ACL_WRITE) &&
           authorize_is_inbox(name);
}

/* `scoped` comes from acl_scoped_name. */
static bool is_internal_queue(const char *scoped)
{
    const char *end_of_vhost = scoped[0] == '@' ? strchr(scoped, '/') : NULL;
    const char *name = end_of_vhost != NULL ? end_of_vhost + 1 : scoped;
    return strncmp(name, INTERNAL_QUEUE_PREFIX, strlen(INTERNAL_QUEUE_PREFIX)) == 0;
}

static bool needs_super_user(const struct access_request *r)
{
    if (r->resource == ACL_QUEUE)
        return r->operation != ACL_DESCRIBE && is_internal_queue(r->name);
    return r->resource == ACL_TOPIC && r->operation != ACL_DESCRIBE && r->operation != ACL_DESCRIBE_CONFIGS &&
           topic_name_is_internal(r->name);
}

static struct verdict ask_table(const struct acl_table *acls, const struct access_request *r)
{
    const struct acl *rule;
    if (r->resource == ACL_TOPIC && r->operation == ACL_CREATE) {
        const struct access_request any = {r->user,     r->host,          ACL_CREATE,
                                           ACL_CLUSTER, ACL_CLUSTER_NAME, r->roles};
        if (acl_table_allows(acls, &any, &rule))
            return (struct verdict){true, CAUSE_RULE, rule};
    }
    bool allowed = acl_table_allows(acls, r, &rule);
    if (!allowed && r->resource == ACL_CLUSTER && r->operation == ACL_IDEMPOTENT_WRITE) {
        const struct access_request some = {r->user, r->host, ACL_WRITE, ACL_TOPIC, "", r->roles};
        if (acl_table_allows_some(acls, &some))
            return (struct verdict){true, CAUSE_WRITES_A_TOPIC, NULL};
    }
    if (rule == NULL && uses_inbox(r->operation, r->resource, r->name))
        return (struct verdict){true, CAUSE_INBOX, NULL};
    return (struct verdict){allowed, rule != NULL ? CAUSE_RULE : CAUSE_NO_RULE, rule};
}

/* A lag monitor may read the offsets of all groups, and an auditor the audit log. */
static bool reads_by_named_rule(const struct access_request *r)
{
    return r->resource == ACL_TOPIC && r->operation == ACL_READ &&
           (strcmp(r->name, OFFSETS_TOPIC) == 0 || strcmp(r->name, AUDIT_TOPIC) == 0);
}

static struct verdict decide_internal(const struct sessions *s, const struct access_request *r)
{
    if (reads_by_named_rule(r)) {
        struct verdict verdict = ask_table(metadata_acls(cluster_metadata(s->cluster)), r);
        if (verdict.rule != NULL && strcmp(verdict.rule->name, r->name) == 0)
            return verdict;
    }
    return (struct verdict){false, CAUSE_INTERNAL, NULL};
}

/* Writes the virtual host of a name from acl_scoped_name. */
static void vhost_of(const char *scoped, char vhost[ACL_NAME_MAX + 1])
{
    size_t size = 0;
    for (const char *at = scoped + 1; scoped[0] == '@' && *at != '/' && *at != '\0' && size < ACL_NAME_MAX;
         at++) {
        bool is_slash = strncmp(at, "%2F", 3) == 0;
        vhost[size++] = is_slash ? '/' : *at;
        at += is_slash || strncmp(at, "%25", 3) == 0 ? 2 : 0;
    }
    strcpy(vhost + size, size == 0 ? "/" : "");
}

/* RabbitMQ's tag monitoring shows the virtual hosts in which the user has any permission. That depends on two
 * records, which change separately, so neither can own a rule for it. The tag's own rule restricts the host.
 */
static bool monitors_vhost(const struct sessions *s, const struct access_request *r)
{
    char vhost[ACL_NAME_MAX + 1];
    const struct access_request cluster = {r->user,     r->host,          ACL_DESCRIBE,
                                           ACL_CLUSTER, ACL_CLUSTER_NAME, r->roles};
    if (r->operation != ACL_DESCRIBE || !acl_resource_is_scoped(r->resource) ||
        !metadata_user_has_tag(cluster_metadata(s->cluster), r->user, "monitoring"))
        return false;
    vhost_of(r->name, vhost);
    return metadata_permission(cluster_metadata(s->cluster), r->user, PERMISSION_VHOST, vhost, "") != NULL &&
           acl_table_allows(metadata_acls(cluster_metadata(s->cluster)), &cluster, NULL);
}

/* Decides as if access control were enforced. The user is empty if the client has not logged in. */
static struct verdict decide(const struct sessions *s, const struct access_request *r)
{
    if (r->user[0] == '\0')
        return (struct verdict){false, CAUSE_NO_LOGIN, NULL};
    if (authorize_is_super_user(s, r->user))
        return (struct verdict){true, CAUSE_SUPER_USER, NULL};
    if (!access_is_ready(s))
        return (struct verdict){false, CAUSE_NOT_READY, NULL};
    if (needs_super_user(r))
        return decide_internal(s, r);
    struct verdict verdict = ask_table(metadata_acls(cluster_metadata(s->cluster)), r);
    if (verdict.cause == CAUSE_NO_RULE && monitors_vhost(s, r))
        return (struct verdict){true, CAUSE_MONITORS_VHOST, NULL};
    if (!verdict.allowed && r->operation == ACL_WRITE)
        verdict.allowed = env_sabotaged(s->env, SABOTAGE_WRITE_UNCHECKED);
    return verdict;
}

bool authorize_is_denied_by_rule(const struct sessions *s, const struct access_request *request)
{
    struct verdict verdict = decide(s, request);
    return authorize_is_enforced(s) && !verdict.allowed && verdict.rule != NULL;
}

/* Converts the host of a peer address to the form that rules use: without brackets, and as IPv4 if it is an
 * IPv4-mapped address. The result points into `peer_host` or `buffer`. */
static const char *rule_host(const char *peer_host, char buffer[SESSION_PEER_SIZE])
{
    static const char mapped[] = "::ffff:";
    if (peer_host[0] != '[')
        return peer_host;
    snprintf(buffer, SESSION_PEER_SIZE, "%.*s", (int)strcspn(peer_host + 1, "]"), peer_host + 1);
    bool is_mapped = strncmp(buffer, mapped, sizeof(mapped) - 1) == 0 && strchr(buffer, '.') != NULL;
    return is_mapped ? buffer + sizeof(mapped) - 1 : buffer;
}

void authorize_host(const struct session *session, char host[SESSION_PEER_SIZE])
{
    char peer_host[SESSION_PEER_SIZE], buffer[SESSION_PEER_SIZE];
    session_peer_host(session, peer_host);
    snprintf(host, SESSION_PEER_SIZE, "%s", rule_host(peer_host, buffer));
}

static struct verdict decide_for_session(const struct session *session, enum acl_operation operation,
                                         enum acl_resource resource, const char *name)
{
    char peer_host[SESSION_PEER_SIZE], buffer[SESSION_PEER_SIZE];
    session_peer_host(session, peer_host);
    const struct access_request request = {session->is_authenticated ? session->user : "",
                                           rule_host(peer_host, buffer),
                                           operation,
                                           resource,
                                           name,
                                           session->roles};
    return decide(session->sessions, &request);
}

bool authorize_permits(const struct session *session, enum acl_operation operation,
                       enum acl_resource resource, const char *name)
{
    return !authorize_is_enforced(session->sessions) || session->is_internal ||
           decide_for_session(session, operation, resource, name).allowed;
}

bool authorize_forbids(const struct session *session, enum acl_operation operation,
                       enum acl_resource resource, const char *name)
{
    if (!authorize_is_enforced(session->sessions) || session->is_internal)
        return false;
    const struct verdict verdict = decide_for_session(session, operation, resource, name);
    return !verdict.allowed && verdict.rule != NULL;
}

bool authorize_permits_some_subject(const struct session *session, enum acl_operation operation,
                                    const char *prefix)
{
    const struct sessions *s = session->sessions;
    char host[SESSION_PEER_SIZE];
    authorize_host(session, host);
    const struct access_request request = {session->user, host,   operation,
                                           ACL_SUBJECT,   prefix, session->roles};
    return authorize_permits(session, operation, ACL_SUBJECT, prefix) ||
           (session->is_authenticated && access_is_ready(s) &&
            acl_table_allows_some(metadata_acls(cluster_metadata(s->cluster)), &request));
}

bool authorize_permits_user(const struct sessions *s, const char *user, const char *roles, const char *host,
                            enum acl_operation operation, enum acl_resource resource, const char *name)
{
    char buffer[SESSION_PEER_SIZE];
    const struct access_request request = {user, rule_host(host, buffer), operation, resource, name, roles};
    return !authorize_is_enforced(s) || decide(s, &request).allowed;
}

uint32_t authorize_operations(const struct session *session, enum acl_resource resource, const char *name)
{
    enum { COMMON = 1 << ACL_DESCRIBE | 1 << ACL_DESCRIBE_CONFIGS | 1 << ACL_ALTER_CONFIGS };
    /* The operations that Kafka defines for each resource type (KIP-430). */
    static const uint32_t defined[] = {
        [ACL_TOPIC] =
            COMMON | 1 << ACL_READ | 1 << ACL_WRITE | 1 << ACL_CREATE | 1 << ACL_DELETE | 1 << ACL_ALTER,
        [ACL_GROUP] = COMMON | 1 << ACL_READ | 1 << ACL_DELETE,
        [ACL_CLUSTER] =
            COMMON | 1 << ACL_CREATE | 1 << ACL_ALTER | 1 << ACL_CLUSTER_ACTION | 1 << ACL_IDEMPOTENT_WRITE,
        [ACL_TRANSACTIONAL_ID] = 1 << ACL_WRITE | 1 << ACL_DESCRIBE,
    };
    uint32_t operations = defined[resource];
    for (enum acl_operation operation = ACL_READ; operation <= ACL_IDEMPOTENT_WRITE; operation++)
        if ((operations & 1u << operation) != 0 && !authorize_permits(session, operation, resource, name))
            operations &= ~(1u << operation);
    return operations;
}

void authorize_each_role(const struct session *session, void (*each)(void *data, const char *role),
                         void *data)
{
    char host[SESSION_PEER_SIZE];
    if (!session->is_authenticated || is_off(session->sessions) || session->sessions->cluster == NULL)
        return;
    authorize_host(session, host);
    const struct access_request request = {.user = session->user, .host = host, .roles = session->roles};
    acl_table_each_role(metadata_acls(cluster_metadata(session->sessions->cluster)), &request, each, data);
}

/* ---- recording ---- */

/* Returns a number for the client's connection. Without one, the user's requests from one host within a
 * minute count as a connection. Otherwise each read of __audit would cause the event that the next one reads.
 */
static uint64_t connection_of(const struct session *session)
{
    enum { MINUTE_MS = 60 * 1000 };
    if (!session->is_per_request)
        return session->id;
    char host[SESSION_PEER_SIZE];
    session_peer_host(session, host);
    const uint64_t client =
        (uint64_t)hash_bytes(session->user, strlen(session->user)) << 32 | hash_bytes(host, strlen(host));
    return client + env_now_ms(session->sessions->env) / MINUTE_MS;
}

/* Returns NULL if this allowed request of the session is known to be in the audit log. Otherwise adds it to
 * the cache and returns its entry. */
static uint64_t *note_first_use(struct authorizer *a, const struct session *session,
                                enum acl_operation operation, enum acl_resource resource, const char *name)
{
    /* The odd factor spreads all bits of the connection, so no client can reach the keys of another by
     * opening many connections. */
    enum { RESOURCE_SHIFT = 40, OPERATION_SHIFT = 32 };
    uint64_t key = connection_of(session) * UINT64_C(0x9e3779b97f4a7c15) ^
                   ((uint64_t)resource << RESOURCE_SHIFT | (uint64_t)operation << OPERATION_SHIFT |
                    hash_bytes(name, strlen(name)));
    uint64_t *set = a->audited[hash_bytes(&key, sizeof(key)) % AUDITED_SETS];
    unsigned way = 0;
    while (way < AUDITED_WAYS - 1 && set[way] != key)
        way++;
    bool is_first = set[way] != key;
    memmove(set + 1, set, way * sizeof(*set)); /* The least recently used entry is the last one. */
    set[0] = key;
    return is_first ? set : NULL;
}

static const char *denial_detail(enum cause cause)
{
    static const char *const details[] = {
        [CAUSE_NO_LOGIN] = "the client has not logged in",
        [CAUSE_NOT_READY] = "the node has not loaded its ACLs yet",
        [CAUSE_INTERNAL] = "the topic or queue is internal",
        [CAUSE_RULE] = "a rule denies it",
        [CAUSE_NO_RULE] = "no rule allows it",
    };
    return details[cause];
}

static int denial_of(enum acl_resource resource)
{
    switch (resource) {
    case ACL_TOPIC:
        return ERR_TOPIC_DENIED;
    case ACL_GROUP:
        return ERR_GROUP_DENIED;
    case ACL_TRANSACTIONAL_ID:
        return ERR_TRANSACTIONAL_ID_DENIED;
    case ACL_QUEUE:
        return ERR_QUEUE_DENIED;
    case ACL_EXCHANGE:
        return ERR_EXCHANGE_DENIED;
    case ACL_SUBJECT:
        return ERR_SUBJECT_DENIED;
    case ACL_SCHEMA:
        return ERR_SCHEMA_DENIED;
    default:
        return ERR_CLUSTER_DENIED;
    }
}

static int decide_and_record(const struct session *session, enum acl_operation operation,
                             enum acl_resource resource, const char *name)
{
    if (session->is_internal)
        return 0;
    struct authorizer *a = session->sessions->authorizer;
    struct verdict verdict = decide_for_session(session, operation, resource, name);
    bool is_enforced = authorize_is_enforced(session->sessions);
    uint64_t *first_use = NULL;
    char detail[96] = "";
    if (verdict.allowed) {
        a->allowed++;
        if (uses_inbox(operation, resource, name))
            return 0; /* Every request has a new reply subject, which would flood the audit log. */
        if (a->audited == NULL || (first_use = note_first_use(a, session, operation, resource, name)) == NULL)
            return 0;
    } else {
        *(is_enforced ? &a->denied : &a->unenforced) += 1;
        snprintf(detail, sizeof(detail), "%s%s", denial_detail(verdict.cause),
                 is_enforced ? "" : "; not enforced, because access-control is permissive");
    }
    const struct audit_event event = {.kind = AUDIT_ACCESS,
                                      .operation = acl_operation_name(operation),
                                      .resource = acl_resource_name(resource),
                                      .name = name,
                                      .allowed = verdict.allowed,
                                      .deciding_role =
                                          verdict.rule != NULL ? acl_role_of(verdict.rule->principal) : NULL,
                                      .detail = detail};
    /* The next use must be recorded instead. Otherwise one flood would hide all further uses of a session. */
    if (!access_audit(session, event) && first_use != NULL)
        *first_use = 0;
    return verdict.allowed || !is_enforced ? 0 : denial_of(resource);
}

int authorize(const struct session *session, enum acl_operation operation, enum acl_resource resource,
              const char *name)
{
    return is_off(session->sessions) ? 0 : decide_and_record(session, operation, resource, name);
}

static uint64_t decision_version(const struct session *session)
{
    return 1 + session->role_changes + metadata_access_version(cluster_metadata(session->sessions->cluster));
}

bool authorize_is_current(const struct session *session, const struct access_decision *last)
{
    return is_off(session->sessions) || last->version == decision_version(session);
}

int authorize_again(const struct session *session, struct access_decision *last, enum acl_operation operation,
                    enum acl_resource resource, const char *name)
{
    if (!authorize_is_current(session, last))
        *last = (struct access_decision){decision_version(session),
                                         decide_and_record(session, operation, resource, name)};
    return last->status;
}

/* ---- explaining ---- */

__attribute__((format(printf, 2, 3))) static void append(struct access_explanation *e, const char *format,
                                                         ...)
{
    va_list arguments;
    size_t used = strlen(e->reason);
    va_start(arguments, format);
    vsnprintf(e->reason + used, sizeof(e->reason) - used, format, arguments);
    va_end(arguments);
}

static void append_action(struct access_explanation *e, enum acl_operation operation,
                          enum acl_resource resource, enum acl_pattern pattern, const char *name)
{
    append(e, "%s on ", acl_operation_name(operation));
    if (resource == ACL_CLUSTER)
        append(e, "the cluster");
    else
        append(e, "%s %s\"%s\"", acl_resource_name(resource), pattern == ACL_PREFIXED ? "prefix " : "", name);
}

static void append_cause(struct access_explanation *e, const struct access_request *r, struct verdict verdict)
{
    const struct acl *rule = verdict.rule;
    switch (verdict.cause) {
    case CAUSE_NO_LOGIN:
        append(e, "a client that has not logged in has no rights");
        break;
    case CAUSE_SUPER_USER:
        append(e, "%s is listed in the super-users setting", r->user);
        break;
    case CAUSE_NOT_READY:
        append(e, "this node has not loaded the ACLs since it started; try again or ask another node");
        break;
    case CAUSE_INTERNAL:
        append(e, "only super users may read or change the internal %s %s", acl_resource_name(r->resource),
               r->name);
        if (reads_by_named_rule(r))
            append(e, ", unless a rule that names it allows reading");
        break;
    case CAUSE_RULE:
        append(e, "a rule %s ", verdict.allowed ? "allows" : "denies");
        append_action(e, rule->operation, rule->resource, rule->pattern, rule->name);
        append(e, " to %s from host %s", rule->principal, rule->host);
        if (!verdict.allowed)
            append(e, ", and a deny rule overrides every allow rule");
        else if (rule->operation != r->operation && rule->operation != ACL_ALL)
            append(e, ", which includes %s", acl_operation_name(r->operation));
        break;
    case CAUSE_WRITES_A_TOPIC:
        append(e, "%s may write to at least one topic, which includes idempotent-write", r->user);
        break;
    case CAUSE_INBOX:
        append(e, "every user may publish to an inbox, and subscribe to one that no other user holds");
        break;
    case CAUSE_MONITORS_VHOST:
        append(e, "%s has the tag monitoring, and a permission in this virtual host", r->user);
        break;
    case CAUSE_NO_RULE:
        append(e, "no rule allows ");
        append_action(e, r->operation, r->resource, ACL_LITERAL, r->name);
        append(e, " to " ACL_USER_PREFIX "%s from host %s", r->user, r->host);
        break;
    }
}

static bool is_empty(const char *text)
{
    return text == NULL || text[0] == '\0';
}

static bool request_is_valid(const struct access_request *r)
{
    return r->operation >= ACL_READ && r->operation < ACL_OPERATION_END && r->resource >= ACL_TOPIC &&
           acl_resource_name(r->resource) != NULL && r->host != NULL && !is_empty(r->name) &&
           strlen(r->name) <= ACL_NAME_MAX && strlen(r->user) <= USER_NAME_MAX;
}

/* Returns true if the user, the roles and the resource are all in scopes that are delegated to the session.
 */
static bool is_within_scope(const struct session *session, const struct access_request *r, bool is_own)
{
    char host[SESSION_PEER_SIZE], roles[ROLE_LIST_SIZE], *rest;
    if (!session->is_authenticated || !access_is_ready(session->sessions) || is_empty(r->name))
        return false;
    authorize_host(session, host);
    struct delegate *d =
        delegate_create(cluster_metadata(session->sessions->cluster), session->user, session->roles, host);
    bool is_within = d != NULL &&
                     (is_own || acl_role_of(r->user) != NULL || delegate_sees_user(d, r->user)) &&
                     scope_set_of_resource(delegate_scopes(d), r->resource, r->name) != NULL;
    snprintf(roles, sizeof(roles), "%s", r->roles != NULL ? r->roles : "");
    for (char *role = strtok_r(roles, ",", &rest); role != NULL; role = strtok_r(NULL, ",", &rest))
        is_within &= delegate_sees_user(d, role);
    delegate_destroy(d);
    return is_within;
}

int authorize_explain(const struct session *session, const struct access_request *request,
                      struct access_explanation *explanation)
{
    const struct sessions *s = session->sessions;
    char peer_host[SESSION_PEER_SIZE], buffer[SESSION_PEER_SIZE];
    struct access_request r = *request;
    bool is_own = is_empty(r.user) || strcmp(r.user, session->user) == 0;
    *explanation = (struct access_explanation){.allowed = false};
    /* A client that has not logged in has no user of its own to ask about. Other roles would reveal their
     * rules. */
    if ((!is_own || !session->is_authenticated || r.roles != NULL) && !is_within_scope(session, &r, is_own)) {
        int denial = authorize(session, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
        if (denial != 0)
            return denial;
    }

    session_peer_host(session, peer_host);
    if (is_own)
        r.user = session->is_authenticated ? session->user : "";
    if (is_own && r.roles == NULL)
        r.roles = session->roles;
    r.host = is_empty(r.host) ? rule_host(peer_host, buffer) : acl_normalize_address(r.host, buffer);
    if (r.resource == ACL_CLUSTER)
        r.name = ACL_CLUSTER_NAME;
    if (!request_is_valid(&r))
        return ERR_INVALID_ARGUMENT;
    if (is_off(s)) {
        explanation->allowed = true;
        append(explanation, "access-control is off on this node, so every request is allowed");
        return 0;
    }
    struct verdict verdict = decide(s, &r);
    explanation->allowed = verdict.allowed || !authorize_is_enforced(s);
    explanation->denied_by_rule = !explanation->allowed && verdict.rule != NULL;
    explanation->needs_super_user =
        !explanation->allowed && verdict.cause == CAUSE_INTERNAL && !reads_by_named_rule(&r);
    if (explanation->allowed != verdict.allowed)
        append(explanation, "access-control is permissive; enforce would deny the request, because ");
    append_cause(explanation, &r, verdict);
    char roles[ROLE_LIST_SIZE] = "";
    if (verdict.cause == CAUSE_NO_RULE)
        acl_table_each_role(metadata_acls(cluster_metadata(s->cluster)), &r, role_list_collect, roles);
    if (roles[0] != '\0')
        append(explanation, ", or to its roles (%s)", roles);
    return 0;
}
