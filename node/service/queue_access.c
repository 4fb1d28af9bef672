/* Authorizes operations on queues and exchanges; see queue_access.h. */
#include "node/service/queue_access.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/queues/subscription.h"
#include "node/env/sabotage.h"
#include "node/service/service.h"
#include "node/session/author.h"
#include "node/session/policy_access.h"
#include "node/session/scope_denials.h"
#include "proto/error.h"
#include "proto/queue/binding_filter.h"
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

enum { UNCACHED_BINDINGS_MAX = 8, OWNER_PREFIX_SIZE = sizeof TEMPORARY_TOPIC_PREFIX + 16 };
#define DENIED_BIT UINT64_C(2)

static uint64_t digest_of(const void *data, size_t size)
{
    unsigned char digest[crypto_generichash_BYTES_MIN];
    crypto_generichash(digest, sizeof digest, data, size, NULL, 0);
    return load_le64(digest);
}

/* ---- temporary topics ---- */

static void write_owner_prefix(const struct session *session, char prefix[OWNER_PREFIX_SIZE])
{
    const uint64_t owner[] = {cluster_self(session->service->cluster), rpc_session(session->service->rpc),
                              session->id};
    snprintf(prefix, OWNER_PREFIX_SIZE, TEMPORARY_TOPIC_PREFIX "%016" PRIx64, digest_of(owner, sizeof owner));
}

void temporary_topic_name(const struct session *session, char name[TEMPORARY_TOPIC_SIZE])
{
    unsigned char random[12];
    env_random_bytes(session->service->env, random, sizeof random);
    write_owner_prefix(session, name);
    sodium_bin2hex(name + strlen(name), TEMPORARY_TOPIC_SIZE - strlen(name), random, sizeof random);
}

bool binding_is_locked(const struct session *session, const struct binding_meta *b)
{
    char prefix[OWNER_PREFIX_SIZE];
    if (!route_is_temporary_topic(b->source, b->routing_key))
        return false;
    write_owner_prefix(session, prefix);
    return strncmp(b->routing_key, prefix, strlen(prefix)) != 0;
}

/* ---- the sources of a queue ---- */

struct source_check {
    const struct session *session;
    const struct queue_meta *queue;
    const struct scope *team; /* The result of restricted_scope_of_queue. */
    const char *permitted;    /* The last exchange that has passed. */
    bool depends_on_connection;
};

/* A source that is denied to a team is closed to the team's users in every queue, and in the team's queues to
 * everyone but administrators. */
static bool is_closed_for_team(const struct source_check *c, enum acl_resource resource, const char *source)
{
    return scope_denies_session(c->session, resource, source) ||
           (scope_is_denied(c->session->sessions, c->team, resource, source) &&
            !author_is_administrator(c->session));
}

/* Returns the name of the topic of an attached queue or a stream, or NULL. */
static const char *topic_of(const struct service *s, const struct queue_meta *q)
{
    return q->storage == QUEUE_STREAM ? metadata_topic_by_id(cluster_metadata(s->cluster), q->topic_id)->name
                                      : q->settings.topic;
}

/* Returns true if the reader needs its own right on a source that `author` has chosen. A delegate who has
 * lost that right could otherwise log in as a user of its scope. */
static bool needs_source(const struct session *session, const Flotilla__Author *author,
                         enum acl_resource resource, const char *source)
{
    struct session delegate;
    if (author == NULL || strcmp(author->user, session->user) == 0)
        return author != NULL;
    const char *scope = scope_of_account(sessions_account(session->sessions, session->user));
    if (scope == NULL || author_is_deleted(session->sessions, author))
        return false;
    session_init_author(&delegate, session->sessions, author);
    return !authorize_permits(&delegate, ACL_READ, resource, source) &&
           authorize_permits(&delegate, ACL_ALTER, ACL_SCOPE, scope);
}

/* The binding of a named subscription has the queue's attributes as its conditions. Each consumer repeats it.
 */
