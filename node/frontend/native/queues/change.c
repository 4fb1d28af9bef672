/* Handles QUEUE_CHANGE, which creates, changes and deletes queues, exchanges, bindings and virtual hosts. */
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/queues/queue_call.h"
#include "proto/schema/client_queues.pb-c.h"

/* The arguments of a call stay here until its callback. */
struct change {
    struct queue_call call;
    struct queue_declaration queue;
    struct exchange_meta exchange;
    struct binding_meta binding;
};

static void respond(struct request *r)
{
    const struct queue_call *call = r->state;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__Queues__ChangeResponse response = FLOTILLA__QUEUES__CHANGE_RESPONSE__INIT;
    response.status = &status;
    response.created = call->definition.created;
    response.count = call->inspect.count;
    request_respond(r, &response.base);
}

static void on_changed(struct definition_req *req, int status)
{
    if (queue_call_may_continue(req, status))
        respond(req->data);
}

static void on_inspected(struct inspect_req *req, int status)
{
    if (status != 0)
        request_fail(req->data, status, req->message);
    else
        respond(req->data);
}

/* ---- queues ---- */

/* Returns NULL if the request's memory is exhausted. */
static struct queue_setting *decode_settings(struct request *r, const Flotilla__Queues__ChangeRequest *m)
{
    struct queue_setting *settings = request_array(r, m->n_settings, sizeof(*settings));
    for (size_t i = 0; settings != NULL && i < m->n_settings; i++) {
        bool is_reset = m->settings[i]->is_default && m->action == FLOTILLA__QUEUES__ACTION__ALTER_QUEUE;
        settings[i] = (struct queue_setting){m->settings[i]->name, is_reset ? NULL : m->settings[i]->value};
    }
    return settings;
}

/* A user who may create the queue but not describe it cannot wait for its leaders. */
static void on_ready(struct inspect_req *req, int status)
{
    on_inspected(req, status == ERR_QUEUE_DENIED ? 0 : status);
}

static void on_declared(struct definition_req *req, int status)
{
    struct request *r = req->data;
    if (queue_call_may_continue(req, status))
        queue_describe(request_session(r), queue_call_inspect(r->state), req->queue_id, false, on_ready);
}

static void create_queue(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    c->queue = (struct queue_declaration){
        .vhost = m->vhost,
        .name = m->name,
        .settings = decode_settings(r, m),
        .setting_count = m->n_settings,
        .compared_count = m->n_settings,
    };
    if (m->name[0] == '\0')
        request_fail(r, ERR_INVALID_ARGUMENT, "a queue needs a name");
    else if (c->queue.settings == NULL)
        request_fail(r, ERR_TOO_LARGE, "there are too many settings");
    else
        queue_declare(request_session(r), queue_call_definition(&c->call), &c->queue, on_declared);
}

static void alter_queue(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    const struct queue_setting *settings = decode_settings(r, m);
    if (settings == NULL)
        request_fail(r, ERR_TOO_LARGE, "there are too many settings");
    else
        queue_alter(request_session(r), queue_call_definition(&c->call), m->vhost, m->name, settings,
                    m->n_settings, on_changed);
}

static void on_sought(struct inspect_req *req, int status)
{
    req->count = (uint64_t)req->cursor.offset;
    on_inspected(req, status);
}

static void on_found(struct definition_req *req, int status)
{
    struct request *r = req->data;
    const Flotilla__Queues__ChangeRequest *m = r->message;
    if (!queue_call_may_continue(req, status))
        return;
    struct inspect_req *inspect = queue_call_inspect(r->state);
    if (m->action == FLOTILLA__QUEUES__ACTION__PURGE_QUEUE)
        queue_purge(request_session(r), inspect, req->queue_id, on_inspected);
    else if (m->action == FLOTILLA__QUEUES__ACTION__SEEK_QUEUE)
        queue_seek(request_session(r), inspect, req->queue_id, m->partition, m->offset, on_sought);
    else
        queue_delete_if(request_session(r), inspect, req->queue_id, m->if_unused, m->if_empty, on_inspected);
}

static void purge_queue(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    queue_find(request_session(r), queue_call_definition(&c->call), m->vhost, m->name, ACL_DELETE, on_found);
}

static void seek_queue(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    queue_find(request_session(r), queue_call_definition(&c->call), m->vhost, m->name, ACL_READ, on_found);
}

/* Only a condition needs the queue's leaders, so a queue that has none can still be deleted. */
static void delete_queue(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    struct definition_req *req = queue_call_definition(&c->call);
    if (m->if_unused || m->if_empty)
        queue_find(request_session(r), req, m->vhost, m->name, ACL_DELETE, on_found);
    else
        queue_delete(request_session(r), req, m->vhost, m->name, on_changed);
}

