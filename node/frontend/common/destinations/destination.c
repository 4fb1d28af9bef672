/* Runs the calls of destination.h as sequences of the calls of definitions.h, which check the rights.
 *
 * A named subscription's queue has the definition in its attributes, and every consumer repeats the binding.
 * A crash between the two steps thus leaves a subscription that was never confirmed, and that its next
 * consumer completes. */
#include "node/env/limit_usage.h"
#include "node/frontend/common/destinations/address.h"
#include "node/frontend/common/destinations/instructions.h"
#include "node/selector/selector.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "proto/error.h"
#include "proto/queue/binding_filter.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define CLIENT_ID_PREFIX      "amq.flotilla.client-id:"
#define MANAGER               "jms"
#define ATTRIBUTE_DESTINATION MANAGER ".destination"
#define ATTRIBUTE_SELECTOR    MANAGER ".selector"
#define ATTRIBUTE_NO_LOCAL    MANAGER ".no-local"

enum {
    LOOKUPS_MAX = 4, /* Limits a call whose queue other clients replace again and again. */
    ORIGIN_PART_SIZE = 16,
};

struct temporary_topic {
    struct list node;
    char name[TEMPORARY_TOPIC_SIZE];
};

struct destinations {
    const struct session *session;
    struct session privileged; /* The same connection with every right, to claim the client id. */
    char vhost[QUEUE_NAME_MAX + 1];
    char *client_id; /* May be NULL. */
    bool has_unique_id;
    /* A hash of the client id, followed by a random part for the connection. A durable subscription outlives
     * the connection, so its no-local compares only the first part. */
    char origin[2 * ORIGIN_PART_SIZE + 1];
    struct record_header origin_header;
    struct list ops, subscriptions, topics;
    unsigned op_count, topic_count;
};

struct open_subscription {
    struct destination_subscription base;
    struct destinations *all;
    struct list node;
    bool owns_queue;
};

struct destination_op {
    struct destinations *all;    /* NULL after destinations_close. */
    struct destination_req *req; /* NULL if no caller waits. */
    destination_cb cb;
    struct list node;
    struct env *env;
    struct env_task task;
    struct error error;                                  /* Of the last step, and then of the call. */
    void (*next)(struct destination_op *op, int status); /* Continues after the pending step. */
    struct definition_req definition;
    struct inspect_req inspection;

    struct destination destination;
    char queue[QUEUE_NAME_MAX + 1];
    uint64_t queue_id;
    unsigned lookups;
    bool is_consumer, is_temporary, reads_streams;
    bool owns_queue; /* The queue is exclusive, and must be deleted unless the caller gets it. */
    bool is_named, has_destination, is_durable, is_shared, is_no_local, never_replaces;
    bool is_own; /* No other client consumes from the subscription alongside this one. */
    char selector[SELECTOR_TEXT_MAX + 1];

    /* The arguments of the pending step. */
    char address[DESTINATION_TEXT_SIZE], key[QUEUE_NAME_MAX + 1], origin[2 * ORIGIN_PART_SIZE + 1];
    char vhost[QUEUE_NAME_MAX + 1];
    struct queue_setting settings[7], attributes[3];
    struct record_header arguments[5];
    struct binding_meta binding;
};

static void write_random(const struct destinations *all, size_t digits, char *text)
{
    unsigned char random[16];
    env_random_bytes(all->session->service->env, random, sizeof random);
    write_digest(random, sizeof random, digits, text);
}

/* ---- running a call ---- */

static struct destination_op *op_create(struct destinations *all, struct destination_req *req,
                                        destination_cb cb)
{
    struct destination_op *op = memory_zalloc(sizeof *op);
    op->all = all;
    op->req = req;
    op->cb = cb;
    op->env = all->session->service->env;
    op->definition.data = op->inspection.data = op;
    strcpy(op->vhost, all->vhost);
    list_push(&all->ops, &op->node);
    all->op_count++;
    if (req != NULL)
        req->op = op;
    return op;
}

static void delete_own_queue(struct destinations *all, const char *name);

