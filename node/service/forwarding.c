#include "node/service/forwarding.h"
#include "node/cluster/cluster.h"
#include "node/cluster/secrets.h"
#include "node/config/config.h"
#include "node/env/sabotage.h"
#include "node/queue/routing/held_copies.h"
#include "node/security/access_policy.h"
#include "node/service/queue_access.h"
#include "node/service/subject_access.h"
#include "node/session/access.h"
#include "node/session/scope_denials.h"
#include <string.h>
#include <strings.h>

/* Starts the author's session. Returns false if there is nothing to check. */
static bool act_as(struct session *session, struct service *s, const Flotilla__Author *author)
{
    if (author == NULL || !authorize_is_enforced(&s->sessions) ||
        env_sabotaged(s->env, SABOTAGE_REVOCATION_IGNORED))
        return false;
    session_init_author(session, &s->sessions, author);
    return true;
}

/* Returns true. If one end of the route is a subject, its name is "". `subject` is logged as a detail,
 * because it is a part of the message. */
static bool withhold(struct service *s, const Flotilla__Author *author, const char *source,
                     const char *target, const char *subject)
{
    char texts[4][2 * QUEUE_NAME_MAX];
    const char *user = author != NULL ? author->user : "";
    s->withheld.count++;
    LOG_LIMITED(&s->withheld.log, env_now_ms(s->env), user, s->logger, LOG_WARN,
                "a message is withheld because the author of its route may not read it",
                "user=%s source=%s target=%s detail=%s", logger_quote(texts[0], sizeof texts[0], user),
                logger_quote(texts[1], sizeof texts[1], source),
                logger_quote(texts[2], sizeof texts[2], target),
                logger_quote(texts[3], sizeof texts[3], subject));
    return true;
}

static bool may_use_exchange(const struct session *author, enum acl_operation operation, const char *vhost,
                             const char *name)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(vhost, name, scoped);
    return authorize_permits(author, operation, ACL_EXCHANGE, scoped);
}

/* ---- deny rules ---- */

/* Looks for a deny rule that keeps a reader from the source of a route. */
struct denial_search {
    enum { RULES_OF_SCOPE, RULES_OF_AUTHORS_SCOPES, RULES_OF_AUTHOR } rules;
    struct service *service;
    const struct scope *scope;    /* For the first kind. May be NULL. */
    const struct session *author; /* For the others. */
    const char *vhost;
};

static bool denies(const struct denial_search *d, enum acl_resource resource, const char *name)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    if (acl_resource_is_scoped(resource)) {
        acl_scoped_name(d->vhost, name, scoped);
        name = scoped;
    }
    if (d->rules == RULES_OF_SCOPE)
        return scope_is_denied(&d->service->sessions, d->scope, resource, name) &&
               !env_sabotaged(d->service->env, SABOTAGE_REVOCATION_IGNORED);
    return d->rules == RULES_OF_AUTHOR ? authorize_forbids(d->author, ACL_READ, resource, name)
                                       : scope_denies_session(d->author, resource, name);
}

static bool denies_binding(void *search, const struct binding_meta *b, const Flotilla__Author *author)
{
    (void)author;
    return denies(search, ACL_EXCHANGE, b->source);
}

static bool denies_a_binding(struct denial_search *d, const struct queue_meta *q)
{
    const char *kind = d->rules == RULES_OF_SCOPE    ? d->scope->account
                       : d->rules == RULES_OF_AUTHOR ? "author"
                                                     : "author's scopes";
    const struct binding_check cached = binding_check_find(d->service, q, d->author, kind);
    if (cached.is_known)
        return cached.is_denied;
    const bool is_denied = queue_find_binding(q, denies_binding, d) != NULL;
    binding_check_store(&cached, is_denied);
    return is_denied;
}

