/* Runs the calls of definitions.h; see definition_op.h. */
#include "node/service/queues/definitions/definition_op.h"
#include "node/service/metadata_view.h"
#include "node/service/subject_access.h"
#include "node/session/creators.h"
#include "proto/amqp/arguments.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Limits the creations of a call whose object is created and deleted by others again and again. */
enum { CHANGES_MAX = 4 };

const struct metadata *op_metadata(const struct definition_op *op)
{
    return cluster_metadata(op->service->cluster);
}

/* ---- running ---- */

static void deliver(struct async *a)
{
    struct definition_req *req = container_of(a, struct definition_req, async);
    static const struct error no_error;
    definition_cb cb = req->op->cb;
    if (a->status == 0)
        a->error = &no_error; /* An earlier evaluation may have failed. */
    free(req->op);
    req->op = NULL;
    cb(req, a->status);
}

static void cancel(struct async *a)
{
    struct definition_req *req = container_of(a, struct definition_req, async);
    req->op->session = NULL;
    async_cancel(&req->op->probe.req.async);
}

static const struct async_type definition_type = {.deliver = deliver, .cancel = cancel};

void op_finish(struct definition_op *op, int status)
{
    async_complete(&op->req->async, status);
}

static int fail_at_gate(struct definition_op *op, int status)
{
    return op_fail(op, status, "%s '%s': %s", op->kind, op->name, names_error_text(status));
}

static void on_gate_passed(struct name_wait *wait, int status)
{
    struct definition_op *op = container_of(wait, struct definition_op, names);
    if (status != 0)
        op_finish(op, fail_at_gate(op, status));
    else
        op_evaluate_again(op);
}

static int evaluate_behind_gate(struct definition_op *op)
{
    int status = op->skips_gate ? 0 : names_await(op->service, &op->names, NAMES_REQUIRED, on_gate_passed);
    if (status == NAMES_PENDING)
        return OP_PENDING;
    return status == 0 ? op->evaluate(op) : fail_at_gate(op, status);
}

void definition_op_start(const struct session *session, struct definition_req *req,
                         const struct definition_op *call, definition_cb cb)
{
    struct definition_op *op = memory_dup(call, sizeof(*call));
    op->service = session->service;
    op->session = session;
    op->req = req;
    op->cb = cb;
    op->change.data = op;
    req->created = false;
    req->queue_id = 0;
    req->op = op;
    async_begin(&req->async, &definition_type, session->service->env);
    int status;
    if (strlen(op->vhost) > QUEUE_NAME_MAX || strlen(op->name) > QUEUE_NAME_MAX) {
        status = op_fail(op, ERR_INVALID_ARGUMENT, "a name has more than %d bytes; use a shorter one",
                         QUEUE_NAME_MAX);
    } else {
        memmove(req->name, op->name,
                strlen(op->name) + 1); /* The caller may pass the result of an earlier call. */
        op->name = req->name;
        status = evaluate_behind_gate(op);
    }
    if (status != OP_PENDING)
        async_complete_later(&req->async, status);
    async_submitted(&req->async);
}

void op_evaluate_again(struct definition_op *op)
{
    int status =
        op->session != NULL ? op->evaluate(op) : op_fail(op, ERR_CANCELED, "%s", error_text(ERR_CANCELED));
    if (status != OP_PENDING)
        op_finish(op, status);
}

int op_fail(struct definition_op *op, int error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    async_vexplain(&op->req->async, format, arguments);
    va_end(arguments);
    return error;
}

static void fail_with_change(struct definition_op *op)
{
    const struct cluster_op *change = &op->change;
    if (op->vhost[0] == '\0')
        op_fail(op, change->status, "%s '%s': %s", op->kind, op->name, change->error->message);
    else
        op_fail(op, change->status, "%s '%s' in vhost '%s': %s", op->kind, op->name, op->vhost,
                change->error->message);
    op_finish(op, change->status);
}

/* ---- missing objects ---- */

void op_on_step(struct cluster_op *change)
{
    struct definition_op *op = change->data;
    op->has_caught_up = true;
    if (change->status != 0)
        fail_with_change(op);
    else
        op_evaluate_again(op);
}

int op_confirm(struct definition_op *op, int status)
{
    if (op->has_caught_up)
        return status;
    cluster_catch_up(op->service->cluster, &op->change, op_on_step);
    return OP_PENDING;
}

static void on_definitions_complete(struct cluster_op *change)
{
    if (change->status != 0)
        fail_with_change(change->data);
    else
        op_finish(change->data, 0);
}