static struct destination_subscription *subscription_create(const struct destination_op *op)
{
    struct open_subscription *s = memory_zalloc(sizeof *s);
    s->all = op->all;
    s->owns_queue = op->owns_queue;
    s->base.queue_id = op->queue_id;
    strcpy(s->base.queue, op->queue);
    s->base.is_exclusive = op->is_named && !op->is_shared;
    s->base.destination = op->destination;
    if (destination_is_queue(&op->destination) && op->selector[0] != '\0')
        s->base.selector = memory_strdup(op->selector);
    list_push(&op->all->subscriptions, &s->node);
    return &s->base;
}

static void on_finished(struct env_task *task)
{
    struct destination_op *op = container_of(task, struct destination_op, task);
    struct destination_req *req = op->req;
    int status = op->error.code;
    if (op->all != NULL) {
        list_remove(&op->node);
        op->all->op_count--;
        if (op->owns_queue && (status != 0 || req == NULL))
            delete_own_queue(op->all, op->queue);
        if (op->is_temporary && !op->owns_queue && req == NULL)
            destination_delete_temporary(op->all, &op->destination);
    }

    if (req != NULL) {
        req->op = NULL;
        req->subscription = status == 0 && op->is_consumer ? subscription_create(op) : NULL;
        req->destination = op->destination;
        req->error = &op->error;
        op->cb(req, status);
    }
    free(op);
}

/* The explanation of an error is in `op->error`. */
static void finish(struct destination_op *op, int status)
{
    op->error.code = status;
    env_defer(op->env, &op->task, on_finished);
}

__attribute__((format(printf, 3, 4))) static void fail(struct destination_op *op, int status,
                                                       const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    error_vset(&op->error, status, format, arguments);
    va_end(arguments);
    finish(op, status);
}

/* Returns NULL if it has rejected the call. */
static struct destination_op *op_start(struct destinations *all, struct destination_req *req,
                                       destination_cb cb)
{
    struct destination_op *op = op_create(all, req, cb);
    if (limit_admits(op->env, LIMIT_DESTINATION_REQUESTS, all->op_count))
        return op;
    fail(op, ERR_OVERLOADED, "%s", limit_message(op->env, LIMIT_DESTINATION_REQUESTS));
    return NULL;
}

static void resume(struct destination_op *op, int status)
{
    if (op->all == NULL)
        free(op);
    else
        op->next(op, status);
}

static void on_defined(struct definition_req *req, int status)
{
    struct destination_op *op = req->data;
    error_copy(&op->error, req->error);
    resume(op, status);
}

static void on_inspected(struct inspect_req *req, int status)
{
    struct destination_op *op = req->data;
    error_copy(&op->error, req->error);
    resume(op, status);
}

void destination_req_stop(struct destination_req *req)
{
    if (req->op != NULL)
        req->op->req = NULL;
    req->op = NULL;
}

/* ---- steps ---- */

typedef void (*step_cb)(struct destination_op *op, int status);

static void find_queue(struct destination_op *op, enum acl_operation right, step_cb next)
{
    op->next = next;
    if (op->lookups++ == LOOKUPS_MAX)
        fail(op, ERR_IN_USE, "other clients keep replacing queue '%s'; try again", op->queue);
    else
        queue_find(op->all->session, &op->definition, op->vhost, op->queue, right, on_defined);
}

/* An empty `queue` selects an exclusive queue with a generated name. */
static void declare_queue(struct destination_op *op, step_cb next)
{
    struct queue_declaration d = {op->vhost, op->queue, op->settings, .is_exclusive = op->queue[0] == '\0'};
    struct queue_setting *s = op->settings;
    if (op->is_named) {
        op->attributes[0] = (struct queue_setting){ATTRIBUTE_DESTINATION, op->address};
        op->attributes[1] = (struct queue_setting){ATTRIBUTE_SELECTOR, op->selector};
        op->attributes[2] = (struct queue_setting){ATTRIBUTE_NO_LOCAL, op->is_no_local ? "true" : "false"};
        d.management = (struct management){MANAGER, 0, op->attributes, 3};
        d.compared_attribute_count = 3;
    } else if (d.is_exclusive) {
        d.management = (struct management){.manager = MANAGER, .rules = RULE_ENDS_WHEN_STALLED};
    } else if (op->destination.routing_key[0] != '\0') {
        destination_binding(&op->destination, op->key);
        d.topic_key = op->key;
    }
    *s++ = (struct queue_setting){"priorities", "10"};
    *s++ = (struct queue_setting){"default-priority", "4"};
    *s++ = (struct queue_setting){"backoff-on", "none"};
    *s++ = (struct queue_setting){"consumer-timeout", "none"}; /* ActiveMQ has no deadline. */
    bool is_volatile = op->is_named && !op->is_durable;
    if (is_volatile) { /* `expires` covers a crash before the first consumer. */
        *s++ = (struct queue_setting){"auto-delete", "true"};
        *s++ = (struct queue_setting){"expires", "60s"};
    }
    if (is_volatile || d.is_exclusive) /* A dead-letter queue would outlive it. */
        *s++ = (struct queue_setting){"dead-letter", "drop"};
    d.setting_count = (size_t)(s - op->settings);
    op->next = next;
    queue_declare(op->all->session, &op->definition, &d, on_defined);
}

