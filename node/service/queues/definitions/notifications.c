#include "node/service/queues/definitions/notifications.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/service/queues/definitions/delivery_policy.h"
#include "node/service/queues/result_address.h"
#include "node/service/removal/removal.h"
#include "proto/error.h"
#include <sodium.h>
#include <stdio.h>
#include <string.h>

static const struct exchange_meta *topic_of(const struct metadata *m, const char *vhost, const char *name)
{
    const struct exchange_meta *e = metadata_exchange(m, vhost, name);
    return e != NULL && e->type == EXCHANGE_NOTIFICATION ? e : NULL;
}

static void write_digest(const char *text, char hex[SUBSCRIPTION_TOKEN_SIZE])
{
    unsigned char digest[SUBSCRIPTION_TOKEN_SIZE / 2];
    crypto_generichash(digest, sizeof digest, (const unsigned char *)text, strlen(text), NULL, 0);
    sodium_bin2hex(hex, SUBSCRIPTION_TOKEN_SIZE, digest, sizeof digest);
}

/* ---- topics ---- */

static int find_topic(struct definition_op *op, enum acl_operation operation,
                      const struct exchange_meta **topic)
{
    int rc = op_require(op, operation, ACL_EXCHANGE, op->name);
    *topic = topic_of(op_metadata(op), op->vhost, op->name);
    return rc != 0 || *topic != NULL ? rc : op_missing(op, ERR_UNKNOWN_EXCHANGE, op->name);
}

static int evaluate_find_topic(struct definition_op *op)
{
    const struct exchange_meta *topic;
    return find_topic(op, op->operation, &topic);
}

void notification_topic_find(const struct session *session, struct definition_req *req, const char *topic,
                             enum acl_operation operation, definition_cb cb)
{
    const struct definition_op call = {evaluate_find_topic, "exchange", VHOST_DEFAULT, topic,
                                       .operation = operation};
    definition_op_start(session, req, &call, cb);
}

/* ---- the queues of HTTP subscriptions ---- */

void subscription_name_queue(const char *topic, const char *url, char name[QUEUE_NAME_MAX + 1])
{
    char id[SUBSCRIPTION_ID_SIZE], digest[SUBSCRIPTION_TOKEN_SIZE];
    write_digest(url, digest);
    subscription_id(topic, digest, id);
    snprintf(name, QUEUE_NAME_MAX + 1, SUBSCRIPTION_QUEUE_PREFIX "%.18s", topic, id);
}

struct own_queue_search {
    const char *topic;
    const struct queue_meta *found;
};

static void note_own_queue(void *data, const struct queue_meta *q)
{
    struct own_queue_search *search = data;
    const char *topic = q != NULL ? q->settings.subscription_of : NULL;
    if (topic != NULL && strcmp(topic, search->topic) == 0)
        search->found = q;
}

static void on_removed(struct cluster_op *change)
{
    access_change_end(((struct definition_op *)change->data)->audit, change->status);
    if (change->status == ERR_UNKNOWN_QUEUE)
        change->status = 0;
    op_on_step(change);
}

int op_delete_subscription_queue(struct definition_op *op, const char *name)
{
    char prefix[QUEUE_NAME_MAX + 1], scoped[ACL_SCOPED_NAME_SIZE];
    struct own_queue_search search = {op->name, NULL};
    snprintf(prefix, sizeof prefix, SUBSCRIPTION_QUEUE_PREFIX, op->name);
    if (name != NULL)
        note_own_queue(&search, metadata_queue(op_metadata(op), op->vhost, name));
    else
        metadata_each_queue_with_prefix(op_metadata(op), op->vhost, prefix, note_own_queue, &search);
    if (search.found == NULL)
        return 0;
    acl_scoped_name(op->vhost, search.found->name, scoped);
    op->audit = access_change_begin(op->session, "delete-queue", "queue", scoped, "");
    removal_start(op->service, &op->change,
                  &(struct removal_spec){REMOVE_QUEUE, search.found->id, .session = op->session}, on_removed);
    return OP_PENDING;
}

/* ---- the queue in which a FIFO topic keeps its originals ---- */

void fifo_topic_name_queue(const char *topic, char name[QUEUE_NAME_MAX + 1])
{
    char id[SUBSCRIPTION_ID_SIZE];
    subscription_id(topic, "", id);
    snprintf(name, QUEUE_NAME_MAX + 1, INTERNAL_QUEUE_PREFIX ORIGINALS_QUEUE_PREFIX "%.18s", topic, id);
}