static bool defines_subscription(const struct queue_meta *q, const struct binding_meta *b)
{
    const size_t size = strlen(BINDING_CONDITION_PREFIX);
    for (size_t i = 0; q->management.manager != NULL && i < b->argument_count; i++)
        if (b->arguments[i].key_size > size &&
            memcmp(b->arguments[i].key, BINDING_CONDITION_PREFIX, size) == 0)
            return true;
    return false;
}

static bool is_denied_binding(void *data, const struct binding_meta *b, const Flotilla__Author *author)
{
    struct source_check *c = data;
    char scoped[ACL_SCOPED_NAME_SIZE];
    bool is_subscription = defines_subscription(c->queue, b);
    c->depends_on_connection |= is_subscription;
    if (is_subscription && binding_is_locked(c->session, b))
        return true;
    acl_scoped_name(c->queue->vhost, b->source, scoped);
    if (strcmp(c->permitted, b->source) == 0)
        return false;
    if (is_closed_for_team(c, ACL_EXCHANGE, scoped))
        return true;
    if (!is_subscription && !needs_source(c->session, author, ACL_EXCHANGE, scoped))
        return false;
    c->permitted = b->source;
    return !authorize_permits(c->session, ACL_READ, ACL_EXCHANGE, scoped);
}

/* The key is a digest of everything on which the result depends. Its lowest bit is 1, and the entry's next
 * bit holds the result. */
struct binding_check binding_check_find(struct service *s, const struct queue_meta *q,
                                        const struct session *reader, const char *kind)
{
    char host[SESSION_PEER_SIZE] = "", text[sizeof *reader + 2 * USER_NAME_MAX];
    if (q->binding_count <= UNCACHED_BINDINGS_MAX)
        return (struct binding_check){0};
    if (reader != NULL)
        authorize_host(reader, host);
    snprintf(text, sizeof text, "%" PRIx64 " %" PRIx64 " %" PRIx64 " %" PRIx64 " %zx %s\n%s\n%s\n%s\n%s",
             rpc_session(s->rpc), metadata_access_version(cluster_metadata(s->cluster)), q->id, q->bound,
             (size_t)q->binding_count, kind, host, reader != NULL ? reader->roles : "",
             reader != NULL ? reader->user : "", q->user != NULL ? q->user : "");
    const uint64_t digest = digest_of(text, strlen(text)), key = digest << 2 | 1;
    uint64_t *entry = &s->binding_checks[digest % (sizeof s->binding_checks / sizeof key)];
    return (struct binding_check){(*entry & ~DENIED_BIT) == key, (*entry & DENIED_BIT) != 0, key, entry};
}

void binding_check_store(const struct binding_check *check, bool is_denied)
{
    if (check->entry != NULL)
        *check->entry = check->key | (is_denied ? DENIED_BIT : 0);
}

/* Returns the name of a topic or an exchange that keeps the session from reading the queue, or NULL. */
static const char *find_denied_source(const struct session *session, const struct queue_meta *q)
{
    struct service *s = session->service;
    if (q == NULL || session->is_internal || env_sabotaged(s->env, SABOTAGE_REVOCATION_IGNORED))
        return NULL;
    struct source_check check = {session, q, restricted_scope_of_queue(session->sessions, q), "", false};
    const char *topic = topic_of(s, q);
    if (topic != NULL && is_closed_for_team(&check, ACL_TOPIC, topic))
        return topic;
    if (q->settings.topic != NULL && (needs_source(session, q->topic_author, ACL_TOPIC, topic)
                                          ? !authorize_permits(session, ACL_READ, ACL_TOPIC, topic)
                                          : authorize_forbids(session, ACL_READ, ACL_TOPIC, topic)))
        return topic;
    const struct binding_check cached = binding_check_find(s, q, session, "reader");
    if (cached.is_known)
        return NULL;
    const struct binding_meta *denied = queue_find_binding(q, is_denied_binding, &check);
    if (denied == NULL && !check.depends_on_connection)
        binding_check_store(&cached, false);
    return denied != NULL ? denied->source : NULL;
}

