/* Declares, finds and deletes exchanges, and adds and removes bindings; see definitions.h. */
#include "node/cluster/metadata/queues/binding_filter.h"
#include "node/env/limit_usage.h"
#include "node/selector/selector.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/service/queues/definitions/delivery_policy.h"
#include "node/service/queues/definitions/notifications.h"
#include "node/service/removal/removal.h"
#include "node/session/policy_access.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

static int reject_default_exchange(struct definition_op *op)
{
    return op_fail(op, ERR_RESERVED_NAME, "operation not permitted on the default exchange");
}

/* ---- exchanges ---- */

static bool texts_differ(const char *a, const char *b)
{
    return a == NULL || b == NULL ? a != b : strcmp(a, b) != 0;
}

/* An exchange from 1.0.0-rc.1 can have the empty name, for which the same declaration now gives none. */
static const char *alternate_of(const struct exchange_meta *e)
{
    return e->alternate != NULL ? e->alternate : "";
}

/* Returns the name of a property in which the exchanges differ, or NULL if they are equivalent. */
static const char *find_difference(const struct exchange_meta *a, const struct exchange_meta *b)
{
    if (a->type != b->type || a->is_delayed != b->is_delayed)
        return "type";
    if (a->is_internal != b->is_internal)
        return "internal";
    if (a->auto_delete != b->auto_delete)
        return "auto_delete";
    if (strcmp(alternate_of(a), alternate_of(b)) != 0)
        return "alternate-exchange";
    if (texts_differ(a->hash_header, b->hash_header) || texts_differ(a->hash_property, b->hash_property))
        return "hash-header or hash-property";
    if (declarations_are_comparable(a->declaration, b->declaration) &&
        !declarations_equal(a->declaration, b->declaration))
        return "flags or arguments";
    return NULL;
}

static bool check_document(const struct definition_op *op, const struct queue_setting *s, struct error *error)
{
    struct delivery_policy policy;
    if (s->value != NULL && strcmp(s->name, SETTING_DELIVERY_POLICY) == 0)
        return delivery_policy_parse_default(&policy, s->value, error) == 0;
    return s->value == NULL || strcmp(s->name, SETTING_ACCESS_POLICY) != 0 ||
           policy_check_change(op->session, op->vhost,
                               &(struct access_policy){ACCESS_POLICY_TOPIC, op->name, s->value}, error);
}

static bool is_named(const struct queue_setting *set, size_t count, const char *name)
{
    while (count > 0 && strcmp(set[count - 1].name, name) != 0)
        count--;
    return count > 0;
}

/* Checks the settings and the management of the call's exchange. `former` is NULL for a new one. */
static int check_settings(struct definition_op *op, const struct exchange_meta *former)
{
    const struct exchange_meta *e = &op->exchange;
    struct error error;
    struct label_usage usage = {0};
    struct merged_management merged;
    if (e->set_count > QUEUE_SETTINGS_MAX)
        return op_fail(op, ERR_INVALID_CONFIG, "an exchange has at most %d labels", LABELS_MAX);
    for (size_t i = 0; former != NULL && i < former->set_count; i++)
        if (!is_named(e->set, e->set_count, former->set[i].name))
            (void)exchange_setting_check(&usage, former->set[i].name, former->set[i].value, NULL);
    bool is_valid = management_merge(&merged, former != NULL ? &former->management : NULL, &e->management,
                                     RULES_OF_EXCHANGES, &error) == 0;
    for (size_t i = 0; is_valid && i < e->set_count; i++) {
        if (exchange_setting_check(&usage, e->set[i].name, e->set[i].value, &error) != 0)
            return op_fail(op, error.code, "%s", error_describe(&error));
        is_valid = check_document(op, &e->set[i], &error);
    }
    return is_valid ? 0 : op_fail(op, ERR_INVALID_CONFIG, "%s", error_describe(&error));
}