/* ---- exchanges and bindings ---- */

static void create_exchange(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    const Flotilla__Queues__Exchange *e = m->exchange;
    if (e == NULL || exchange_type_parse(e->type) == 0) {
        request_fail(r, ERR_INVALID_ARGUMENT, "an exchange needs a type: " EXCHANGE_TYPE_NAMES);
        return;
    }
    c->exchange = (struct exchange_meta){
        .vhost = m->vhost,
        .name = e->name,
        .type = exchange_type_parse(e->type),
        .is_internal = e->is_internal,
        .auto_delete = e->auto_delete,
        .alternate = e->alternate[0] != '\0' ? e->alternate : NULL,
    };
    exchange_declare(request_session(r), queue_call_definition(&c->call), &c->exchange, on_changed);
}

static void delete_exchange(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    exchange_delete(request_session(r), queue_call_definition(&c->call), m->vhost, m->name, m->if_unused,
                    on_changed);
}

/* protobuf-c decodes empty bytes as NULL, which would be a null value. */
static const unsigned char *bytes_of(ProtobufCBinaryData data)
{
    return data.len > 0 ? data.data : (const unsigned char *)"";
}

static void change_binding(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    const Flotilla__Queues__Binding *b = m->binding;
    struct record_header *arguments = b != NULL ? request_array(r, b->n_arguments, sizeof(*arguments)) : NULL;
    if (arguments == NULL) {
        request_fail(r, ERR_INVALID_ARGUMENT, "the binding is missing or has too many arguments");
        return;
    }
    for (size_t i = 0; i < b->n_arguments; i++) {
        const Flotilla__Queues__BindingArgument *a = b->arguments[i];
        arguments[i] =
            (struct record_header){(const char *)bytes_of(a->name), a->name.len,
                                   a->is_null ? NULL : bytes_of(a->value), a->is_null ? 0 : a->value.len};
    }
    c->binding = (struct binding_meta){b->source,      b->destination, b->to_exchange,
                                       b->routing_key, arguments,      b->n_arguments};
    struct definition_req *req = queue_call_definition(&c->call);
    if (m->action == FLOTILLA__QUEUES__ACTION__BIND)
        binding_add(request_session(r), req, m->vhost, &c->binding, on_changed);
    else
        binding_remove(request_session(r), req, m->vhost, &c->binding, on_changed);
}

/* ---- virtual hosts ---- */

static void create_vhost(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    vhost_create(request_session(r), queue_call_definition(&c->call), m->vhost, on_changed);
}

static void delete_vhost(struct request *r, struct change *c, const Flotilla__Queues__ChangeRequest *m)
{
    vhost_delete(request_session(r), queue_call_definition(&c->call), m->vhost, on_changed);
}

void native_queue_change(struct request *r, const ProtobufCMessage *message)
{
    static void (*const actions[])(struct request *, struct change *,
                                   const Flotilla__Queues__ChangeRequest *) = {
        [FLOTILLA__QUEUES__ACTION__CREATE_QUEUE] = create_queue,
        [FLOTILLA__QUEUES__ACTION__ALTER_QUEUE] = alter_queue,
        [FLOTILLA__QUEUES__ACTION__PURGE_QUEUE] = purge_queue,
        [FLOTILLA__QUEUES__ACTION__SEEK_QUEUE] = seek_queue,
        [FLOTILLA__QUEUES__ACTION__DELETE_QUEUE] = delete_queue,
        [FLOTILLA__QUEUES__ACTION__CREATE_EXCHANGE] = create_exchange,
        [FLOTILLA__QUEUES__ACTION__DELETE_EXCHANGE] = delete_exchange,
        [FLOTILLA__QUEUES__ACTION__BIND] = change_binding,
        [FLOTILLA__QUEUES__ACTION__UNBIND] = change_binding,
        [FLOTILLA__QUEUES__ACTION__CREATE_VHOST] = create_vhost,
        [FLOTILLA__QUEUES__ACTION__DELETE_VHOST] = delete_vhost,
    };
    const Flotilla__Queues__ChangeRequest *m = (const Flotilla__Queues__ChangeRequest *)message;
    unsigned action = m->action;
    if (action >= sizeof(actions) / sizeof(actions[0]) || actions[action] == NULL)
        request_fail(r, ERR_UNSUPPORTED, "this node does not know the action");
    else
        actions[action](r, queue_call_create(r, sizeof(struct change), m->timeout_ms), m);
}