static bool start_deleting_originals(struct definition_op *op, void (*cb)(struct cluster_op *change))
{
    char name[QUEUE_NAME_MAX + 1];
    fifo_topic_name_queue(op->name, name);
    const struct queue_meta *q = metadata_queue(op_metadata(op), op->vhost, name);
    if (q == NULL)
        return false;
    removal_start(op->service, &op->change,
                  &(struct removal_spec){REMOVE_QUEUE, q->id, .cause = REMOVAL_EXCHANGE_DELETED}, cb);
    return true;
}

static void on_leftover_deleted(struct cluster_op *change)
{
    if (change->status == ERR_UNKNOWN_QUEUE)
        change->status = 0;
    op_on_step(change);
}

int op_delete_former_originals(struct definition_op *op)
{
    return start_deleting_originals(op, on_leftover_deleted) ? OP_PENDING : 0;
}

static void on_originals_deleted(struct cluster_op *change)
{
    change->status = 0; /* The topic is gone in any case. */
    op_on_changed(change);
}

/* While the topic exists, a publisher would create the queue again. */
void op_on_exchange_deleted(struct cluster_op *change)
{
    if (change->status != 0 || !start_deleting_originals(change->data, on_originals_deleted))
        op_on_changed(change);
}

/* ---- subscriptions ---- */

static bool is_new_argument(const struct subscription *s, const struct subscription *former,
                            enum subscription_argument i)
{
    return s->arguments[i] != NULL && (former == NULL || former->arguments[i] == NULL ||
                                       strcmp(s->arguments[i], former->arguments[i]) != 0);
}

/* The queue of an HTTP subscription carries out these attributes. SNS's actions set it up, but a plain
 * binding does not. */
static int check_own_queue(struct definition_op *op, const struct subscription *s)
{
    char target[QUEUE_NAME_MAX + 1];
    struct delivery_policy policy;
    const struct queue_meta *q = s->is_http ? op_queue(op, s->queue) : NULL;
    if (q == NULL)
        return 0;
    const struct subscription *former = metadata_subscription(op_metadata(op), op->vhost, s->topic, s->queue);
    queue_dead_letter_name(q->name, &q->settings, target);
    if (is_new_argument(s, former, SUBSCRIPTION_REDRIVE) &&
        (q->settings.dead_letter != DEAD_LETTER_QUEUE || strcmp(target, s->dead_letter_queue) != 0))
        return op_fail(op, ERR_INVALID_ARGUMENT,
                       "RedrivePolicy: first give queue '%s' dead-letter=queue and dead-letter-queue=%s",
                       q->name, s->dead_letter_queue);
    (void)delivery_policy_parse(&policy, s->arguments[SUBSCRIPTION_DELIVERY], NULL);
    if (is_new_argument(s, former, SUBSCRIPTION_DELIVERY) && policy.rate != 0 &&
        (q->settings.rate == QUEUE_NO_LIMIT || q->settings.rate > policy.rate))
        return op_fail(op, ERR_INVALID_ARGUMENT, "DeliveryPolicy: first give queue '%s' rate=%d", q->name,
                       policy.rate);
    return 0;
}

int op_check_subscription(struct definition_op *op, const struct binding_meta *binding)
{
    struct error error;
    struct subscription *s = subscription_check(op->vhost, binding, &error);
    if (s == NULL)
        return op_fail(op, ERR_INVALID_ARGUMENT, "%s", error_describe(&error));

    int rc = s->dead_letter_queue != NULL ? op_require(op, ACL_WRITE, ACL_QUEUE, s->dead_letter_queue) : 0;
    if (rc == 0 && !topic_admits_receiver(op->service, op->vhost, s->topic, strcmp(s->protocol, "http") != 0))
        rc = op_fail(op, ERR_EXCHANGE_DENIED,
                     "the Policy of topic '%s' denies the action Receive to the protocol %s", s->topic,
                     s->protocol);
    if (rc == 0)
        rc = check_own_queue(op, s);

    subscription_destroy(s);
    return rc;
}

/* It selects by the id, or else by the token's digest. */
struct subscription_search {
    const char *id, *digest;
    const struct subscription *found;
};