static void add_argument(struct destination_op *op, const char *name, const char *value)
{
    op->arguments[op->binding.argument_count++] =
        (struct record_header){name, strlen(name), (const unsigned char *)value, strlen(value)};
}

static void bind_queue(struct destination_op *op, step_cb next)
{
    op->binding = (struct binding_meta){destination_binding(&op->destination, op->key), op->queue,
                                        .routing_key = op->key, .arguments = op->arguments};
    if (!destination_is_queue(&op->destination) && op->selector[0] != '\0')
        add_argument(op, BINDING_FILTER, op->selector);
    if (op->is_no_local) {
        memcpy(op->origin, op->all->origin, op->is_durable ? ORIGIN_PART_SIZE : 2 * ORIGIN_PART_SIZE);
        add_argument(op, BINDING_NO_LOCAL, op->origin);
    }
    if (op->is_named) { /* Another client may replace the queue before the binding reaches it. */
        add_argument(op, BINDING_CONDITION_PREFIX ATTRIBUTE_DESTINATION, op->address);
        add_argument(op, BINDING_CONDITION_PREFIX ATTRIBUTE_SELECTOR, op->selector);
        add_argument(op, BINDING_CONDITION_PREFIX ATTRIBUTE_NO_LOCAL, op->is_no_local ? "true" : "false");
    }
    op->next = next;
    binding_add(op->all->session, &op->definition, op->vhost, &op->binding, on_defined);
}

static void delete_if_unused(struct destination_op *op, step_cb next)
{
    op->next = next;
    queue_delete_under(op->all->session, &op->inspection, op->definition.queue_id,
                       IF_UNUSED | (op->is_own ? IGNORING_LOST_CONSUMERS : 0u), on_inspected);
}

/* After a failure, the queue still ends with the connection. */
static void delete_own_queue(struct destinations *all, const char *name)
{
    struct destination_op *op = op_create(all, NULL, NULL);
    op->next = finish;
    queue_delete(all->session, &op->definition, op->vhost, strcpy(op->queue, name), on_defined);
}

/* ---- the connection ---- */

struct destinations *destinations_open(const struct session *session, const char *vhost)
{
    struct destinations *all = memory_zalloc(sizeof *all);
    all->session = session;
    snprintf(all->vhost, sizeof all->vhost, "%s", vhost);
    write_random(all, 2 * ORIGIN_PART_SIZE, all->origin);
    all->origin_header = (struct record_header){HEADER_ORIGIN, strlen(HEADER_ORIGIN),
                                                (const unsigned char *)all->origin, 2 * ORIGIN_PART_SIZE};
    list_init(&all->ops);
    list_init(&all->subscriptions);
    list_init(&all->topics);
    return all;
}

static void subscription_destroy(struct open_subscription *s)
{
    list_remove(&s->node);
    free((void *)s->base.selector);
    free(s);
}

