/* The life cycle of a call, and the translation of the service's errors; see call.h. */
#include "node/frontend/amqp/call.h"
#include "node/frontend/common/error_message.h"
#include "proto/amqp/arguments.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

/* ---- life cycle ---- */

void amqp_call_begin(struct amqp_channel *ch, struct amqp_text payload, amqp_call_step first)
{
    struct amqp_connection *c = ch->connection;
    struct slice copy = payload.size > 0 ? slice_copy(payload.data, payload.size) : slice_none();
    struct request *r = request_create(&c->base, &c->requests, copy, payload.size);
    struct amqp_call *call = ch->call = request_state(r, sizeof(*call));
    call->channel = ch;
    call->request = r;
    call->next = first;
    strcpy(call->vhost, c->vhost);
    if (payload.size > 0)
        (void)amqp_method_decode((struct amqp_text){(const char *)copy.data, copy.size}, &call->method);
}

static void destroy(struct amqp_call *call)
{
    if (call->close_state != NULL)
        call->close_state(call->state);
    free(call->state);
    request_finish(call->request);
}

void amqp_call_end(struct amqp_call *call)
{
    call->channel->call = NULL;
    amqp_channel_wake(call->channel);
    destroy(call);
}

void amqp_call_detach(struct amqp_call *call)
{
    call->channel->call = NULL;
    call->channel = NULL;
    request_detach(call->request);
    if (call->service_call == AMQP_CALL_DEFINES)
        async_cancel(&call->definition.async);
    else if (call->service_call == AMQP_CALL_INSPECTS)
        async_cancel(&call->inspection.async);
    else
        destroy(call);
}

void *amqp_call_state(struct amqp_call *call, size_t size, void (*close)(void *state))
{
    call->state = memory_zalloc(size);
    call->close_state = close;
    request_hold(call->request, size);
    return call->state;
}

void amqp_call_continue(struct amqp_call *call, amqp_call_step next)
{
    call->next = next;
    amqp_channel_wake(call->channel);
}

struct definition_req *amqp_call_definition(struct amqp_call *call)
{
    call->service_call = AMQP_CALL_DEFINES;
    call->definition = (struct definition_req){.data = call};
    return &call->definition;
}

struct inspect_req *amqp_call_inspection(struct amqp_call *call)
{
    call->service_call = AMQP_CALL_INSPECTS;
    call->inspection = (struct inspect_req){.data = call};
    return &call->inspection;
}

struct amqp_call *amqp_call_resume(void *data)
{
    struct amqp_call *call = data;
    call->service_call = AMQP_CALL_IDLE;
    if (call->channel != NULL)
        return call;
    destroy(call);
    return NULL;
}

void amqp_call_respond(struct amqp_call *call, const struct amqp_method *response)
{
    if (!call->method.no_wait)
        amqp_channel_send(call->channel, response);
    amqp_call_end(call);
}

/* ---- errors ---- */