static int create_exchange(struct definition_op *op)
{
    const struct exchange_meta *e = &op->exchange;
    char detail[AUDITED_DETAIL_SIZE];
    int rc = op_check_new_name(op);
    if (rc == 0)
        rc = check_settings(op, NULL);
    if (rc == 0 && e->alternate != NULL)
        rc = op_require(op, ACL_READ, ACL_EXCHANGE, op->name);
    if (rc == 0 && e->alternate != NULL)
        rc = op_require_exchange_target(op, e->alternate, NULL);
    if (rc == 0)
        rc = op_check_matching_time(op, false);
    if (rc == 0)
        rc = op_delete_former_originals(op);
    if (rc != 0)
        return rc;
    snprintf(detail, sizeof(detail), "type=%s%s%s%s", exchange_type_name(e->type),
             e->is_delayed ? " delayed=true" : "", e->alternate != NULL ? " alternate=" : "",
             alternate_of(e));
    management_describe(&e->management, detail, sizeof detail);
    op_begin_creation(op, "create-exchange", detail);
    cluster_create_exchange(op->service->cluster, &op->change, e, op_on_changed);
    return OP_PENDING;
}

static int evaluate_declare(struct definition_op *op)
{
    const struct exchange_meta *e = &op->exchange,
                               *existing = metadata_exchange(op_metadata(op), op->vhost, op->name);
    if (op->name[0] == '\0')
        return reject_default_exchange(op);
    int rc = op_require_declare(op, ACL_EXCHANGE, existing != NULL);
    if (rc != 0)
        return rc;
    if (exchange_type_name(e->type) == NULL)
        return op_fail(op, ERR_INVALID_ARGUMENT, "the type of exchange '%s' must be " EXCHANGE_TYPE_NAMES,
                       op->name);
    if (e->alternate != NULL && strlen(e->alternate) > QUEUE_NAME_MAX)
        return op_fail(op, ERR_INVALID_ARGUMENT, "the name of the alternate exchange has more than %d bytes",
                       QUEUE_NAME_MAX);
    if (e->type == EXCHANGE_NOTIFICATION && op->service->extensions.notifier == NULL)
        return op_fail(op, ERR_UNSUPPORTED, "exchange '%s': " NOTIFIER_MISSING, op->name);
    if (e->alternate != NULL && e->type == EXCHANGE_NOTIFICATION)
        return op_fail(op, ERR_INVALID_ARGUMENT,
                       "exchange '%s': the type " EXCHANGE_NOTIFICATION_NAME
                       " cannot have an alternate exchange; subscribe a queue "
                       "without a filter policy instead",
                       op->name);
    if (exchange_check_hash(e) != NULL)
        return op_fail(op, ERR_INVALID_ARGUMENT, "exchange '%s': %s", op->name, exchange_check_hash(e));
    if (e->type == EXCHANGE_NOTIFICATION ? !notification_topic_name_is_valid(op->name) : e->set_count > 0)
        return op_fail(op, ERR_INVALID_ARGUMENT, "exchange '%s': %s", op->name,
                       e->type == EXCHANGE_NOTIFICATION
                           ? "the type " EXCHANGE_NOTIFICATION_NAME
                             " needs a name of ASCII letters, digits, - and _, which .fifo may follow"
                           : "settings and labels need the type " EXCHANGE_NOTIFICATION_NAME);
    if (existing == NULL)
        return create_exchange(op);
    const char *difference = find_difference(e, existing);
    if (difference == NULL)
        return op_keep_exchange(op, existing);
    return op_confirm(op, op_fail(op, ERR_DEFINITION_DIFFERS,
                                  "exchange '%s' in vhost '%s' already exists, and differs in: %s; declare "
                                  "it as it is, or use another name",
                                  op->name, op->vhost, difference));
}

void exchange_declare(const struct session *session, struct definition_req *req,
                      const struct exchange_meta *exchange, definition_cb cb)
{
    const struct definition_op call = {evaluate_declare, "exchange", exchange->vhost, exchange->name,
                                       .exchange = *exchange};
    definition_op_start(session, req, &call, cb);
}

