/* Handles the methods that declare and delete exchanges and bindings. */
#include "node/frontend/amqp/dispatch.h"
#include "proto/amqp/arguments.h"
#include "proto/amqp/conditions.h"
#include "proto/error.h"
#include <stdlib.h>

/* Returns false if it has failed the call. */
static bool name_exchange(struct amqp_call *call, struct amqp_text name, char out[QUEUE_NAME_MAX + 1])
{
    if (!amqp_call_name(call, name, out))
        return false;
    if (out[0] != '\0')
        return true;
    amqp_call_fail(call, AMQP_ACCESS_REFUSED, "operation not permitted on the default exchange");
    return false;
}

/* ---- exchange.declare ---- */

struct declaring {
    struct amqp_exchange_plan plan;
    struct exchange_meta exchange;
};

static void close_declaring(void *state)
{
    bytes_close(&((struct declaring *)state)->plan.declaration);
}

static void on_declared(struct definition_req *req, int status)
{
    struct amqp_call *call = amqp_call_resume(req->data);
    if (call == NULL)
        return;
    if (status == 0) {
        amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_EXCHANGE_DECLARE_OK});
    } else if (status == ERR_DEFINITION_DIFFERS) {
        const struct declaring *d = call->state;
        const struct exchange_meta *e = view_exchange(amqp_call_session(call), call->vhost, call->exchange);
        amqp_call_fail_difference(call, "exchange", call->exchange, d->exchange.declaration,
                                  e != NULL ? e->declaration : (struct declaration){0}, req->error->message);
    } else {
        amqp_call_fail_with(call, status, req->error->message);
    }
}

static void declare_actively(struct amqp_call *call)
{
    struct declaring *d = amqp_call_state(call, sizeof(*d), close_declaring);
    struct amqp_argument_error error;
    if (!amqp_plan_exchange(&d->plan, &call->method, &error)) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "invalid arg '%s' for exchange '%s' in vhost '%s': %s",
                       error.name, call->exchange, call->vhost, error.reason);
        return;
    }
    d->exchange = (struct exchange_meta){
        .vhost = call->vhost,
        .name = call->exchange,
        .type = exchange_type_parse(d->plan.type),
        .is_internal = call->method.internal,
        .auto_delete = call->method.auto_delete,
        .is_delayed = d->plan.is_delayed,
        .alternate = d->plan.has_alternate ? d->plan.alternate : NULL,
        .declaration = {d->plan.declaration.data, d->plan.declaration.size},
        .hash_header = d->plan.hash_header[0] != '\0' ? d->plan.hash_header : NULL,
        .hash_property = d->plan.hash_property[0] != '\0' ? d->plan.hash_property : NULL};
    if (d->exchange.type == 0)
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "invalid exchange type '%s'", d->plan.type);
    else
        exchange_declare(amqp_call_session(call), amqp_call_definition(call), &d->exchange, on_declared);
}

void amqp_handle_exchange_declare(struct amqp_call *call)
{
    if (!name_exchange(call, call->method.exchange, call->exchange))
        return;
    if (call->method.passive)
        exchange_find(amqp_call_session(call), amqp_call_definition(call), call->vhost, call->exchange,
                      on_declared);
    else
        declare_actively(call);
}

/* ---- exchange.delete ---- */

static void on_deleted(struct definition_req *req, int status)
{
    struct amqp_call *call = amqp_call_resume(req->data);
    if (call == NULL)
        return;
    if (status == 0 || status == ERR_UNKNOWN_EXCHANGE)
        amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_EXCHANGE_DELETE_OK});
    else if (status == ERR_IN_USE)
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "exchange '%s' in vhost '%s' in use", call->exchange,
                       call->vhost);
    else
        amqp_call_fail_with(call, status, req->error->message);
}

