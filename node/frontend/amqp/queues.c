/* Handles queue.declare, queue.purge and queue.delete. */
#include "node/frontend/amqp/dispatch.h"
#include "node/frontend/amqp/source.h"
#include "node/service/queues/definitions/vhost_settings.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* ---- queue.declare ---- */

/* A queue that deletes itself can do so between its declaration and the count of its messages. */
enum { DECLARE_ATTEMPTS_MAX = 3 };

struct declaring {
    struct amqp_queue_plan plan;
    struct queue_declaration declaration;
    unsigned attempts;
};

static void close_declaring(void *state)
{
    amqp_queue_plan_close(&((struct declaring *)state)->plan);
}

static void respond_declared(struct amqp_call *call, uint64_t message_count, uint32_t consumer_count)
{
    free(call->channel->last_queue);
    call->channel->last_queue = memory_strdup(call->queue);
    amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_QUEUE_DECLARE_OK,
                                                  .queue = amqp_text_of(call->queue),
                                                  .message_count = amqp_count(message_count),
                                                  .consumer_count = consumer_count});
}

static void on_declared(struct definition_req *req, int status);

static void declare(struct amqp_call *call)
{
    struct declaring *d = call->state;
    d->attempts++;
    queue_declare(amqp_call_session(call), amqp_call_definition(call), &d->declaration, on_declared);
}

static void on_counted(struct inspect_req *req, int status)
{
    struct amqp_call *call = amqp_call_resume(req->data);
    if (call == NULL)
        return;
    const struct declaring *d = call->state;
    if (status == 0)
        respond_declared(call, req->stats.ready, req->stats.consumers);
    else if (status == ERR_QUEUE_DENIED &&
             d != NULL) /* The user may create the queue, but not describe it. */
        respond_declared(call, 0, 0);
    else if (status == ERR_UNKNOWN_QUEUE && d != NULL && d->attempts < DECLARE_ATTEMPTS_MAX)
        declare(call);
    else
        amqp_call_fail_with(call, status, req->error->message);
}

static void fail_difference(struct amqp_call *call, const struct definition_req *req)
{
    const struct declaring *d = call->state;
    const struct queue_meta *q = view_queue(amqp_call_session(call), req->queue_id);
    amqp_call_fail_difference(call, "queue", call->queue, d->declaration.declaration,
                              q != NULL ? q->declaration : (struct declaration){0}, req->error->message);
}

/* Completes both queue_declare and, for a passive declaration, queue_find. */
static void on_declared(struct definition_req *req, int status)
{
    struct amqp_call *call = amqp_call_resume(req->data);
    if (call == NULL)
        return;
    if (status == ERR_DEFINITION_DIFFERS) {
        fail_difference(call, req);
    } else if (status != 0) {
        amqp_call_fail_with(call, status, req->error->message);
    } else {
        /* Counting also waits for a new queue's leader, so the first publish is not delayed. */
        strcpy(call->queue, req->name);
        queue_describe(amqp_call_session(call), amqp_call_inspection(call), req->queue_id, true, on_counted);
    }
}

/* Returns the id of the queue if the connection consumes from it and repeats its declaration, or 0. */
static uint64_t find_consumed(struct amqp_call *call, struct declaration declaration)
{
    const struct amqp_connection *c = call->channel->connection;
    if (!view_has_queue(amqp_call_session(call)->service, call->vhost, call->queue))
        return 0;
    for (unsigned i = 0; i < c->channel_slots; i++) {
        if (c->channels[i] == NULL)
            continue;
        LIST_FOR_EACH (node, &c->channels[i]->sources) {
            const struct amqp_source *source = LIST_ITEM(node, struct amqp_source, node);
            if (!source->is_consumer || source->state != AMQP_SOURCE_READY ||
                strcmp(source->queue, call->queue) != 0)
                continue;
            const struct queue_meta *q = view_queue(amqp_call_session(call), source->queue_id);
            return q != NULL &&
                           !amqp_declarations_differ(
                               (struct amqp_text){(const char *)declaration.data, declaration.size},
                               (struct amqp_text){(const char *)q->declaration.data, q->declaration.size},
                               &(struct amqp_difference){0})
                       ? q->id
                       : 0;
        }
    }
    return 0;
}