int op_unchanged(struct definition_op *op)
{
    struct cluster *cluster = op->service->cluster;
    if (cluster_definitions_are_complete(cluster))
        return 0;
    cluster_complete_definitions(cluster, &op->change, on_definitions_complete);
    return OP_PENDING;
}

int op_create_events_topic(struct definition_op *op)
{
    cluster_create_internal_topic(op->service->cluster, &op->change, EVENTS_TOPIC, 1, op_on_step);
    return OP_PENDING;
}

int op_missing(struct definition_op *op, int error, const char *name)
{
    if (view_awaits_definitions(op->service))
        return op_confirm(op, op_fail(op, ERR_NOT_PRIMARY, "%s", view_write_rejection(op->service)));
    if (error == ERR_UNKNOWN_VHOST)
        return op_confirm(op, op_fail(op, error, "no vhost '%s'", name));
    /* The caller has waited at the gate already. Without a controller, a catch-up would outlast its timeout.
     */
    if (op->skips_gate && !op->has_caught_up && !names_are_current(op->service) &&
        !cluster_metadata_current(op->service->cluster))
        return fail_at_gate(op, ERR_LEADER_NOT_AVAILABLE);
    const char *kind = error == ERR_UNKNOWN_QUEUE ? "queue" : "exchange";
    return op_confirm(op, op_fail(op, error, "no %s '%s' in vhost '%s'", kind, name, op->vhost));
}

int op_check_new_name(struct definition_op *op)
{
    if (strncmp(op->name, RESERVED_PREFIX, strlen(RESERVED_PREFIX)) != 0 || op->session->is_internal)
        return 0;
    return op_confirm(op, op_fail(op, ERR_RESERVED_NAME,
                                  "%s name '%s' contains reserved prefix '" RESERVED_PREFIX "*'", op->kind,
                                  op->name));
}

/* ---- rights ---- */

int op_require(struct definition_op *op, enum acl_operation operation, enum acl_resource resource,
               const char *name)
{
    const struct session *session = op->session;
    int denial = resource == ACL_QUEUE      ? authorize_queue(session, NULL, operation, op->vhost, name)
                 : resource == ACL_EXCHANGE ? authorize_exchange(session, NULL, operation, op->vhost, name)
                                            : authorize(session, operation, resource, name);
    if (denial == 0)
        return 0;
    const char *verb = acl_operation_name(operation), *type = acl_resource_name(resource);
    if (acl_resource_is_scoped(resource) && denied_by_policy(session, operation, resource, op->vhost, name))
        /* A binding or a subscription sends nothing by itself. The policy applies to each of its messages. */
        return operation == ACL_WRITE && resource == ACL_QUEUE
                   ? 0
                   : op_fail(op, denial, "the Policy of %s '%s' denies the right to %s", type, name, verb);
    if (resource == ACL_CLUSTER)
        return op_fail(op, denial, "user %s lacks the right to %s on the cluster", session->user, verb);
    if (!acl_resource_is_scoped(resource))
        return op_fail(op, denial, "user %s lacks the right to %s on %s '%s'", session->user, verb, type,
                       name);
    char cause[SOURCE_DENIAL_SIZE];
    const struct queue_meta *q = resource == ACL_QUEUE && operation == ACL_READ ? op_queue(op, name) : NULL;
    return op_fail(op, denial, "user %s lacks the right to %s on %s '%s' in vhost '%s'%s", session->user,
                   verb, type, name, op->vhost, queue_source_denial(session, q, cause));
}

int op_require_deliver_subject(struct definition_op *op, const struct queue_setting *set, size_t count)
{
    const char *subject = queue_setting_value(set, count, "deliver-subject");
    return subject != NULL && strlen(subject) <= SUBJECT_MAX ? op_require(op, ACL_WRITE, ACL_SUBJECT, subject)
                                                             : 0;
}

int op_require_declare(struct definition_op *op, enum acl_resource resource, bool exists)
{
    /* Without the right to describe, the result must not depend on whether the object exists. */
    bool may_describe = permits_in_vhost(op->session, ACL_DESCRIBE, resource, op->vhost, op->name);
    if (may_describe && exists)
        return op_require(op, ACL_DESCRIBE, resource, op->name);
    if (may_describe && !op->has_caught_up &&
        !permits_in_vhost(op->session, ACL_CREATE, resource, op->vhost, op->name))
        return op_confirm(op, 0);
    return op_require(op, ACL_CREATE, resource, op->name);
}

struct denial_search {
    bool (*applies)(const void *data, const struct acl *rule);
    const void *data;
    char prefix[ACL_SCOPED_NAME_SIZE];
    bool is_found;
};