void amqp_handle_exchange_delete(struct amqp_call *call)
{
    if (name_exchange(call, call->method.exchange, call->exchange))
        exchange_delete(amqp_call_session(call), amqp_call_definition(call), call->vhost, call->exchange,
                        call->method.if_unused, on_deleted);
}

/* ---- bindings ---- */

/* A binding is added in the first form, and removed in each form that differs. Any that stayed would still
 * route the messages that the client has unbound. */
enum binding_form {
    FORM_TYPED,
    FORM_WIRE_NESTED, /* A list or a table keeps its wire form, as earlier versions have stored it. */
    FORM_NATIVE,      /* Likewise, and without types, so the binding compares only text. */
};

struct binding {
    struct binding_meta meta;
    enum binding_form form;
    char *nested[BINDING_ARGUMENTS_MAX]; /* The texts of lists and tables. */
    size_t nested_count;
    char destination[QUEUE_NAME_MAX + 1], routing_key[QUEUE_NAME_MAX + 1];
    struct record_header arguments[BINDING_ARGUMENTS_MAX];
    char numbers[BINDING_ARGUMENTS_MAX][AMQP_CONDITION_TEXT_SIZE];
    char type_names[BINDING_ARGUMENTS_MAX / 2 + 1]
                   [AMQP_CONDITION_TYPE_PREFIX_SIZE + AMQP_SHORT_STRING_MAX + 1];
};

static void close_binding(void *state)
{
    struct binding *b = state;
    while (b->nested_count > 0)
        free(b->nested[--b->nested_count]);
}

/* Removes the conditions' types, or only those with the value `only`. Returns true if there were any. */
static bool remove_types(struct binding *b, const char *only)
{
    const size_t count = b->meta.argument_count;
    b->meta.argument_count = 0;
    for (size_t i = 0; i < count; i++) {
        const struct record_header a = b->arguments[i];
        if (!amqp_is_condition_type((struct amqp_text){a.key, a.key_size}) ||
            (only != NULL && !amqp_text_is((struct amqp_text){(const char *)a.value, a.value_size}, only)))
            b->arguments[b->meta.argument_count++] = a;
    }
    return b->meta.argument_count < count;
}

/* The arguments take the same text form as the headers of a message, with which a headers exchange compares
 * them, and their types unless the binding is native. Returns false if there are too many. */
static bool convert_arguments(struct binding *b, struct amqp_text table)
{
    struct reader r = amqp_iterate(table);
    struct amqp_text name;
    struct amqp_value value;
    const bool is_typed = b->form != FORM_NATIVE;
    b->meta.arguments = b->arguments;
    for (size_t i = 0, typed = 0; amqp_table_next(&r, &name, &value); b->meta.argument_count = ++i) {
        if (i == BINDING_ARGUMENTS_MAX)
            return false;
        char *nested = b->form == FORM_TYPED ? amqp_condition_json(value) : NULL;
        if (nested != NULL)
            b->nested[b->nested_count++] = nested;
        struct amqp_text text = value.type == AMQP_VOID ? (struct amqp_text){0}
                                : nested != NULL        ? amqp_text_of(nested)
                                : is_typed              ? amqp_condition_text(value, b->numbers[i])
                                                        : amqp_value_to_text(value, b->numbers[i]);
        b->arguments[i] =
            (struct record_header){name.data, name.size, (const unsigned char *)text.data, text.size};
        const char *type =
            nested != NULL ? AMQP_CONDITION_NESTED : amqp_condition_type(name, value.type, text);
        if (type == NULL || !is_typed)
            continue;
        char *key = b->type_names[typed];
        memcpy(stpcpy(key, AMQP_CONDITION_TYPE_PREFIX), name.data, name.size);
        key[AMQP_CONDITION_TYPE_PREFIX_SIZE + name.size] = '\0';
        if (amqp_table_find(table, key, &value))
            continue;
        if (++i == BINDING_ARGUMENTS_MAX)
            return false;
        typed++;
        b->arguments[i] = (struct record_header){key, AMQP_CONDITION_TYPE_PREFIX_SIZE + name.size,
                                                 (const unsigned char *)type, strlen(type)};
    }
    remove_types(b, is_typed ? AMQP_CONDITION_UNTYPED : NULL);
    return true;
}