static int evaluate_alter(struct definition_op *op)
{
    const struct exchange_meta *change = &op->exchange,
                               *e = metadata_exchange(op_metadata(op), op->vhost, op->name);
    char detail[AUDITED_DETAIL_SIZE];
    int rc = op_require(op, ACL_DESCRIBE, ACL_EXCHANGE, op->name);
    if (rc != 0)
        return rc;
    if (e == NULL || e->type != change->type)
        return op_missing(op, ERR_UNKNOWN_EXCHANGE, op->name);
    struct error error;
    for (size_t i = 0; i < change->set_count; i++) /* Resetting an unknown name would have no effect. */
        if (exchange_setting_check(NULL, change->set[i].name, NULL, &error) != 0)
            return op_fail(op, error.code, "%s", error_describe(&error));
    if (queue_settings_difference(e->set, e->set_count, change->set, change->set_count) == NULL &&
        !management_differs(&e->management, &change->management))
        return op_unchanged(op);
    if ((rc = op_require(op, ACL_ALTER, ACL_EXCHANGE, op->name)) != 0 || (rc = check_settings(op, e)) != 0)
        return rc;
    op_describe_settings(change->set, change->set_count, detail);
    management_describe(&change->management, detail, sizeof detail);
    op_begin_change(op, "alter-exchange", detail);
    op->change.management = change->management;
    cluster_alter_exchange(op->service->cluster, &op->change, op->vhost, op->name, change->set,
                           change->set_count, op_on_changed);
    return OP_PENDING;
}

void exchange_alter(const struct session *session, struct definition_req *req,
                    const struct exchange_meta *change, definition_cb cb)
{
    const struct definition_op call = {evaluate_alter, "exchange", change->vhost, change->name,
                                       .exchange = *change};
    definition_op_start(session, req, &call, cb);
}

static int check_exists(struct definition_op *op, const char *name)
{
    return metadata_exchange(op_metadata(op), op->vhost, name) != NULL
               ? 0
               : op_missing(op, ERR_UNKNOWN_EXCHANGE, name);
}

static int evaluate_find(struct definition_op *op)
{
    if (op->name[0] == '\0')
        return 0;
    int rc = op_require(op, ACL_DESCRIBE, ACL_EXCHANGE, op->name);
    return rc != 0 ? rc : check_exists(op, op->name);
}

void exchange_find(const struct session *session, struct definition_req *req, const char *vhost,
                   const char *name, definition_cb cb)
{
    const struct definition_op call = {evaluate_find, "exchange", vhost, .name = name};
    definition_op_start(session, req, &call, cb);
}

static int evaluate_delete(struct definition_op *op)
{
    if (op->name[0] == '\0')
        return reject_default_exchange(op);
    if (strncmp(op->name, RESERVED_PREFIX, strlen(RESERVED_PREFIX)) == 0)
        return op_fail(op, ERR_RESERVED_NAME, "deletion of system exchange '%s' in vhost '%s' not allowed",
                       op->name, op->vhost);
    int rc = op_require(op, ACL_DELETE, ACL_EXCHANGE, op->name);
    if (rc != 0 || (rc = check_exists(op, op->name)) != 0)
        return rc;
    if (!op->if_unused &&
        metadata_exchange(op_metadata(op), op->vhost, op->name)->type == EXCHANGE_NOTIFICATION &&
        (rc = op_delete_subscription_queue(op, NULL)) != 0)
        return rc;
    op_begin_change(op, "delete-exchange", "");
    const struct removal_spec spec = {REMOVE_EXCHANGE, .topic = op->name,
                                      .conditions = op->if_unused ? IF_UNUSED : 0, .session = op->session,
                                      .vhost = op->vhost};
    removal_start(op->service, &op->change, &spec, op_on_exchange_deleted);
    return OP_PENDING;
}