void destinations_close(struct destinations *all)
{
    while (!list_empty(&all->ops)) {
        struct destination_op *op = LIST_ITEM(list_first(&all->ops), struct destination_op, node);
        list_remove(&op->node);
        op->all = NULL;
        if (op->req != NULL)
            destination_req_stop(op->req);
        async_cancel(&op->definition.async);
        async_cancel(&op->inspection.async);
        if (!async_is_pending(&op->definition.async) && !async_is_pending(&op->inspection.async)) {
            env_task_stop(op->env, &op->task);
            free(op);
        }
    }
    while (!list_empty(&all->subscriptions))
        subscription_destroy(LIST_ITEM(list_first(&all->subscriptions), struct open_subscription, node));
    while (!list_empty(&all->topics)) {
        struct temporary_topic *t = LIST_ITEM(list_first(&all->topics), struct temporary_topic, node);
        list_remove(&t->node);
        free(t);
    }
    limit_report(all->session->service->env, LIMIT_TEMPORARY_TOPICS, all, 0);
    queues_end_session(all->session);
    free(all->client_id);
    free(all);
}

static void on_client_id_claimed(struct destination_op *op, int status)
{
    if (status == ERR_QUEUE_LOCKED)
        fail(op, ERR_IN_USE, "another connection has the client id '%.200s'; close it, or use another id",
             op->all->client_id);
    else
        finish(op, status);
}

/* An exclusive queue claims the id, so it ends with the connection or its node. The claim needs no right. A
 * user who may not read the subscriptions of the id claims it only among its own connections, and thus cannot
 * lock out their owner. */
void destinations_set_client_id(struct destinations *all, struct destination_req *req, const char *client_id,
                                bool is_unique, destination_cb cb)
{
    struct destination_op *op = op_create(all, req, cb);
    char digest[ORIGIN_PART_SIZE + 1];
    free(all->client_id);
    all->client_id = client_id[0] != '\0' ? memory_strdup(client_id) : NULL;
    all->has_unique_id = is_unique;
    if (all->client_id != NULL) {
        write_digest(client_id, strlen(client_id), ORIGIN_PART_SIZE, digest);
        memcpy(all->origin, digest, ORIGIN_PART_SIZE);
    }
    if (all->client_id == NULL || !is_unique) {
        finish(op, 0);
        return;
    }
    compose_queue_name(CLIENT_SUBSCRIPTION_PREFIX, NULL, client_id, "", op->queue);
    bool is_entitled = permits_in_vhost(all->session, ACL_READ, ACL_QUEUE, all->vhost, op->queue);
    compose_queue_name(CLIENT_ID_PREFIX, is_entitled ? NULL : all->session->user, client_id, "", op->queue);
    all->privileged = *all->session;
    all->privileged.is_internal = true;
    op->next = on_client_id_claimed;
    queue_declare(&all->privileged, &op->definition,
                  &(struct queue_declaration){op->vhost, op->queue, .is_exclusive = true}, on_defined);
}

/* ---- queues, for senders and for consumers ---- */

static void on_queue_ready(struct destination_op *op, int status)
{
    op->queue_id = op->definition.queue_id;
    const struct queue_meta *q = view_opened_queue(op->all->session->service, op->queue_id);
    if (status != 0 || !op->is_consumer)
        finish(op, status);
    else if (q != NULL && q->storage == QUEUE_STREAM && !op->reads_streams)
        fail(op, ERR_UNSUPPORTED,
             "queue '%s' is a stream, which this protocol can only send to; attach a queue to its topic, and "
             "receive from that",
             op->queue);
    else if (op->destination.routing_key[0] != '\0')
        bind_queue(op, finish);
    else
        finish(op, 0);
}

static void on_queue_found(struct destination_op *op, int status)
{
    const bool is_missing = status == ERR_UNKNOWN_QUEUE && !op->destination.must_exist;
    const struct instruction *special = instruction_find(IN_NEW_SOURCE, op->queue, strlen(op->queue));
    if (is_missing && destination_may_be_gone(&op->destination))
        finish(op, op->is_consumer ? status : 0);
    else if (is_missing && op->is_consumer && special != NULL)
        fail(op, status, "no queue '%s': %s", op->queue, special->text);
    else if (is_missing)
        declare_queue(op, on_queue_ready);
    else /* Any connection may send to an exclusive queue. */
        on_queue_ready(op, status == ERR_QUEUE_LOCKED && !op->is_consumer ? 0 : status);
}

static void open_queue(struct destination_op *op)
{
    strcpy(op->queue, op->destination.name);
    find_queue(op, op->is_consumer ? ACL_READ : ACL_WRITE, on_queue_found);
}

