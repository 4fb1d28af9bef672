#include "node/service/forwarding.h"
#include "node/cluster/cluster.h"
#include "node/config/config.h"
#include "node/env/sabotage.h"
#include "node/service/queue_access.h"
#include "node/service/subject_access.h"
#include "node/session/access.h"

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
    s->withheld.count++;
    LOG_LIMITED(
        &s->withheld.log, env_now_ms(s->env), author->user, s->logger, LOG_WARN,
        "a message is withheld because the author of its route may not read it",
        "user=%s source=%s target=%s detail=%s", logger_quote(texts[0], sizeof texts[0], author->user),
        logger_quote(texts[1], sizeof texts[1], source), logger_quote(texts[2], sizeof texts[2], target),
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

static bool stops(void *s, const struct forwarding *f)
{
    struct session author;
    if (!act_as(&author, s, f->author) ||
        (f->from_queue != NULL ? queue_permits_user(&author, ACL_READ, f->from_queue)
                               : may_use_exchange(&author, ACL_READ, f->vhost, f->from_exchange)))
        return false;
    if (is_policy_of_administrator(&author, f))
        return false;
    if (author_has_left(author.sessions, f->author)) /* The rules for every user still match its name. */
        return false;
    const char *source = f->from_queue != NULL ? f->from_queue->name : f->from_exchange;
    if (f->to_queue != NULL)
        return reaches_queue(&author, f->to_queue) && withhold(s, f->author, source, f->to_queue->name, "");
    return reaches_exchange(&author, f->vhost, f->to_exchange) &&
           withhold(s, f->author, source, f->to_exchange, "");
}

struct forwarding_guard forwarding_guard_of(struct service *s)
{
    return (struct forwarding_guard){s->config->security.access_control == ACCESS_ENFORCE ? stops : NULL, s};
}

bool capture_withholds(struct service *s, const char *subject, const char *name)
{
    struct session author;
    const struct topic_meta *topic =
        authorize_is_enforced(&s->sessions) ? metadata_topic(cluster_metadata(s->cluster), name) : NULL;
    if (topic == NULL || !act_as(&author, s, topic->subjects_author))
        return false;
    bool may_read =
        authorize_permits(&author, ACL_READ, ACL_SUBJECT, subject) &&
        (!authorize_is_inbox(subject) || authorize_permits(&author, ACL_READ, ACL_SUBJECT, ALL_INBOXES));
    return !may_read && authorize_permits(&author, ACL_READ, ACL_TOPIC, name) &&
           !author_has_left(&s->sessions, topic->subjects_author) &&
           withhold(s, topic->subjects_author, "", name, subject);
}

bool republish_withholds(struct service *s, const struct topic_meta *topic, const char *subject)
{
    struct session author;
    return act_as(&author, s, topic->republish_author) &&
           !authorize_permits(&author, ACL_READ, ACL_TOPIC, topic->name) &&
           authorize_permits(&author, ACL_READ, ACL_SUBJECT, subject) &&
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

bool subscription_withholds(struct service *s, const struct subscription *subscription)
{
    /* A super user can publish before the node has loaded the ACLs. That must not drop every copy. */
    return author_lost_exchange(s, subscription->author, subscription->vhost, subscription->topic) &&
           access_is_ready(&s->sessions) &&
           withhold(s, subscription->author, subscription->topic, subscription->queue, "");
}

bool webhook_is_revoked(struct service *s, const struct queue_meta *q)
{
    const char *topic = q->settings.subscription_of;
    return q->settings.webhook_url != NULL &&
           (author_lost_queue(s, q->webhook_author, ACL_READ, q) ||
            (topic != NULL && author_lost_exchange(s, q->webhook_author, q->vhost, topic)));
}