void exchange_delete(const struct session *session, struct definition_req *req, const char *vhost,
                     const char *name, bool if_unused, definition_cb cb)
{
    const struct definition_op call = {evaluate_delete, "exchange", vhost, name, .if_unused = if_unused};
    definition_op_start(session, req, &call, cb);
}

/* ---- bindings. The call's object is the destination. ---- */

/* Checks the limits, the rights and the owner of the destination. */
static int check_binding(struct definition_op *op)
{
    const struct binding_meta *b = &op->binding;
    if (b->source[0] == '\0' || (b->to_exchange && b->destination[0] == '\0'))
        return reject_default_exchange(op);
    if (strlen(b->source) > QUEUE_NAME_MAX || strlen(b->routing_key) > QUEUE_NAME_MAX ||
        b->argument_count > BINDING_ARGUMENTS_MAX)
        return op_fail(op, ERR_INVALID_ARGUMENT,
                       "a binding has names and a routing key of at most %d bytes, and at most %d arguments",
                       QUEUE_NAME_MAX, BINDING_ARGUMENTS_MAX);
    int rc = op_require(op, ACL_READ, ACL_EXCHANGE, b->source);
    if (rc != 0 || b->to_exchange)
        return rc != 0 ? rc : op_require_exchange_target(op, op->name, NULL);
    const struct queue_meta *q = op_queue(op, op->name);
    rc = op_require(op, ACL_WRITE, ACL_QUEUE, op->name);
    return rc != 0 || q == NULL ? rc : op_check_owner(op, q);
}

static void describe_binding(const struct binding_meta *b, char detail[AUDITED_DETAIL_SIZE])
{
    snprintf(detail, AUDITED_DETAIL_SIZE, "source=%s routing_key=%s arguments=%zu", b->source, b->routing_key,
             b->argument_count);
}

int op_check_new_binding(struct definition_op *op)
{
    const struct binding_meta *b = &op->binding;
    enum exchange_type type = metadata_exchange(op_metadata(op), op->vhost, b->source)->type;
    if (type == EXCHANGE_HEADERS && !binding_has_valid_match(b))
        return op_fail(op, ERR_INVALID_ARGUMENT,
                       "invalid x-match for exchange '%s'; allowed: all, any, all-with-x, any-with-x",
                       b->source);
    if (type == EXCHANGE_CONSISTENT_HASH && binding_weight(b->routing_key) == 0)
        return op_fail(op, ERR_INVALID_ARGUMENT,
                       "the routing key of a binding of exchange '%s' is its weight, so it must be an "
                       "integer from 1 to %d",
                       b->source, BINDING_WEIGHT_MAX);
    struct error error;
    struct selector *selector = NULL;
    int rc = binding_compile_filter(type, b, &selector, &error);
    if (rc != 0)
        return op_fail(op, rc, "invalid filter for exchange '%s': %s", b->source, error_describe(&error));
    if (type == EXCHANGE_SELECTOR && (rc = binding_compile_selector(b, &selector, &error)) != 0)
        return op_fail(op, rc, "invalid " BINDING_SELECTOR " for exchange '%s': %s", b->source,
                       error_describe(&error));
    if (type == EXCHANGE_NOTIFICATION && (rc = op_check_subscription(op, b)) != 0)
        return rc;
    uint64_t cost = binding_cost(type, b, selector);
    selector_destroy(selector);
    if (cost == 0 || metadata_has_binding(op_metadata(op), op->vhost, b))
        return 0;
    if (!limit_admits(op->session->service->env, LIMIT_ROUTING_COST,
                      metadata_bindings_cost(op_metadata(op), op->vhost) + cost))
        return op_fail(
            op, ERR_TOO_LARGE,
            "routing in vhost '%s' would take too long (the limit routing_cost); " COSTLY_BINDINGS_ADVICE,
            op->vhost);
    return op_require_share_of_routing(op, cost);
}