/* ---- sending ---- */

bool destination_is_ready(const struct destinations *all, const struct destination *d)
{
    if (!destination_is_queue(d))
        return !destination_is_pattern(d);
    return view_has_queue(all->session->service, all->vhost, d->name) || destination_is_reply(d) ||
           destination_may_be_gone(d);
}

void destination_prepare(struct destinations *all, struct destination_req *req, const struct destination *d,
                         destination_cb cb)
{
    struct destination_op *op = op_start(all, req, cb);
    struct publication route;
    if (op == NULL)
        return;
    op->destination = *d;
    destination_route(&op->destination, &route);
    if (destination_is_reply(d)) {
        finish(op, 0);
    } else if (destination_is_queue(d)) {
        open_queue(op);
    } else if (destination_is_pattern(d)) {
        fail(op, ERR_UNSUPPORTED, "cannot send to topic '%s', which has a wildcard; name one topic", d->name);
    } else if (authorize_exchange(all->session, NULL, ACL_WRITE, all->vhost, route.exchange) != 0) {
        fail(op, ERR_EXCHANGE_DENIED, "user %s lacks the right to write on exchange '%s' in vhost '%s'",
             all->session->user, route.exchange, all->vhost);
    } else {
        op->next = finish;
        exchange_find(all->session, &op->definition, op->vhost, route.exchange, on_defined);
    }
}

const struct record_header *destination_origin(const struct destinations *all, const struct destination *d)
{
    return destination_is_queue(d) ? NULL : &all->origin_header;
}

/* ---- temporary destinations ---- */

static bool take_own_queue(struct destination_op *op, int status)
{
    op->owns_queue = status == 0;
    op->queue_id = op->definition.queue_id;
    strcpy(op->queue, op->definition.name);
    return op->owns_queue;
}

static void on_temporary_declared(struct destination_op *op, int status)
{
    if (take_own_queue(op, status))
        strcpy(op->destination.name, op->queue);
    finish(op, status);
}

static struct temporary_topic *find_temporary_topic(const struct destinations *all, const char *name)
{
    LIST_FOR_EACH (node, &all->topics) {
        struct temporary_topic *t = LIST_ITEM(node, struct temporary_topic, node);
        if (strcmp(t->name, name) == 0)
            return t;
    }
    return NULL;
}

void destination_create_temporary(struct destinations *all, struct destination_req *req,
                                  enum destination_kind kind, destination_cb cb)
{
    struct destination_op *op = op_start(all, req, cb);
    if (op == NULL)
        return;
    op->is_temporary = true;
    op->destination.kind = kind;
    if (destination_is_queue(&op->destination)) {
        op->destination = (struct destination){.kind = DESTINATION_TEMPORARY_QUEUE};
        declare_queue(op, on_temporary_declared);
    } else if (!limit_admits(op->env, LIMIT_TEMPORARY_TOPICS, all->topic_count + 1)) {
        fail(op, ERR_OVERLOADED, "%s", limit_message(op->env, LIMIT_TEMPORARY_TOPICS));
    } else {
        struct temporary_topic *t = memory_zalloc(sizeof *t);
        temporary_topic_name(all->session, t->name);
        list_push(&all->topics, &t->node);
        limit_report(all->session->service->env, LIMIT_TEMPORARY_TOPICS, all, ++all->topic_count);
        op->destination.kind = DESTINATION_TEMPORARY_TOPIC;
        strcpy(op->destination.name, t->name);
        finish(op, 0);
    }
}

void destination_delete_temporary(struct destinations *all, const struct destination *d)
{
    struct temporary_topic *t;
    if (d->kind == DESTINATION_TEMPORARY_QUEUE) {
        const struct queue_meta *q;
        if (view_queue_by_name(all->session, all->vhost, d->name, &q) && q != NULL &&
            q->owner.session_id != 0 && queue_check_owner(all->session, q) == 0)
            delete_own_queue(all, d->name);
    } else if (d->kind == DESTINATION_TEMPORARY_TOPIC && (t = find_temporary_topic(all, d->name)) != NULL) {
        list_remove(&t->node);
        limit_report(all->session->service->env, LIMIT_TEMPORARY_TOPICS, all, --all->topic_count);
        free(t);
    }
}