static bool is_in_vhost(const char *prefix, const char *name)
{
    if (prefix[0] == '\0') /* Its names that begin with @ have the prefix @/. */
        return name[0] != '@' || name[1] == '/' || name[1] == '\0';
    return strncmp(name, prefix, strlen(prefix)) == 0;
}

static void check_denial(void *data, const struct acl *rule)
{
    struct denial_search *s = data;
    if (!s->is_found && rule->permission == ACL_DENY &&
        (rule->resource == ACL_QUEUE || rule->resource == ACL_EXCHANGE) && is_in_vhost(s->prefix, rule->name))
        s->is_found = s->applies(s->data, rule);
}

bool op_has_deny_rule(const struct definition_op *op,
                      bool (*applies)(const void *data, const struct acl *rule), const void *data)
{
    struct denial_search s = {.applies = applies, .data = data};
    acl_scoped_name(op->vhost, "", s.prefix);
    acl_table_each(metadata_acls(op_metadata(op)), NULL, check_denial, &s);
    return s.is_found;
}

static bool forbids_queue_write(const void *session, const struct acl *rule)
{
    return rule->resource == ACL_QUEUE && !authorize_permits(session, ACL_WRITE, ACL_QUEUE, rule->name);
}

int op_require_queue_target(struct definition_op *op, const char *name)
{
    if (denied_by_policy(op->session, ACL_WRITE, ACL_QUEUE, op->vhost, name))
        return op_fail(op, ERR_QUEUE_DENIED, "the Policy of queue '%s' denies the right to write", name);
    return op_require(op, ACL_WRITE, ACL_QUEUE, name);
}

int op_require_exchange_target(struct definition_op *op, const char *exchange, const char *routing_key)
{
    if (exchange[0] != '\0')
        return op_require(op, ACL_WRITE, ACL_EXCHANGE, exchange);
    /* Without a routing key, messages can reach any queue. Only a rule for all names covers the name "*". */
    int rc = op_require_queue_target(op, routing_key != NULL ? routing_key : ACL_WILDCARD);
    if (rc != 0 || routing_key != NULL || !op_has_deny_rule(op, forbids_queue_write, op->session))
        return rc;
    return op_fail(op, ERR_QUEUE_DENIED,
                   "the default exchange reaches queues in vhost '%s' to which user %s may not write; "
                   "use another exchange, or a dead-letter routing key",
                   op->vhost, op->session->user);
}

int op_require_dead_letter_exchange(struct definition_op *op, const char *exchange, const char *routing_key)
{
    int rc = op_require_exchange_target(op, exchange, routing_key);
    const struct exchange_meta *e = metadata_exchange(op_metadata(op), op->vhost, exchange);
    /* A period in a topic's name begins ".fifo". */
    if (rc != 0 || e == NULL || e->type != EXCHANGE_NOTIFICATION || strchr(exchange, '.') == NULL)
        return rc;
    return op_fail(op, ERR_INVALID_CONFIG,
                   "FIFO topic '%s' cannot order dead letters, so it cannot be a dead-letter exchange; use a "
                   "queue or a standard topic",
                   exchange);
}

/* ---- changes ---- */

void op_begin_change(struct definition_op *op, const char *operation, const char *detail)
{
    char scoped[ACL_SCOPED_NAME_SIZE];
    if (op->vhost[0] != '\0')
        acl_scoped_name(op->vhost, op->name, scoped);
    op->changes++;
    op->change.author = author_of(op->session, &op->author);
    creators_charge(op->session, &op->change);
    if (op->change.requester != NULL) /* `change` may outlive the session. */
        op->change.requester = strcpy(op->requester, op->session->account);
    op->audit = access_change_begin(op->session, operation, op->kind,
                                    op->vhost[0] != '\0' ? scoped : op->name, detail);
}

void op_begin_creation(struct definition_op *op, const char *operation, const char *detail)
{
    op->creates = true;
    op_begin_change(op, operation, detail);
}

void op_on_changed(struct cluster_op *change)
{
    struct definition_op *op = change->data;
    access_change_end(op->audit, change->status);
    op->has_caught_up = true;
    if (change->status == ERR_EXISTS && op->changes < CHANGES_MAX) {
        op_evaluate_again(op);
    } else if (change->status != 0) {
        fail_with_change(op);
    } else {
        op->req->created = op->creates;
        if (change->queue_id != 0)
            op->req->queue_id = change->queue_id;
        op_finish(op, 0);
    }
}

bool declarations_equal(struct declaration a, struct declaration b)
{
    const struct amqp_text left = {(const char *)a.data, a.size}, right = {(const char *)b.data, b.size};
    return !amqp_declarations_differ(left, right, &(struct amqp_difference){0});
}