static bool is_subscription(const struct definition_op *op, const struct binding_meta *b)
{
    return metadata_exchange(op_metadata(op), op->vhost, b->source)->type == EXCHANGE_NOTIFICATION;
}

static int submit_binding(struct definition_op *op, const struct binding_meta *b,
                          void (*cb)(struct cluster_op *change))
{
    char detail[AUDITED_DETAIL_SIZE];
    describe_binding(b, detail);
    op_begin_change(op, "bind", detail);
    cluster_add_binding(op->service->cluster, &op->change, op->vhost, b, cb);
    return OP_PENDING;
}

static void on_taken_over(struct cluster_op *change)
{
    access_change_end(((struct definition_op *)change->data)->audit, change->status);
    op_on_step(change);
}

int op_take_over_binding(struct definition_op *op, const struct binding_meta *b)
{
    const Flotilla__Author *author = metadata_binding_author(op_metadata(op), op->vhost, b);
    if (op->changes > 0 || !author_lost_exchange(op->service, author, op->vhost, b->source))
        return 0;
    /* The binding of a queue works in any case. Another worker's start must not let its author read again. */
    bool may_take = b->to_exchange || is_subscription(op, b) || author_is_administrator(op->session) ||
                    author_is_deleted(op->session->sessions, author) ||
                    op_queue(op, b->destination)->storage == QUEUE_STREAM;
    return may_take ? submit_binding(op, b, on_taken_over) : 0;
}

static int evaluate_add(struct definition_op *op)
{
    const struct binding_meta *b = &op->binding;
    int rc = check_binding(op);
    if (rc == 0 && binding_is_locked(op->session, b))
        return op_fail(op, ERR_QUEUE_LOCKED,
                       "only the connection that has created temporary topic '%s' can subscribe to it",
                       b->routing_key);
    if (rc != 0 || (rc = check_exists(op, b->source)) != 0 ||
        (b->to_exchange && (rc = check_exists(op, op->name)) != 0))
        return rc;
    if (!b->to_exchange && op_queue(op, op->name) == NULL &&
        metadata_exchange(op_metadata(op), op->vhost, b->source)->type != EXCHANGE_NOTIFICATION)
        return op_missing(op, ERR_UNKNOWN_QUEUE, op->name);
    if ((rc = op_check_new_binding(op)) != 0)
        return rc;
    if (metadata_has_binding(op_metadata(op), op->vhost, b))
        return op_take_over_binding(op, b) != 0 ? OP_PENDING : op_unchanged(op);
    op->creates = true;
    return submit_binding(op, b, op_on_changed);
}

static int evaluate_remove(struct definition_op *op)
{
    char detail[AUDITED_DETAIL_SIZE];
    int rc = check_binding(op);
    if (rc != 0)
        return rc;
    if (!metadata_has_binding(op_metadata(op), op->vhost, &op->binding))
        return op_unchanged(op);
    describe_binding(&op->binding, detail);
    op_begin_change(op, "unbind", detail);
    const struct removal_spec spec = {REMOVE_BINDING, .topic = op->binding.source, .session = op->session,
                                      .vhost = op->vhost, .binding = &op->binding};
    removal_start(op->service, &op->change, &spec, op_on_changed);
    return OP_PENDING;
}

void binding_add(const struct session *session, struct definition_req *req, const char *vhost,
                 const struct binding_meta *binding, definition_cb cb)
{
    const struct definition_op call = {evaluate_add, binding->to_exchange ? "exchange" : "queue", vhost,
                                       binding->destination, .binding = *binding};
    definition_op_start(session, req, &call, cb);
}

void binding_remove(const struct session *session, struct definition_req *req, const char *vhost,
                    const struct binding_meta *binding, definition_cb cb)
{
    const struct definition_op call = {evaluate_remove, binding->to_exchange ? "exchange" : "queue", vhost,
                                       binding->destination, .binding = *binding};
    definition_op_start(session, req, &call, cb);
}