/* A rule for a queue's topic or for one of its exchanges covers the queue. */
static bool denies_source(struct denial_search d, const struct forwarding *f)
{
    const struct queue_meta *q = f->from_queue;
    d.vhost = f->vhost;
    if (d.rules == RULES_OF_SCOPE && d.scope == NULL)
        return false;
    if (q == NULL)
        return denies(&d, ACL_EXCHANGE, f->from_exchange);
    const struct topic_meta *topic =
        q->storage == QUEUE_ATTACHED || q->storage == QUEUE_STREAM
            ? metadata_topic_by_id(cluster_metadata(d.service->cluster), q->topic_id)
            : NULL;
    const char *exchange = q->settings.subscription_of;
    return denies(&d, ACL_QUEUE, q->name) || (topic != NULL && denies(&d, ACL_TOPIC, topic->name)) ||
           (exchange != NULL && denies(&d, ACL_EXCHANGE, exchange)) || denies_a_binding(&d, q);
}

static bool is_denied_to_scope(struct service *s, const struct scope *scope, const struct forwarding *f)
{
    return denies_source((struct denial_search){RULES_OF_SCOPE, s, .scope = scope}, f);
}

static bool is_denied_to_authors_scopes(const struct session *author, const struct forwarding *f)
{
    return denies_source((struct denial_search){RULES_OF_AUTHORS_SCOPES, author->service, .author = author},
                         f);
}

bool queue_is_denied_to_team(struct service *s, const struct queue_meta *q)
{
    return is_denied_to_scope(s, restricted_scope_of_queue(&s->sessions, q),
                              &(struct forwarding){.vhost = q->vhost, .from_queue = q});
}

/* Returns true if the source is denied to the team of the target, or to that of the source queue. */
static bool is_denied_to_an_end(struct service *s, const struct forwarding *f)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    if (f->from_queue != NULL && queue_is_denied_to_team(s, f->from_queue))
        return true;
    if (f->to_queue != NULL)
        return is_denied_to_scope(s, restricted_scope_of_queue(&s->sessions, f->to_queue), f);
    if (f->to_exchange == NULL)
        return false;
    acl_scoped_name(f->vhost, f->to_exchange, scoped);
    return is_denied_to_scope(s, restricted_scope_of(&s->sessions, ACL_EXCHANGE, scoped), f);
}

/* ---- steps inside the cluster ---- */

static bool reaches_queue(const struct session *author, const struct queue_meta *q)
{
    const struct metadata *m = cluster_metadata(author->service->cluster);
    return queue_permits_user(author, ACL_READ, q) ||
           (q->storage == QUEUE_STREAM &&
            authorize_permits(author, ACL_READ, ACL_TOPIC, metadata_topic_by_id(m, q->topic_id)->name));
}

/* The further route is unknown, so any use of the exchange counts. Deleting it would remove the binding that
 * keeps the author from reading its queue. */
static bool reaches_exchange(const struct session *author, const char *vhost, const char *name)
{
    return name[0] == '\0' || may_use_exchange(author, ACL_READ, vhost, name) ||
           may_use_exchange(author, ACL_WRITE, vhost, name) ||
           may_use_exchange(author, ACL_DELETE, vhost, name);
}

/* An administrator may set a policy without rights on its objects, so only a deny rule restricts it. */
static bool is_policy_of_administrator(const struct session *author, const struct forwarding *f)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    const struct metadata *m = cluster_metadata(author->service->cluster);
    const struct queue_meta *q = f->from_queue;
    const struct policy *policy =
        q != NULL ? q->policy : metadata_exchange(m, f->vhost, f->from_exchange)->policy;
    acl_scoped_name(f->vhost, q != NULL ? q->name : f->from_exchange, scoped);
    return f->author == policy_author(policy) && author_is_administrator(author) &&
           !authorize_forbids(author, ACL_READ, q != NULL ? ACL_QUEUE : ACL_EXCHANGE, scoped);
}

enum stop_cause step_stop_cause(struct service *s, const struct forwarding *f)
{
    struct session author;
    if (is_denied_to_an_end(s, f))
        return STOP_TEAM_DENIED;
    if (!act_as(&author, s, f->author) ||
        (f->from_queue != NULL ? queue_permits_user(&author, ACL_READ, f->from_queue)
                               : may_use_exchange(&author, ACL_READ, f->vhost, f->from_exchange)))
        return STOP_NONE;
    if (is_denied_to_authors_scopes(&author, f))
        return STOP_TEAM_DENIED;
    if (is_policy_of_administrator(&author, f))
        return STOP_NONE;
    /* A deletion takes the author's roles away. That must not stop what its colleagues depend on. */
    if (author_is_deleted(author.sessions, f->author) &&
        !denies_source((struct denial_search){RULES_OF_AUTHOR, s, .author = &author}, f))
        return STOP_NONE;
    bool reaches_author = f->to_queue != NULL
                              ? reaches_queue(&author, f->to_queue)
                              : f->to_exchange != NULL && reaches_exchange(&author, f->vhost, f->to_exchange);
    return reaches_author ? STOP_AUTHOR_DENIED : STOP_NONE;
}