static void note_subscription(void *data, const struct subscription *s)
{
    struct subscription_search *search = data;
    const char *digest = s->arguments[SUBSCRIPTION_TOKEN_DIGEST];
    if (search->id != NULL ? strcmp(s->id, search->id) == 0
                           : digest != NULL && strcmp(digest, search->digest) == 0)
        search->found = s;
}

static const struct subscription *search_topic(const struct exchange_meta *topic,
                                               struct subscription_search search)
{
    if (topic != NULL)
        metadata_each_subscription(topic, note_subscription, &search);
    return search.found;
}

static int find_subscription(struct definition_op *op, enum acl_operation on_topic,
                             enum acl_operation on_queue, const struct subscription **s)
{
    int rc = op_require(op, on_topic, ACL_EXCHANGE, op->name);
    *s = search_topic(topic_of(op_metadata(op), op->vhost, op->name),
                      (struct subscription_search){.id = op->subscription.id});
    if (rc != 0)
        return rc;
    return *s != NULL
               ? op_require(op, on_queue, ACL_QUEUE, (*s)->queue)
               : op_confirm(op, op_fail(op, ERR_NOT_FOUND, "topic '%s' has no such subscription", op->name));
}

static int evaluate_find(struct definition_op *op)
{
    const struct subscription *s;
    return find_subscription(op, ACL_DESCRIBE, ACL_DESCRIBE, &s);
}

static int submit_changes(struct definition_op *op, const struct subscription *s, const char *operation,
                          const struct record_header *changes, size_t count)
{
    char detail[AUDITED_DETAIL_SIZE];
    snprintf(detail, sizeof detail, "queue=%s", s->queue);
    op_begin_change(op, operation, detail);
    cluster_alter_subscription(op->service->cluster, &op->change, op->vhost,
                               &(struct binding_meta){s->topic, s->queue, false, "", changes, count},
                               op_on_changed);
    return OP_PENDING;
}

static int evaluate_alter(struct definition_op *op)
{
    const struct subscription *s;
    struct record_header arguments[2 * SUBSCRIPTION_ARGUMENTS];
    int rc = find_subscription(op, ACL_READ, ACL_WRITE, &s);
    if (rc != 0)
        return rc;
    if (op->subscription.count > SUBSCRIPTION_ARGUMENTS)
        return op_fail(op, ERR_INVALID_ARGUMENT, "name each argument only once");
    const struct binding_meta present = {s->topic, s->queue,  false,
                                         "",       arguments, subscription_merge(s, NULL, 0, arguments)};
    if ((rc = op_take_over_binding(op, &present)) != 0)
        return rc;
    struct definition_op bind = *op; /* The checks of a binding take it from the call. */
    bind.name = s->queue;
    bind.binding = (struct binding_meta){
        s->topic,  s->queue,
        false,     "",
        arguments, subscription_merge(s, op->subscription.changes, op->subscription.count, arguments)};
    if (metadata_has_binding(op_metadata(op), op->vhost, &bind.binding))
        return op_unchanged(op);
    rc = op_check_new_binding(&bind);
    return rc != 0 ? rc
                   : submit_changes(op, s, "alter-subscription", op->subscription.changes,
                                    op->subscription.count);
}

/* The queue is deleted first, so that a retry finds what a failure has left. */
static int evaluate_remove(struct definition_op *op)
{
    const struct subscription *s;
    struct record_header arguments[SUBSCRIPTION_ARGUMENTS];
    char detail[AUDITED_DETAIL_SIZE];
    int rc = find_subscription(op, ACL_READ, ACL_WRITE, &s);
    if (rc == ERR_NOT_FOUND)
        return op_unchanged(op);
    if (rc != 0 || (rc = op_delete_subscription_queue(op, s->queue)) != 0)
        return rc;
    const struct binding_meta binding = {s->topic, s->queue,  false,
                                         "",       arguments, subscription_merge(s, NULL, 0, arguments)};
    snprintf(detail, sizeof detail, "queue=%s", s->queue);
    op_begin_change(op, "unsubscribe", detail);
    /* After a concurrent change, the binding has other arguments. The next evaluation then finds it again. */
    const struct removal_spec spec = {REMOVE_BINDING, .topic = s->topic, .session = op->session,
                                      .vhost = op->vhost, .binding = &binding};
    removal_start(op->service, &op->change, &spec, on_removed);
    return OP_PENDING;
}