/* ---- subscriptions with a name ---- */

static const char *attribute_of(const struct queue_meta *q, const char *name)
{
    const char *value = management_attribute(&q->management, name);
    return value != NULL ? value : "";
}

static bool has_same_definition(const struct destination_op *op, const struct queue_meta *q)
{
    return strcmp(attribute_of(q, ATTRIBUTE_DESTINATION), op->address) == 0 &&
           strcmp(attribute_of(q, ATTRIBUTE_SELECTOR), op->selector) == 0 &&
           (strcmp(attribute_of(q, ATTRIBUTE_NO_LOCAL), "true") == 0) == op->is_no_local;
}

/* Returns false if the queue is not a subscription. */
static bool adopt_definition(struct destination_op *op, const struct queue_meta *q)
{
    snprintf(op->address, sizeof op->address, "%s", attribute_of(q, ATTRIBUTE_DESTINATION));
    snprintf(op->selector, sizeof op->selector, "%s", attribute_of(q, ATTRIBUTE_SELECTOR));
    op->is_no_local = strcmp(attribute_of(q, ATTRIBUTE_NO_LOCAL), "true") == 0;
    return destination_parse(op->address, strlen(op->address), DESTINATION_TOPIC, &op->destination, NULL) ==
           0;
}

static void on_subscription_found(struct destination_op *op, int status);

static void find_subscription(struct destination_op *op, int status)
{
    if (status == 0)
        find_queue(op, ACL_READ, on_subscription_found);
    else
        finish(op, status);
}

static void on_subscription_bound(struct destination_op *op, int status)
{
    if (status == ERR_UNKNOWN_QUEUE || status == ERR_DEFINITION_DIFFERS ||
        (status == 0 && view_opened_queue(op->all->session->service, op->queue_id) == NULL))
        find_subscription(op, 0);
    else
        finish(op, status);
}

static void on_subscription_declared(struct destination_op *op, int status)
{
    op->queue_id = op->definition.queue_id;
    if (status == 0)
        bind_queue(op, on_subscription_bound);
    else
        find_subscription(op, status == ERR_DEFINITION_DIFFERS ? 0 : status);
}

static void on_former_deleted(struct destination_op *op, int status)
{
    if (status == 0 || status == ERR_UNKNOWN_QUEUE)
        declare_queue(op, on_subscription_declared);
    else if (status == ERR_IN_USE)
        fail(op, status, "subscription '%s' has a consumer with another topic or selector; close that first",
             op->queue);
    else
        finish(op, status);
}

/* The old messages are deleted only if the user may create the replacement. */
static void replace_subscription(struct destination_op *op)
{
    const struct session *session = op->all->session;
    const char *exchange = destination_binding(&op->destination, op->key);
    if (authorize_queue(session, NULL, ACL_CREATE, op->vhost, op->queue) != 0 ||
        authorize_queue(session, NULL, ACL_WRITE, op->vhost, op->queue) != 0 ||
        authorize_exchange(session, NULL, ACL_READ, op->vhost, exchange) != 0)
        fail(
            op, ERR_QUEUE_DENIED,
            "user %s may not replace subscription '%s', which needs create, write and delete on it, and read "
            "on its exchange",
            session->user, op->queue);
    else
        delete_if_unused(op, on_former_deleted);
}

static void on_subscription_found(struct destination_op *op, int status)
{
    const struct queue_meta *q = view_opened_queue(op->all->session->service, op->definition.queue_id);
    if (status == ERR_UNKNOWN_QUEUE && op->has_destination)
        declare_queue(op, on_subscription_declared);
    else if (status != 0 || q == NULL)
        find_subscription(op, status);
    else if (!management_is_by(&q->management, MANAGER) || (!op->has_destination && !adopt_definition(op, q)))
        fail(op, ERR_DEFINITION_DIFFERS, "queue '%s' is not a subscription; delete it, or use another name",
             op->queue);
    else if (!has_same_definition(op, q) && op->never_replaces)
        fail(op, ERR_DEFINITION_DIFFERS,
             "subscription '%s' has another topic or selector; use another name, or delete it", op->queue);
    else if (!has_same_definition(op, q))
        replace_subscription(op);
    else if (op->is_durable)
        on_subscription_declared(op, 0);
    else /* The queue may be about to end with its last consumer. */
        declare_queue(op, on_subscription_declared);
}

