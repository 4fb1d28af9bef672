/* Handles CALL, which runs an operation of node/api/. The operation's row also decides what a retry means, so
 * a client needs no knowledge of the operations. */
#include "node/api/conversion.h"
#include "node/api/operations.h"
#include "node/api/problem.h"
#include "node/frontend/common/api/json_count.h"
#include "node/frontend/native/dispatch.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    VALUE_BYTES = 128,          /* The approximate memory of a parsed value. */
    CHANGE_RESULT_BYTES = 4096, /* Changes have small results. */
};

struct native_call {
    struct session session; /* A copy, because a change continues after its connection has closed. */
    const struct api_operation *operation;
    struct api_call *call;
    json_t *result; /* While it is converted to `payload`. */
    struct slice payload;
};

static void write_result(void *data)
{
    struct native_call *c = ((struct request *)data)->state;
    char *text = c->result != NULL ? json_dumps(c->result, JSON_COMPACT) : NULL;
    c->payload = text != NULL ? slice_copy(text, strlen(text)) : slice_none();
    free(text);
}

static void on_result_written(void *data)
{
    struct request *r = data;
    struct native_call *c = r->state;
    struct slice payload = c->payload;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__PingResponse response = FLOTILLA__PING_RESPONSE__INIT;
    json_decref(c->result);
    if (payload.size > 0 && operation_is_read(c->operation) &&
        !session_may_output(&c->session, payload.size)) {
        slice_unref(&payload);
        request_fail(r, ERR_OVERLOADED, NULL);
        return;
    }
    response.status = &status;
    request_respond_payload(r, &response.base, &payload, payload.size > 0);
}

static void respond(struct request *r, json_t *result)
{
    struct native_call *c = r->state;
    c->result = r->connection != NULL ? json_incref(result) : NULL;
    r->cancel = r->end_wait = NULL;
    conversion_run(r->server->env, turn_owner_of(c->session.account), conversion_cost(c->result),
                   write_result, on_result_written, r);
}

/* Reports that a change may have taken effect, and stops the client's retries. */
static void fail_as_unknown(struct request *r, const char *reason, const char *detail)
{
    struct error error;
    error_set(&error, ERR_OUTCOME_UNKNOWN, "the change may have taken effect; %s%s", reason, detail);
    Flotilla__Status status = status_make(error.code, error_describe(&error));
    status.is_final = true;
    request_fail_status(r, &status);
}

static void fail(struct request *r, const struct api_operation *operation, int error, const char *detail)
{
    const Flotilla__CallRequest *m = r->message;
    enum error_class class = error_class_of(error);
    Flotilla__Status status = status_make(error, detail);
    /* The client's time is used up. A retry would find a new topic, and hide that it has no leaders. */
    status.is_final = error == ERR_TIMED_OUT && m->timeout_ms > 0 &&
                      env_clock_ns(r->server->env) - r->started_ns >= (m->timeout_ms - 1) * NS_PER_MS;
    bool is_repeated_change = m->is_retry && !operation_is_read(operation);
    if (is_repeated_change && error == operation->error_if_done)
        respond(r, NULL);
    else if (class == ERROR_OUTCOME_UNKNOWN && !operation_may_repeat(operation))
        fail_as_unknown(r, "", detail);
    /* The first attempt may have caused this error, for example by removing a right. */
    else if (is_repeated_change && class != ERROR_RETRIABLE && class != ERROR_OUTCOME_UNKNOWN)
        fail_as_unknown(r, "its response was lost, and its retry failed: ", detail);
    else
        request_fail_status(r, &status);
}

static void on_done(void *data, unsigned status, json_t *body)
{
    struct request *r = data;
    const struct api_operation *operation = ((struct native_call *)r->state)->operation;
    const char *detail = json_string_value(json_object_get(body, "detail"));
    /* Only the result of a read can be dropped, because a client must learn the outcome of a change. */
    int overload = operation_is_read(operation) ? request_check_output(r) : 0;
    if (status >= 400)
        fail(r, operation, problem_error(body), detail != NULL ? detail : "");
    else if (overload != 0)
        request_fail(r, overload, NULL);
    else
        respond(r, body);
}

static void cancel(struct request *r)
{
    async_cancel(&((struct native_call *)r->state)->call->async);
}

/* Returns valid arguments, or NULL and a reason. The reason never quotes the input, which may have a
 * password. */
static json_t *parse_arguments(struct request *r, const struct api_operation *operation, const char *text,
                               struct error *reason)
{
    size_t size = strlen(text), values = json_count_values((const unsigned char *)text, size);
    if (values > JSON_ARGUMENT_VALUES_MAX) {
        error_set(reason, ERR_INVALID_ARGUMENT, "the arguments may have at most %d values",
                  JSON_ARGUMENT_VALUES_MAX);
        return NULL;
    }
    json_t *arguments = size > 0 ? json_loadb(text, size, JSON_REJECT_DUPLICATES, NULL) : json_object();
    if (!operation_accepts(operation, arguments, reason)) {
        json_decref(arguments);
        return NULL;
    }
    request_hold(r, size + values * VALUE_BYTES);
    return arguments;
}

void native_call(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__CallRequest *m = (const Flotilla__CallRequest *)message;
    struct error reason;
    const struct api_operation *operation = operation_for_client(m->operation, &reason);
    if (operation != NULL && m->is_retry && !operation_may_repeat(operation)) {
        fail_as_unknown(r, "its response was lost, and it cannot be repeated safely", "");
        return;
    }
    json_t *arguments = operation != NULL ? parse_arguments(r, operation, m->arguments, &reason) : NULL;
    if (arguments == NULL) {
        request_fail(r, operation == NULL ? ERR_UNSUPPORTED : ERR_INVALID_ARGUMENT, reason.message);
        return;
    }
    struct native_call *c = request_state(r, sizeof(*c));
    c->session = *request_session(r);
    c->operation = operation;
    request_reserve_records(
        r, operation_is_read(operation) || operation->messages != NULL ? SIZE_MAX : CHANGE_RESULT_BYTES);
    c->call = api_call_start(r->connection->server->monitoring, operation, &c->session, arguments,
                             m->timeout_ms, on_done, r);
    r->cancel = r->end_wait = cancel;
}