static int evaluate_confirm(struct definition_op *op)
{
    char digest[SUBSCRIPTION_TOKEN_SIZE];
    const char *name = subscription_argument_name(SUBSCRIPTION_PENDING);
    write_digest(op->subscription.token, digest);
    const struct subscription *s = search_topic(topic_of(op_metadata(op), op->vhost, op->name),
                                                (struct subscription_search){.digest = digest});
    if (s == NULL)
        return op_confirm(op, op_fail(op, ERR_NOT_FOUND, "no subscription has this token"));
    memcpy(op->subscription.confirmed_id, s->id, sizeof s->id);
    return s->is_pending ? submit_changes(op, s, "confirm-subscription",
                                          &(struct record_header){name, strlen(name), NULL, 0}, 1)
                         : op_unchanged(op);
}

#define START(function, ...)                                                                                 \
    definition_op_start(                                                                                     \
        session, req,                                                                                        \
        &(struct definition_op){function, "exchange", VHOST_DEFAULT, topic, .subscription = {__VA_ARGS__}},  \
        cb)

void subscription_find(const struct session *session, struct definition_req *req, const char *topic,
                       const char *id, definition_cb cb)
{
    START(evaluate_find, .id = id);
}

void subscription_alter(const struct session *session, struct definition_req *req, const char *topic,
                        const char *id, const struct record_header *changes, size_t count, definition_cb cb)
{
    START(evaluate_alter, .id = id, .changes = changes, .count = count);
}

void subscription_remove(const struct session *session, struct definition_req *req, const char *topic,
                         const char *id, definition_cb cb)
{
    START(evaluate_remove, .id = id);
}

void subscription_confirm(const struct session *session, struct definition_req *req, const char *topic,
                          const char *token, char id[SUBSCRIPTION_ID_SIZE], definition_cb cb)
{
    START(evaluate_confirm, .token = token, .confirmed_id = id);
}

void subscription_new_token(const struct service *s, char token[SUBSCRIPTION_TOKEN_SIZE],
                            char digest[SUBSCRIPTION_TOKEN_SIZE])
{
    unsigned char random[SUBSCRIPTION_TOKEN_SIZE / 2];
    env_random_bytes(s->env, random, sizeof random);
    write_digest(sodium_bin2hex(token, SUBSCRIPTION_TOKEN_SIZE, random, sizeof random), digest);
}

/* ---- views ---- */

const struct exchange_meta *view_notification_topic(const struct session *session, const char *name)
{
    const struct exchange_meta *e = view_exchange(session, VHOST_DEFAULT, name);
    return e != NULL && e->type == EXCHANGE_NOTIFICATION ? e : NULL;
}

static bool is_visible(const struct session *session, const struct subscription *s)
{
    return permits_in_vhost(session, ACL_DESCRIBE, ACL_QUEUE, s->vhost, s->queue);
}

const struct subscription *view_subscription(const struct session *session, const char *topic, const char *id)
{
    const struct subscription *s =
        search_topic(view_notification_topic(session, topic), (struct subscription_search){.id = id});
    return s != NULL && is_visible(session, s) ? s : NULL;
}

struct listing {
    const struct session *session;
    void (*each)(void *data, const struct subscription *s);
    void *data;
};

static void list_subscription(void *data, const struct subscription *s)
{
    const struct listing *l = data;
    if (is_visible(l->session, s))
        l->each(l->data, s);
}

void view_each_subscription(const struct session *session, const struct exchange_meta *topic,
                            void (*each)(void *data, const struct subscription *s), void *data)
{
    metadata_each_subscription(topic, list_subscription, &(struct listing){session, each, data});
}

struct fifo_search {
    const struct metadata *metadata;
    const char *queue;
    bool is_found;
};

static void check_fifo_topic(void *data, const struct exchange_meta *e)
{
    struct fifo_search *s = data;
    /* A period in a topic's name begins ".fifo". */
    if (e->type == EXCHANGE_NOTIFICATION && strchr(e->name, '.') != NULL)
        s->is_found |= metadata_subscription(s->metadata, VHOST_DEFAULT, e->name, s->queue) != NULL;
}

bool view_has_fifo_subscription(const struct session *session, const char *queue)
{
    struct fifo_search s = {view_metadata(session->service), queue, false};
    metadata_each_exchange(s.metadata, VHOST_DEFAULT, check_fifo_topic, &s);
    return s.is_found;
}