static enum amqp_method_kind binding_response(enum amqp_method_kind kind)
{
    return kind == AMQP_QUEUE_BIND      ? AMQP_QUEUE_BIND_OK
           : kind == AMQP_QUEUE_UNBIND  ? AMQP_QUEUE_UNBIND_OK
           : kind == AMQP_EXCHANGE_BIND ? AMQP_EXCHANGE_BIND_OK
                                        : AMQP_EXCHANGE_UNBIND_OK;
}

static bool is_bind(const struct amqp_call *call)
{
    return call->method.kind == AMQP_QUEUE_BIND || call->method.kind == AMQP_EXCHANGE_BIND;
}

/* Selects the next form that differs from the current one. Returns false if there is none. */
static bool advance_form(struct binding *b)
{
    b->form = b->form == FORM_TYPED && b->nested_count > 0 ? FORM_WIRE_NESTED : FORM_NATIVE;
    return b->form == FORM_WIRE_NESTED || remove_types(b, NULL);
}

static void on_binding_changed(struct definition_req *req, int status)
{
    struct amqp_call *call = amqp_call_resume(req->data);
    if (call == NULL)
        return;
    struct binding *b = call->state;
    if (status == 0 && !is_bind(call) && advance_form(b)) {
        (void)convert_arguments(b, call->method.arguments);
        binding_remove(amqp_call_session(call), amqp_call_definition(call), call->vhost, &b->meta,
                       on_binding_changed);
        return;
    }
    if (status == 0) {
        amqp_call_respond(call, &(struct amqp_method){.kind = binding_response(call->method.kind)});
        return;
    }
    /* The error must name the exchange that is missing. */
    if (b->meta.to_exchange && view_exchange(amqp_call_session(call), call->vhost, call->exchange) != NULL)
        strcpy(call->exchange, b->destination);
    amqp_call_fail_with(call, status, req->error->message);
}

/* Returns false if it has failed the call. */
static bool describe_binding(struct amqp_call *call, struct binding *b)
{
    const struct amqp_method *m = &call->method;
    b->meta.to_exchange = m->kind == AMQP_EXCHANGE_BIND || m->kind == AMQP_EXCHANGE_UNBIND;
    if (!name_exchange(call, m->exchange, call->exchange) ||
        !(b->meta.to_exchange ? name_exchange(call, m->destination, b->destination)
                              : amqp_call_name_queue(call)))
        return false;
    if (!amqp_text_to_string(m->routing_key, b->routing_key)) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "a routing key must not contain a zero byte");
        return false;
    }
    b->form = FORM_TYPED;
    if (!convert_arguments(b, m->arguments)) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED,
                       "a binding can have at most %d arguments, of which numbers, booleans, lists and "
                       "tables count twice",
                       BINDING_ARGUMENTS_MAX);
        return false;
    }
    bool uses_last_queue = !b->meta.to_exchange && m->queue.size == 0;
    b->meta.source = call->exchange;
    b->meta.destination = b->meta.to_exchange ? b->destination : call->queue;
    b->meta.routing_key = uses_last_queue && m->routing_key.size == 0 ? call->queue : b->routing_key;
    return true;
}

void amqp_handle_binding(struct amqp_call *call)
{
    struct binding *b = amqp_call_state(call, sizeof(*b), close_binding);
    if (!describe_binding(call, b))
        return;
    if (is_bind(call))
        binding_add(amqp_call_session(call), amqp_call_definition(call), call->vhost, &b->meta,
                    on_binding_changed);
    else
        binding_remove(amqp_call_session(call), amqp_call_definition(call), call->vhost, &b->meta,
                       on_binding_changed);
}