void amqp_call_fail(struct amqp_call *call, enum amqp_reply code, const char *format, ...)
{
    char text[AMQP_ERROR_TEXT_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    amqp_channel_fail(call->channel, code, call->method.kind, "%s", text);
    amqp_call_end(call);
}

/* A temporary failure closes the connection, because clients recover connections but not channels. */
enum amqp_reply amqp_reply_of(int status)
{
    switch (status) {
    case ERR_UNKNOWN_QUEUE:
    case ERR_UNKNOWN_EXCHANGE:
    case ERR_UNKNOWN_VHOST:
    case ERR_UNKNOWN_TOPIC:
        return AMQP_NOT_FOUND;
    case ERR_QUEUE_DENIED:
    case ERR_EXCHANGE_DENIED:
    case ERR_TOPIC_DENIED:
    case ERR_CLUSTER_DENIED:
    case ERR_RESERVED_NAME:
    case ERR_EXCLUSIVE_CONSUMER:
        return AMQP_ACCESS_REFUSED;
    case ERR_QUEUE_LOCKED:
        return AMQP_RESOURCE_LOCKED;
    case ERR_CLUSTER_MISMATCH:
        return AMQP_PRECONDITION_FAILED;
    case ERR_SHUTTING_DOWN:
    case ERR_NOT_PRIMARY:
        return AMQP_CONNECTION_FORCED;
    case ERR_OVERLOADED:
    case ERR_NO_SPACE:
    case ERR_READ_ONLY:
        return AMQP_RESOURCE_ERROR;
    case ERR_UNSUPPORTED:
        return AMQP_NOT_IMPLEMENTED;
    default:
        return error_class_of(status) == ERROR_BAD_ARGUMENT ? AMQP_PRECONDITION_FAILED : AMQP_INTERNAL_ERROR;
    }
}

/* Applications search these texts, so they are RabbitMQ's. */
void amqp_call_fail_with(struct amqp_call *call, int status, const char *message)
{
    enum amqp_reply code = amqp_reply_of(status);
    message = error_message_or_text(status, message);

    if (status == ERR_UNKNOWN_QUEUE)
        amqp_call_fail(call, code, "no queue '%s' in vhost '%s'", call->queue, call->vhost);
    else if (status == ERR_UNKNOWN_EXCHANGE)
        amqp_call_fail(call, code, "no exchange '%s' in vhost '%s'", call->exchange, call->vhost);
    else if (status == ERR_QUEUE_LOCKED)
        amqp_call_fail(call, code, "cannot obtain exclusive access to locked queue '%s' in vhost '%s'",
                       call->queue, call->vhost);
    else if (status == ERR_EXCLUSIVE_CONSUMER)
        amqp_call_fail(call, code, "queue '%s' in vhost '%s' in exclusive use: %s", call->queue, call->vhost,
                       message);
    else
        amqp_call_fail(call, code, "%s", message);
}

static const char *quote(struct amqp_text value, char out[AMQP_ERROR_TEXT_SIZE])
{
    if (value.data == NULL)
        return "none";
    snprintf(out, AMQP_ERROR_TEXT_SIZE, "'%.*s'", (int)value.size, value.data);
    return out;
}

void amqp_call_fail_difference(struct amqp_call *call, const char *kind, const char *name,
                               struct declaration received, struct declaration current, const char *message)
{
    struct amqp_difference d;
    char first[AMQP_ERROR_TEXT_SIZE], second[AMQP_ERROR_TEXT_SIZE];
    if (current.size == 0 ||
        !amqp_declarations_differ((struct amqp_text){(const char *)received.data, received.size},
                                  (struct amqp_text){(const char *)current.data, current.size}, &d))
        amqp_call_fail_with(call, ERR_DEFINITION_DIFFERS, message);
    else if (amqp_text_is(d.name, "exclusive"))
        amqp_call_fail_with(call, ERR_QUEUE_LOCKED, message);
    else
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED,
                       "inequivalent arg '%.*s' for %s '%s' in vhost '%s': received %s but current is %s",
                       (int)d.name.size, d.name.data, kind, name, call->vhost, quote(d.received, first),
                       quote(d.current, second));
}

/* ---- names ---- */

bool amqp_call_name(struct amqp_call *call, struct amqp_text name, char out[QUEUE_NAME_MAX + 1])
{
    if (!amqp_text_to_string(name, out)) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "a name must not contain a zero byte");
        return false;
    }
    char *kept = out;
    for (const char *at = out; *at != '\0'; at++)
        if (*at != '\r' && *at != '\n')
            *kept++ = *at;
    *kept = '\0';
    return true;
}

bool amqp_call_name_queue(struct amqp_call *call)
{
    if (call->method.queue.size > 0)
        return amqp_call_name(call, call->method.queue, call->queue);
    if (call->channel->last_queue == NULL) {
        amqp_call_fail(call, AMQP_NOT_FOUND, "no previously declared queue");
        return false;
    }
    strcpy(call->queue, call->channel->last_queue);
    return true;
}