/* Returns false if it has failed the call. */
static bool name_subscription(struct destination_op *op, const char *name, bool is_global)
{
    const char *client_id = is_global ? NULL : op->all->client_id;
    if (name == NULL || name[0] == '\0' || (!is_global && client_id == NULL)) {
        fail(op, ERR_INVALID_ARGUMENT, "a durable or shared subscription needs a name%s",
             is_global ? "" : ", and a connection with a client id");
        return false;
    }
    compose_queue_name(is_global ? GLOBAL_SUBSCRIPTION_PREFIX : CLIENT_SUBSCRIPTION_PREFIX, client_id, name,
                       op->is_durable ? "durable" : "shared", op->queue);
    op->is_named = true;
    op->is_own = !is_global && (!op->is_shared || op->all->has_unique_id);
    return true;
}

static void on_found_for_deletion(struct destination_op *op, int status)
{
    if (status == 0)
        delete_if_unused(op, finish);
    else
        finish(op, status);
}

void subscription_delete(struct destinations *all, struct destination_req *req, const char *name,
                         bool is_global, bool is_shared, destination_cb cb)
{
    struct destination_op *op = op_start(all, req, cb);
    if (op == NULL)
        return;
    op->is_durable = true;
    op->is_shared = is_shared;
    if (name_subscription(op, name, is_global))
        find_queue(op, ACL_DELETE, on_found_for_deletion);
}

/* ---- receiving ---- */

static void on_private_queue_declared(struct destination_op *op, int status)
{
    if (take_own_queue(op, status))
        bind_queue(op, finish);
    else
        finish(op, status);
}

/* Returns false if it has failed the call. */
static bool take_selector(struct destination_op *op, const char *text)
{
    struct selector *selector = NULL;
    if (text == NULL || text[strspn(text, " \t\r\n")] == '\0')
        return true;

    int status = selector_compile_as(SELECTOR_JMS, text, &selector, &op->error);
    selector_destroy(selector);
    if (status != 0) {
        error_wrap(&op->error, "invalid selector");
        finish(op, status);
        return false;
    }

    snprintf(op->selector, sizeof op->selector, "%s", text);
    return true;
}

void subscription_open(struct destinations *all, struct destination_req *req,
                       const struct subscription_options *options, destination_cb cb)
{
    const struct destination *d = options->destination;
    struct destination_op *op = op_start(all, req, cb);
    if (op == NULL || !take_selector(op, options->selector))
        return;
    op->is_consumer = true;
    op->reads_streams = options->reads_streams;
    op->has_destination = d != NULL;
    if (d != NULL) {
        op->destination = *d;
        destination_format(d, op->address);
    }
    if (d != NULL && destination_is_queue(d)) {
        open_queue(op);
        return;
    }
    op->is_durable = options->is_durable || d == NULL;
    op->is_shared = options->is_shared;
    op->is_no_local = options->is_no_local;
    op->never_replaces = options->never_replaces;
    bool is_temporary = d != NULL && d->kind == DESTINATION_TEMPORARY_TOPIC;
    if (is_temporary && find_temporary_topic(all, d->name) == NULL)
        fail(op, ERR_QUEUE_LOCKED,
             "only the connection that has created temporary topic '%s' can subscribe to it", d->name);
    else if (is_temporary && op->is_durable)
        fail(op, ERR_INVALID_ARGUMENT, "a temporary topic cannot have a durable subscription");
    else if (op->is_no_local && (op->is_shared || (op->is_durable && options->is_global)))
        fail(op, ERR_UNSUPPORTED, "no-local needs a subscription that belongs to one client");
    else if (!op->is_durable && !op->is_shared)
        declare_queue(op, on_private_queue_declared);
    else if (name_subscription(op, options->name, options->is_global))
        find_subscription(op, 0);
}

void subscription_release(struct destination_subscription *base)
{
    struct open_subscription *s = container_of(base, struct open_subscription, base);
    if (s->owns_queue)
        delete_own_queue(s->all, base->queue);
    subscription_destroy(s);
}