static void declare_actively(struct amqp_call *call)
{
    struct declaring *d = amqp_call_state(call, sizeof(*d), close_declaring);
    struct amqp_argument_error error;
    const char *default_type = vhost_default_queue_type(amqp_call_session(call), call->vhost);
    if (!amqp_plan_queue_with_default(&d->plan, &call->method, default_type, &error)) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "invalid arg '%s' for queue '%s' in vhost '%s': %s",
                       error.name, call->queue, call->vhost, error.reason);
        return;
    }
    d->declaration =
        (struct queue_declaration){.vhost = call->vhost,
                                   .name = call->queue,
                                   .settings = d->plan.settings,
                                   .setting_count = d->plan.setting_count,
                                   .is_transient = d->plan.is_transient,
                                   .is_exclusive = call->method.exclusive,
                                   .declaration = {d->plan.declaration.data, d->plan.declaration.size},
                                   .compared_count = d->plan.given_count,
                                   .has_arguments = d->plan.has_arguments};
    call->channel->connection->may_own_queues |= call->method.exclusive;
    /* A declaration keeps an auto-delete queue for a client that has reconnected. One that still consumes has
     * not. */
    uint64_t consumed_id = call->method.auto_delete && !call->method.exclusive
                               ? find_consumed(call, d->declaration.declaration)
                               : 0;
    if (consumed_id != 0)
        queue_describe(amqp_call_session(call), amqp_call_inspection(call), consumed_id, true, on_counted);
    else
        declare(call);
}

void amqp_handle_queue_declare(struct amqp_call *call)
{
    const struct amqp_method *m = &call->method;
    if (m->passive ? !amqp_call_name_queue(call) : !amqp_call_name(call, m->queue, call->queue))
        return;
    if (strcmp(call->queue, AMQP_REPLY_QUEUE) == 0 ||
        strncmp(call->queue, REPLY_ADDRESS_PREFIX, strlen(REPLY_ADDRESS_PREFIX)) == 0)
        respond_declared(call, 0, 1); /* Clients detect direct reply-to in this way. */
    else if (m->passive)
        queue_find(amqp_call_session(call), amqp_call_definition(call), call->vhost, call->queue,
                   ACL_DESCRIBE, on_declared);
    else
        declare_actively(call);
}

/* ---- queue.purge and queue.delete ---- */

static void complete_removal(struct amqp_call *call, int status, uint64_t count, const char *message)
{
    bool is_delete = call->method.kind == AMQP_QUEUE_DELETE;
    if (status == 0 || (is_delete && status == ERR_UNKNOWN_QUEUE))
        amqp_call_respond(
            call, &(struct amqp_method){.kind = is_delete ? AMQP_QUEUE_DELETE_OK : AMQP_QUEUE_PURGE_OK,
                                        .message_count = status == 0 ? amqp_count(count) : 0});
    else if (status == ERR_IN_USE)
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "%s", message);
    else if (status == ERR_QUEUE_NOT_EMPTY)
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "queue '%s' in vhost '%s' not empty", call->queue,
                       call->vhost);
    else
        amqp_call_fail_with(call, status, message);
}

/* A client without `consumer_cancel_notify` learns of a deletion by the closing of its channel, which it does
 * not need for its own. */
static void expect_deletion(const struct amqp_call *call, bool is_expected)
{
    const struct amqp_connection *c = call->channel->connection;
    if (c->accepts_cancel || call->method.kind != AMQP_QUEUE_DELETE)
        return;
    for (unsigned i = 0; i < c->channel_slots; i++) {
        if (c->channels[i] == NULL)
            continue;
        LIST_FOR_EACH (node, &c->channels[i]->sources) {
            struct amqp_source *source = LIST_ITEM(node, struct amqp_source, node);
            if (strcmp(source->queue, call->queue) == 0)
                source->expects_deletion = is_expected;
        }
    }
}

static void on_removed(struct inspect_req *req, int status)
{
    struct amqp_call *call = amqp_call_resume(req->data);
    if (call == NULL)
        return;
    expect_deletion(call, status == 0);
    complete_removal(call, status, req->count, req->error->message);
}

static void on_found_for_removal(struct definition_req *req, int status)
{
    struct amqp_call *call = amqp_call_resume(req->data);
    if (call == NULL)
        return;
    const struct amqp_method *m = &call->method;
    expect_deletion(call, status == 0);
    if (status != 0)
        complete_removal(call, status, 0, req->error->message);
    else if (m->kind == AMQP_QUEUE_PURGE)
        queue_purge(amqp_call_session(call), amqp_call_inspection(call), req->queue_id, on_removed);
    else
        queue_delete_if(amqp_call_session(call), amqp_call_inspection(call), req->queue_id, m->if_unused,
                        m->if_empty, on_removed);
}

void amqp_handle_queue_removal(struct amqp_call *call)
{
    if (amqp_call_name_queue(call))
        queue_find(amqp_call_session(call), amqp_call_definition(call), call->vhost, call->queue, ACL_DELETE,
                   on_found_for_removal);
}