static bool sources_permit(const struct session *session, enum acl_operation operation, const char *vhost,
                           const char *name)
{
    return operation != ACL_READ || !authorize_is_enforced(session->sessions) ||
           find_denied_source(
               session, metadata_queue(cluster_metadata(session->service->cluster), vhost, name)) == NULL;
}

/* ---- rules and policies ---- */

static bool has_generated_name(const char *name)
{
    return strncmp(name, GENERATED_QUEUE_PREFIX, strlen(GENERATED_QUEUE_PREFIX)) == 0;
}

/* The owner can always clean up, but a deny rule ends its deliveries. */
static bool permits_owner(const struct session *session, enum acl_operation operation,
                          const struct queue_meta *q)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    if (operation != ACL_READ)
        return true;
    acl_scoped_name(q->vhost, q->name, scoped);
    return !authorize_forbids(session, ACL_READ, ACL_QUEUE, scoped);
}

static bool permitted_as_owner(const struct session *session, enum acl_operation operation, const char *vhost,
                               const char *name)
{
    if (!has_generated_name(name))
        return false;
    const struct queue_meta *q = metadata_queue(cluster_metadata(session->service->cluster), vhost, name);
    return q != NULL && q->owner.session_id != 0 && queue_check_owner(session, q) == 0 &&
           permits_owner(session, operation, q);
}

static const struct policy_rules *rules_of(const struct service *s, enum acl_resource resource,
                                           const char *vhost, const char *name)
{
    const struct metadata *m = cluster_metadata(s->cluster);
    if (resource == ACL_QUEUE) {
        const struct queue_meta *q = metadata_queue(m, vhost, name);
        return q != NULL ? q->access_rules : NULL;
    }
    const struct exchange_meta *e = metadata_exchange(m, vhost, name);
    return e != NULL ? e->access_rules : NULL;
}

static bool permitted_by_policy(const struct session *session, enum acl_operation operation,
                                enum acl_resource resource, const char *vhost, const char *name)
{
    return policy_permits(session, rules_of(session->service, resource, vhost, name), operation, resource,
                          vhost, name);
}

bool queue_policy_permits(const struct session *session, const struct queue_meta *q,
                          enum acl_operation operation)
{
    return policy_permits(session, q->access_rules, operation, ACL_QUEUE, q->vhost, q->name);
}

bool topic_policy_permits(const struct session *session, const char *vhost, const char *topic,
                          enum acl_operation operation)
{
    return permitted_by_policy(session, operation, ACL_EXCHANGE, vhost, topic);
}

bool topic_admits_receiver(const struct service *s, const char *vhost, const char *topic, bool is_encrypted)
{
    const uint32_t denied = policy_rules_denied(rules_of(s, ACL_EXCHANGE, vhost, topic), is_encrypted);
    return (denied & ACCESS_POLICY_RECEIVE) == 0;
}

bool queue_admits_webhook(const struct service *s, const struct queue_meta *q, bool is_encrypted)
{
    const char *topic = q->settings.subscription_of;
    return (policy_rules_denied(q->access_rules, is_encrypted) & 1u << ACL_READ) == 0 &&
           (topic == NULL || topic_admits_receiver(s, q->vhost, topic, is_encrypted));
}

static int authorize_by_acls(const struct session *session, struct access_decision *last,
                             enum acl_operation operation, enum acl_resource resource, const char *vhost,
                             const char *name)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    if (last != NULL && authorize_is_current(session, last))
        return last->status;
    acl_scoped_name(vhost, name, scoped);
    return authorize_again(session, last != NULL ? last : &(struct access_decision){0}, operation, resource,
                           scoped);
}