static bool stops(void *s, const struct forwarding *f)
{
    return step_stop_cause(s, f) != STOP_NONE &&
           withhold(s, f->author, f->from_queue != NULL ? f->from_queue->name : f->from_exchange,
                    f->to_queue != NULL ? f->to_queue->name : f->to_exchange, "");
}

struct forwarding_guard forwarding_guard_of(struct service *s)
{
    return (struct forwarding_guard){s->config->security.access_control == ACCESS_ENFORCE ? stops : NULL, s};
}

enum stop_cause capture_stop_cause(struct service *s, const struct topic_meta *topic, const char *subject)
{
    struct session author;
    const struct denial_search team = {RULES_OF_SCOPE, s,
                                       .scope = restricted_scope_of(&s->sessions, ACL_TOPIC, topic->name)};
    if (denies(&team, ACL_SUBJECT, subject))
        return STOP_TEAM_DENIED;
    if (!act_as(&author, s, topic->subjects_author) ||
        (authorize_permits(&author, ACL_READ, ACL_SUBJECT, subject) &&
         (!authorize_is_inbox(subject) || authorize_permits(&author, ACL_READ, ACL_SUBJECT, ALL_INBOXES))))
        return STOP_NONE;
    if (scope_denies_session(&author, ACL_SUBJECT, subject))
        return STOP_TEAM_DENIED;
    if (author_is_deleted(&s->sessions, topic->subjects_author) &&
        !authorize_forbids(&author, ACL_READ, ACL_SUBJECT, subject))
        return STOP_NONE;
    return authorize_permits(&author, ACL_READ, ACL_TOPIC, topic->name) ? STOP_AUTHOR_DENIED : STOP_NONE;
}

bool capture_withholds(struct service *s, const char *subject, const char *name)
{
    const struct topic_meta *topic =
        authorize_is_enforced(&s->sessions) ? metadata_topic(cluster_metadata(s->cluster), name) : NULL;
    return topic != NULL && capture_stop_cause(s, topic, subject) != STOP_NONE &&
           withhold(s, topic->subjects_author, "", name, subject);
}

enum stop_cause republish_stop_cause(struct service *s, const struct topic_meta *topic, const char *subject)
{
    struct session author;
    const struct denial_search team = {RULES_OF_SCOPE, s,
                                       .scope = restricted_scope_of(&s->sessions, ACL_SUBJECT, subject)};
    if (denies(&team, ACL_TOPIC, topic->name))
        return STOP_TEAM_DENIED;
    if (!act_as(&author, s, topic->republish_author) ||
        authorize_permits(&author, ACL_READ, ACL_TOPIC, topic->name))
        return STOP_NONE;
    if (scope_denies_session(&author, ACL_TOPIC, topic->name))
        return STOP_TEAM_DENIED;
    return authorize_permits(&author, ACL_READ, ACL_SUBJECT, subject) ? STOP_AUTHOR_DENIED : STOP_NONE;
}

bool republish_withholds(struct service *s, const struct topic_meta *topic, const char *subject)
{
    return republish_stop_cause(s, topic, subject) != STOP_NONE &&
           withhold(s, topic->republish_author, topic->name, "", subject);
}

/* ---- endpoints ---- */

bool author_lost_exchange(struct service *s, const Flotilla__Author *author, const char *vhost,
                          const char *exchange)
{
    struct session session;
    return author_is_deleted(&s->sessions, author) ||
           (act_as(&session, s, author) && !may_use_exchange(&session, ACL_READ, vhost, exchange));
}

bool author_lost_queue(struct service *s, const Flotilla__Author *author, enum acl_operation operation,
                       const struct queue_meta *q)
{
    struct session session;
    return author_is_deleted(&s->sessions, author) ||
           (act_as(&session, s, author) && !queue_permits_user(&session, operation, q));
}

