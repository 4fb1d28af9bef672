/* Implements adoption.h. The call's object is the queue, and its binding has only the source. */
#include "node/service/queues/definitions/adoption.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/session/scope_denials.h"
#include <stdio.h>
#include <string.h>

static int reject_for_team(struct definition_op *op)
{
    return op_fail(op, ERR_QUEUE_DENIED,
                   "a rule denies the source of queue '%s' to its team, so a new owner would not resume the "
                   "route; an administrator must revoke that rule",
                   op->name);
}

/* A URL is set by changing a queue, or by declaring it. The second way is open only for a stopped webhook. */
static int check_webhook(struct definition_op *op, const struct queue_meta *q)
{
    bool may_declare = q != NULL && webhook_is_revoked(op->service, q) &&
                       permits_in_vhost(op->session, ACL_CREATE, ACL_QUEUE, op->vhost, op->name);
    int rc = op_require(op, ACL_READ, ACL_QUEUE, op->name);
    if (rc != 0 || (rc = op_require(op, may_declare ? ACL_CREATE : ACL_ALTER, ACL_QUEUE, op->name)) != 0)
        return rc;
    if (q == NULL)
        return op_missing(op, ERR_UNKNOWN_QUEUE, op->name);
    if (q->settings.webhook_url == NULL)
        return op_confirm(
            op, op_fail(op, ERR_NOT_FOUND,
                        "queue '%s' has no webhook; to adopt its subscription, name the exchange", op->name));
    if (q->settings.subscription_of != NULL &&
        (rc = op_require(op, ACL_READ, ACL_EXCHANGE, q->settings.subscription_of)) != 0)
        return rc;
    return queue_is_denied_to_team(op->service, q) ? reject_for_team(op) : 0;
}

static struct binding_meta binding_of(const struct subscription *s,
                                      struct record_header arguments[SUBSCRIPTION_ARGUMENTS])
{
    return (struct binding_meta){s->topic, s->queue,  false,
                                 "",       arguments, subscription_merge(s, NULL, 0, arguments)};
}

static int check_subscription(struct definition_op *op, const char *topic, const struct subscription *s,
                              const struct queue_meta *q)
{
    struct record_header arguments[SUBSCRIPTION_ARGUMENTS];
    char scoped[ACL_SCOPED_NAME_SIZE];
    int rc = op_require(op, ACL_READ, ACL_EXCHANGE, topic);
    if (rc != 0 || (rc = op_require(op, ACL_WRITE, ACL_QUEUE, op->name)) != 0)
        return rc;
    if (s == NULL)
        return op_confirm(op, op_fail(op, ERR_NOT_FOUND, "queue '%s' has no subscription to exchange '%s'",
                                      op->name, topic));
    const struct sessions *sessions = op->session->sessions;
    acl_scoped_name(op->vhost, topic, scoped);
    if (q != NULL && scope_is_denied(sessions, restricted_scope_of_queue(sessions, q), ACL_EXCHANGE, scoped))
        return reject_for_team(op);
    const struct binding_meta binding = binding_of(s, arguments);
    return op_check_subscription(op, &binding);
}

/* A definition without an author depends on nobody's rights. */
static bool needs_adoption(const struct definition_op *op, const Flotilla__Author *author,
                           enum stop_cause cause)
{
    return author != NULL && (cause != STOP_NONE || strcmp(author->user, op->session->user) != 0);
}

static void on_subscription_adopted(struct cluster_op *change)
{
    access_change_end(((struct definition_op *)change->data)->audit, change->status);
    op_on_step(change);
}

static int evaluate(struct definition_op *op)
{
    char detail[AUDITED_DETAIL_SIZE];
    struct record_header arguments[SUBSCRIPTION_ARGUMENTS];
    const struct queue_meta *q = op_queue(op, op->name);
    const char *named = op->binding.source, *own = q != NULL ? q->settings.subscription_of : NULL;
    const char *topic = named != NULL ? named : own;
    const struct subscription *s =
        topic != NULL ? metadata_subscription(op_metadata(op), op->vhost, topic, op->name) : NULL;
    bool has_webhook = named == NULL || (s != NULL && own != NULL && q->settings.webhook_url != NULL);

    int rc = named != NULL ? check_subscription(op, topic, s, q) : 0;
    if (rc == 0 && has_webhook)
        rc = check_webhook(op, q);
    if (rc == 0 && named == NULL && s != NULL)
        rc = check_subscription(op, topic, s, q);
    if (rc != 0)
        return rc;

    /* The subscription comes first, so that its copies need no held queue in between. */
    if (s != NULL && op->changes == 0 &&
        needs_adoption(op, s->author, subscription_stop_cause(op->service, s))) {
        const struct binding_meta binding = binding_of(s, arguments);
        snprintf(detail, sizeof detail, "exchange=%.200s former_owner=%s", topic, s->author->user);
        op_begin_change(op, "adopt-subscription", detail);
        cluster_add_binding(op->service->cluster, &op->change, op->vhost, &binding, on_subscription_adopted);
        return OP_PENDING;
    }
    if (!has_webhook || !needs_adoption(op, q->webhook_author, webhook_stop_cause(op->service, q)))
        return op_unchanged(op);
    snprintf(detail, sizeof detail, "former_owner=%s", q->webhook_author->user);
    op_begin_change(op, "adopt-webhook", detail);
    op->change.authored = AUTHORED_WEBHOOK;
    cluster_alter_queue(op->service->cluster, &op->change, q->id, NULL, 0, op_on_changed);
    return OP_PENDING;
}

void route_adopt(const struct session *session, struct definition_req *req, const char *vhost,
                 const char *queue, const char *exchange, definition_cb cb)
{
    const struct definition_op call = {evaluate, "queue", vhost, queue, .binding = {.source = exchange}};
    definition_op_start(session, req, &call, cb);
}