static int authorize_in_vhost(const struct session *session, struct access_decision *last,
                              enum acl_operation operation, enum acl_resource resource, const char *vhost,
                              const char *name)
{
    int status = authorize_by_acls(session, last, operation, resource, vhost, name);
    if (status != 0 || permitted_by_policy(session, operation, resource, vhost, name))
        return status;
    return resource == ACL_QUEUE ? ERR_QUEUE_DENIED : ERR_EXCHANGE_DENIED;
}

int authorize_queue(const struct session *session, struct access_decision *last, enum acl_operation operation,
                    const char *vhost, const char *name)
{
    int status = permitted_as_owner(session, operation, vhost, name)
                     ? 0
                     : authorize_in_vhost(session, last, operation, ACL_QUEUE, vhost, name);
    if (status != 0 || sources_permit(session, operation, vhost, name))
        return status;
    /* The audit log names the right that is missing. */
    const struct queue_meta *q = metadata_queue(cluster_metadata(session->service->cluster), vhost, name);
    const char *source = find_denied_source(session, q);
    (void)(source == topic_of(session->service, q)
               ? authorize(session, ACL_READ, ACL_TOPIC, source)
               : authorize_exchange(session, NULL, ACL_READ, vhost, source));
    return ERR_QUEUE_DENIED;
}

int authorize_exchange(const struct session *session, struct access_decision *last,
                       enum acl_operation operation, const char *vhost, const char *name)
{
    return authorize_in_vhost(session, last, operation, ACL_EXCHANGE, vhost, name);
}

static bool permitted_by_acls(const struct session *session, enum acl_operation operation,
                              enum acl_resource resource, const char *vhost, const char *name)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(vhost, name, scoped);
    return authorize_permits(session, operation, resource, scoped) ||
           (resource == ACL_QUEUE && permitted_as_owner(session, operation, vhost, name));
}

bool permits_in_vhost(const struct session *session, enum acl_operation operation, enum acl_resource resource,
                      const char *vhost, const char *name)
{
    return permitted_by_acls(session, operation, resource, vhost, name) &&
           permitted_by_policy(session, operation, resource, vhost, name) &&
           (resource != ACL_QUEUE || sources_permit(session, operation, vhost, name));
}

bool queue_shows_message_texts(const struct session *session, const struct queue_meta *q)
{
    return permits_in_vhost(session, ACL_READ, ACL_QUEUE, q->vhost, q->name);
}

bool queue_permits_user(const struct session *session, enum acl_operation operation,
                        const struct queue_meta *q)
{
    bool is_owner = q->owner.session_id != 0 && has_generated_name(q->name) && q->user != NULL &&
                    strcmp(q->user, session->user) == 0;
    return (is_owner ? permits_owner(session, operation, q)
                     : permitted_by_acls(session, operation, ACL_QUEUE, q->vhost, q->name)) &&
           sources_permit(session, operation, q->vhost, q->name);
}

const char *queue_source_denial(const struct session *session, const struct queue_meta *q,
                                char text[SOURCE_DENIAL_SIZE])
{
    const char *source = find_denied_source(session, q);
    if (source == NULL || !permitted_by_acls(session, ACL_READ, ACL_QUEUE, q->vhost, q->name))
        return "";
    snprintf(text, SOURCE_DENIAL_SIZE, ", because it may not read the messages from %s '%s'",
             source == topic_of(session->service, q) ? "topic" : "exchange", source);
    return text;
}

bool denied_by_policy(const struct session *session, enum acl_operation operation, enum acl_resource resource,
                      const char *vhost, const char *name)
{
    return !permitted_by_policy(session, operation, resource, vhost, name) &&
           permitted_by_acls(session, operation, resource, vhost, name);
}

int queue_check_owner(const struct session *session, const struct queue_meta *q)
{
    const struct service *s = session->service;
    if (q->owner.session_id == 0)
        return 0;
    bool is_owner = q->owner.session_id == session->id && q->owner.node_id == cluster_self(s->cluster) &&
                    q->owner.boot == rpc_session(s->rpc);
    return is_owner ? 0 : ERR_QUEUE_LOCKED;
}