/* Returns why an author who has lost the source of an endpoint has lost it. */
static enum stop_cause cause_of_loss(struct service *s, const struct forwarding *f)
{
    struct session author;
    if (act_as(&author, s, f->author) && is_denied_to_authors_scopes(&author, f))
        return STOP_TEAM_DENIED;
    return author_is_deleted(&s->sessions, f->author) ? STOP_AUTHOR_DELETED : STOP_AUTHOR_DENIED;
}

static enum stop_cause revocation_of_subscription(struct service *s, const struct subscription *subscription)
{
    /* A super user can publish before the node has loaded the ACLs. That must not drop every copy. */
    if (!authorize_is_enforced(&s->sessions) || !access_is_ready(&s->sessions))
        return STOP_NONE;
    const struct forwarding f = {
        subscription->author, subscription->vhost, .from_exchange = subscription->topic,
        .to_queue = metadata_queue(cluster_metadata(s->cluster), subscription->vhost, subscription->queue)};
    if (is_denied_to_an_end(s, &f))
        return STOP_TEAM_DENIED;
    return author_lost_exchange(s, f.author, f.vhost, f.from_exchange) ? cause_of_loss(s, &f) : STOP_NONE;
}

bool subscription_is_held(struct service *s, const struct subscription *subscription)
{
    return author_is_deleted(&s->sessions, subscription->author) &&
           subscription_holds_copies(cluster_metadata(s->cluster), subscription);
}

/* The copies of a deleted author that are not held wait in the queue of its webhook, if there is a queue. */
bool subscription_withholds(struct service *s, const struct subscription *subscription)
{
    enum stop_cause cause = revocation_of_subscription(s, subscription);
    if (cause == STOP_NONE ||
        (cause == STOP_AUTHOR_DELETED &&
         metadata_queue(cluster_metadata(s->cluster), subscription->vhost, subscription->queue) != NULL))
        return false;
    return withhold(s, subscription->author, subscription->topic, subscription->queue, "");
}

bool subscription_policies_admit(const struct service *s, const struct subscription *subscription,
                                 const struct queue_meta *q)
{
    return policy_rules_admit(q->access_rules, subscription->topic) &&
           topic_admits_receiver(s, subscription->vhost, subscription->topic, true);
}

enum stop_cause subscription_stop_cause(struct service *s, const struct subscription *subscription)
{
    const struct queue_meta *q =
        metadata_queue(cluster_metadata(s->cluster), subscription->vhost, subscription->queue);
    enum stop_cause cause = revocation_of_subscription(s, subscription);
    return cause == STOP_NONE && q != NULL && !subscription_policies_admit(s, subscription, q) ? STOP_POLICY
                                                                                               : cause;
}

static enum stop_cause revocation_of_webhook(struct service *s, const struct queue_meta *q)
{
    const char *topic = q->settings.subscription_of;
    if (q->settings.webhook_url == NULL)
        return STOP_NONE;
    if (queue_is_denied_to_team(s, q))
        return STOP_TEAM_DENIED;
    bool has_lost = author_lost_queue(s, q->webhook_author, ACL_READ, q) ||
                    (topic != NULL && author_lost_exchange(s, q->webhook_author, q->vhost, topic));
    return has_lost ? cause_of_loss(s, &(struct forwarding){q->webhook_author, q->vhost, .from_queue = q})
                    : STOP_NONE;
}

bool webhook_is_revoked(struct service *s, const struct queue_meta *q)
{
    return revocation_of_webhook(s, q) != STOP_NONE;
}

/* A webhook counts as a client, which has TLS if its URL has. Decrypting that is rarely necessary. */
enum stop_cause webhook_stop_cause(struct service *s, const struct queue_meta *q)
{
    char text[SECRET_TEXT_SIZE];
    enum stop_cause cause = revocation_of_webhook(s, q);
    if (cause != STOP_NONE || (queue_admits_webhook(s, q, false) && queue_admits_webhook(s, q, true)))
        return cause;
    const char *url = cluster_queue_setting(s->cluster, q, "webhook-url", text);
    return queue_admits_webhook(s, q, url != NULL && strncasecmp(url, "https:", 6) == 0) ? STOP_NONE
                                                                                         : STOP_POLICY;
}
