/* Takes an HTTP request through its checks to an operation, and writes the response; see api.h. */
#include "node/frontend/common/api/api.h"
#include "node/api/conversion.h"
#include "node/api/operations.h"
#include "node/api/problem.h"
#include "node/config/config.h"
#include "node/env/limit_usage.h"
#include "node/frontend/common/api/json_count.h"
#include "node/frontend/common/api/operation_match.h"
#include "node/frontend/common/api/origin.h"
#include "node/service/metadata_view.h"
#include "node/session/pools.h"
#include "proto/util/memory.h"
#include <stdlib.h>

#define EVENT_STREAM_TYPE "text/event-stream"

/* A request in progress. */
struct api_request {
    struct api *api;
    const struct api_dialect *dialect;
    const struct api_operation *operation;
    struct http_response *response;
    struct http_login *login;
    struct api_call *call;       /* NULL unless the operation is running. */
    struct fair_hold slot, wait; /* The connection takes them over from the first part of a stream. */
    struct fair_hold arguments;
    bool continues_stream;
    bool has_started, is_done;
    unsigned status; /* The operation's result, while it is converted to `text`. */
    json_t *result;
    struct fair_hold result_bytes;
    struct bytes text;
};

/* ---- responses ---- */

static int append_text(const char *text, size_t size, void *data)
{
    bytes_append(data, text, size);
    return 0;
}

static void write_text(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

/* Writes a server-sent event (HTML Standard, section 9.2) with one field, and with `data` unless that is
 * NULL. */
static void write_event(struct bytes *out, const char *field, const char *value, const json_t *data)
{
    write_text(out, field);
    write_text(out, ": ");
    write_text(out, value);
    if (data != NULL) {
        write_text(out, "\ndata: ");
        json_dump_callback(data, append_text, out, JSON_COMPACT);
    }
    write_text(out, "\n\n");
}

/* A string is a finished document, and is written without quotes. */
static void write_document(struct bytes *out, json_t *body)
{
    if (json_is_string(body)) {
        write_text(out, json_string_value(body));
    } else if (body != NULL) {
        json_dump_callback(body, append_text, out, JSON_COMPACT | JSON_ENCODE_ANY);
        bytes_append(out, "\n", 1);
    }
}

static void write_json(struct http_response *response, unsigned status, json_t *body)
{
    response->status = status;
    if (response->continuation != NULL) {
        write_event(&response->body, "event", "problem", body); /* A stream has sent its status already. */
        return;
    }
    response->content_type = status >= 400 ? PROBLEM_CONTENT_TYPE : "application/json";
    if (status == 429 || status == 503)
        http_add_header(response, "Retry-After", "1");
    write_document(&response->body, body);
}

static void write_problem(struct http_response *response, unsigned status, int error, const char *detail)
{
    json_t *problem = problem_create(status, error, detail);
    write_json(response, status, problem);
    json_decref(problem);
}

static void write_error(struct http_response *response, int error, const char *detail)
{
    write_problem(response, problem_status(error), error, detail);
}

/* Replaces a body that is too large with an error, and then returns false. */
static bool limit_memory(const struct api *api, struct http_response *response)
{
    if (response->body.size <= response->max_body_bytes)
        return true;
    bytes_close(&response->body);
    write_error(response, ERR_OVERLOADED, limit_message(api->service->env, LIMIT_HTTP_RESPONSE_BYTES));
    return false;
}

static const char *id_of(const json_t *object)
{
    return json_string_value(json_object_get(object, "id"));
}

/* Writes the result of a stream's operation. Without events, the id serves as a heartbeat. */
static void write_events(struct bytes *out, json_t *result)
{
    size_t i;
    json_t *event, *events = json_object_get(result, "events"), *warning = json_object_get(result, "warning");
    json_t *missed = json_object_get(result, "missed");
    /* The count precedes the ids that pass its messages, so a client that resumes cannot lose it. */
    if (missed != NULL) {
        json_t *data = json_pack("{sO}", "count", missed);
        write_event(out, "event", "missed", data);
        json_decref(data);
    }
    json_array_foreach(events, i, event)
    {
        write_event(out, "id", id_of(event), json_object_get(event, "data"));
    }
    if (json_array_size(events) == 0 || missed != NULL)
        write_event(out, "id", id_of(result), NULL);
    if (warning != NULL) {
        json_t *data = json_pack("{sO}", "detail", warning);
        write_event(out, "event", "warning", data);
        json_decref(data);
    }
}

/* Completes a response whose body has the events of `result`. */
static void continue_stream(struct api *api, struct http_response *response, json_t *result)
{
    if (!limit_memory(api, response))
        return;
    http_continue(response, id_of(result));
    response->content_type = EVENT_STREAM_TYPE;
    http_add_header(response, "X-Accel-Buffering", "no"); /* nginx would otherwise hold events back. */
    api->events += json_array_size(json_object_get(result, "events"));
}

/* An EventSource gives up after any status but 200, and reconnects after the end of a stream (HTML Standard,
 * section 9.2.3). A temporary error therefore becomes a stream with one event. */
static void keep_event_source_trying(const struct http_request *request, struct http_response *response)
{
    bool is_temporary = response->status == 429 || response->status == 503 || response->status == 504;
    if (!is_temporary || !http_is_read(request) || request->accept == NULL ||
        strcmp(request->accept, EVENT_STREAM_TYPE) != 0)
        return;
    json_t *problem = json_loadb((const char *)response->body.data, response->body.size, 0, NULL);
    bytes_close(&response->body);
    response->status = 200;
    response->content_type = EVENT_STREAM_TYPE;
    /* The standard lets an event without a preceding id reset the position of the client. */
    if (request->last_event_id != NULL)
        write_event(&response->body, "id", request->last_event_id, NULL);
    write_event(&response->body, "event", "problem", problem);
    json_decref(problem);
}

static const struct api_operation *v1_operation_at(size_t index)
{
    return operation_at(index, NULL);
}

static const char *v1_explain_missing(const char *path)
{
    (void)path;
    return "there is no such path; /openapi.json lists them";
}

const struct api_dialect api_v1 = {v1_operation_at, v1_explain_missing, .finish = keep_event_source_trying};

void api_describe(struct http_response *response)
{
    json_t *document = openapi_create();
    write_json(response, 200, document);
    json_decref(document);
}

/* ---- requests ---- */

static void reject_login(const struct api *api, const struct http_request *request,
                         struct http_response *response, int status)
{
    write_error(response, status, http_login_explain(status));
    if (response->status == 401)
        http_login_challenge(api->service, request, response);
}

void api_reject(const struct api_dialect *dialect, const struct http_request *request,
                struct http_response *response, int error, const char *detail)
{
    write_problem(response, response->status, error, detail);
    dialect->finish(request, response);
}

bool api_admit_body(struct api *api, const struct http_request *request, struct http_response *response)
{
    if (response->state == NULL && (api->service == NULL || api->service->draining)) {
        response->body_verdict = ERR_SHUTTING_DOWN;
        return true;
    }
    if (response->state == NULL)
        response->state = http_login_start(api->logins, api->service, request, response);
    struct http_login *login = response->state;
    if (http_login_is_pending(login)) {
        http_wait(response);
        return false;
    }
    const struct session *session = http_login_session(login);
    response->body_verdict = http_login_status(login);
    if (response->body_verdict == 0) {
        http_set_user(request, response, session->account, false);
        if (!session_take(session, POOL_HTTP_BODY_BYTES, request->announced_bytes,
                          &request->connection->body))
            response->body_verdict = ERR_OVERLOADED;
    }
    http_login_destroy(login);
    response->state = NULL;
    return true;
}

/* A listener's limit is that of its largest route. Only a document may use it, because other bodies are
 * parsed on the event loop before any right is checked. */
static bool is_too_large(const struct api_operation *operation, const struct http_request *request)
{
    enum { JSON_BODY_MAX_BYTES = 2 << 20 };
    return request->body_status == ERR_TOO_LARGE ||
           (request->body.size > JSON_BODY_MAX_BYTES && schema_find(operation->body, ARGUMENT_TEXT) == NULL);
}

/* Returns the request's operation. Otherwise writes the response and returns NULL. */
static const struct api_operation *admit(struct api *api, const struct api_dialect *dialect,
                                         const struct http_request *request, struct http_response *response)
{
    if (api->service == NULL || api->service->draining) {
        write_error(response, ERR_SHUTTING_DOWN, "the node is starting or stopping; use another node");
        return NULL;
    }
    char allowed[HTTP_ALLOW_SIZE];
    const char *reason = origin_check(request, api->service->config->http_hosts);
    const struct api_operation *operation = api_route(dialect, request, allowed);
    if (reason != NULL) {
        write_error(response, ERR_PERMISSION, reason);
    } else if (operation == NULL && allowed[0] != '\0') {
        write_problem(response, 405, ERR_UNSUPPORTED,
                      "the path does not have this method; see the Allow header");
        http_add_header(response, "Allow", allowed);
    } else if (operation == NULL) {
        write_error(response, ERR_NOT_FOUND, dialect->explain_missing(request->path));
    } else if (is_too_large(operation, request)) {
        write_error(response, ERR_TOO_LARGE,
                    "a body may have 2 MiB, or 16 MiB for /api/definitions; send larger messages with "
                    "another protocol");
    } else if (request->body_status == ERR_OVERLOADED) {
        write_error(response, ERR_OVERLOADED, limit_message(api->service->env, LIMIT_HTTP_BODY_BYTES));
    } else if (request->body_status != 0) {
        reject_login(api, request, response, request->body_status);
    } else {
        return operation;
    }
    return NULL;
}

static void write_result(void *data)
{
    struct api_request *r = data;
    if (r->status < 400)
        (r->operation->is_stream ? write_events : write_document)(&r->text, r->result);
}

static void on_result_written(void *data)
{
    struct api_request *r = data;
    fair_hold_close(&r->result_bytes);
    if (r->status >= 400) {
        write_json(r->response, r->status, r->result);
    } else if (r->operation->is_stream && http_login_status(r->login) != 0) {
        bytes_close(&r->text);
        write_error(r->response, ERR_LOGIN_REQUIRED,
                    "the session has expired or was logged out, or its user or password has changed");
    } else {
        bytes_close(&r->response->body);
        r->response->body = r->text;
        if (r->operation->is_stream)
            continue_stream(r->api, r->response, r->result);
        else
            write_json(r->response, r->status, NULL);
    }
    if (operation_is_read(r->operation) && r->status < 400 &&
        !session_may_output(http_login_session(r->login), r->response->body.size)) {
        bytes_close(&r->response->body);
        write_error(r->response, ERR_OVERLOADED,
                    session_pool_message(http_login_session(r->login), POOL_HTTP_RESPONSE_BYTES));
    }
    const char *location = r->status == 202 ? json_string_value(json_object_get(r->result, "url")) : NULL;
    if (location != NULL)
        http_add_header(r->response, "Location", location);
    json_decref(r->result);
    r->is_done = true;
    if (r->response->waits)
        http_resume(r->response);
}

static void on_done(void *data, unsigned status, json_t *body)
{
    struct api_request *r = data;
    r->call = NULL;
    r->status = status;
    r->result = json_incref(body);
    /* A lower layer that stops after the API may complete an abandoned call, so `api->service` may be NULL.
     */
    const struct session *session = http_login_session(r->login);
    size_t bytes = conversion_memory(body);
    /* A result that on_result_written would discard must not hold its memory until then. */
    if (operation_is_read(r->operation) && status < 400 && !session_may_output(session, bytes)) {
        json_decref(r->result);
        r->status = problem_status(ERR_OVERLOADED);
        r->result =
            problem_create(r->status, ERR_OVERLOADED,
                           session_pool_message(http_login_session(r->login), POOL_HTTP_RESPONSE_BYTES));
        bytes = 0;
    }
    if (bytes > HTTP_SMALL_BODY_BYTES) { /* The result may wait behind others, and must count meanwhile. */
        fair_hold_open(&r->result_bytes, sessions_pool(session->sessions, POOL_HTTP_RESPONSE_BYTES),
                       session_pool_user(session));
        fair_hold_set(&r->result_bytes, bytes);
    }
    conversion_run(session->service->env, turn_owner_of(session->account), conversion_cost(r->result),
                   write_result, on_result_written, r);
}

static void on_abandoned(struct http_response *response)
{
    struct api_request *r = response->state;
    if (r->call != NULL)
        async_cancel(&r->call->async);
}

static bool carries_messages(const struct api_operation *operation)
{
    return operation->messages != NULL || operation->takes_idempotency_key || operation->is_stream ||
           schema_find(operation->body, "messages") != NULL;
}

/* Selects and returns the user whose shares and turns apply. */
static const char *select_user(struct api_request *r, const struct http_request *request, bool waits,
                               bool *is_admin)
{
    const struct session *session = http_login_session(r->login);
    const char *user = session->account;
    *is_admin = session_is_admin(session);
    if (r->api->service->config->security.access_control == ACCESS_OFF) {
        /* Nothing identifies an administrator, so the kind of request decides. */
        *is_admin = !waits && !carries_messages(r->operation);
        user = *is_admin ? "(administration)" : user;
    }
    http_set_user(request, r->response, user, *is_admin);
    return user;
}

/* Returns false if the request must wait for its user's turn. It counts as in progress meanwhile. Without a
 * share, it continues to its rejection. */
static bool take_turn(struct api_request *r, const struct http_request *request)
{
    bool is_admin;
    if (http_login_status(r->login) != 0)
        return true;
    const char *user = select_user(r, request, false, &is_admin);
    if (!r->continues_stream && r->slot.amount == 0 &&
        !session_take_as(http_login_session(r->login), user, is_admin, POOL_HTTP_REQUESTS, 1, &r->slot))
        return true;
    return http_take_turn(request, r->response);
}

/* Returns NULL if the request is within its user's shares, and otherwise the reason. Waits have a smaller
 * pool than all requests, so they cannot block the publishers that they wait for. */
static const char *take_shares(struct api_request *r, const struct http_request *request,
                               const json_t *arguments)
{
    const struct session *session = http_login_session(r->login);
    bool waits = r->operation->is_stream || json_integer_value(json_object_get(arguments, "wait_ms")) > 0;
    bool is_admin;
    const char *user = select_user(r, request, waits, &is_admin);
    fair_hold_close(&r->slot); /* The arguments may have selected another user than take_turn. */
    if (r->continues_stream)
        return NULL;
    if (waits && !session_take_as(session, user, is_admin, POOL_HTTP_WAITS, 1, &r->wait))
        return session_pool_message(session, POOL_HTTP_WAITS);
    if (!session_take_as(session, user, is_admin, POOL_HTTP_REQUESTS, 1, &r->slot))
        return session_pool_message(http_login_session(r->login), POOL_HTTP_REQUESTS);
    /* A response with leased messages cannot be dropped later. */
    return r->operation->messages != NULL && r->response->max_body_bytes == 0
               ? session_pool_message(http_login_session(r->login), POOL_HTTP_RESPONSE_BYTES)
               : NULL;
}

/* Returns false if parsing would exceed the user's share. operation_match.c parses neither a document nor a
 * body with too many values. */
static bool take_parsed(struct api_request *r, const struct bytes *body)
{
    return schema_find(r->operation->body, ARGUMENT_TEXT) != NULL ||
           session_take_parsed(http_login_session(r->login), body->data, body->size, &r->arguments) ||
           json_count_values(body->data, body->size) > JSON_ARGUMENT_VALUES_MAX;
}

/* Returns false after writing the response if the operation cannot start. The body is parsed only after the
 * login. */
static bool start_operation(struct api_request *r, const struct http_request *request)
{
    struct error reason;
    int rv = http_login_status(r->login);
    if (rv != 0) {
        reject_login(r->api, request, r->response, rv);
        return false;
    }
    if (!r->continues_stream && r->slot.amount == 0) {
        write_error(r->response, ERR_OVERLOADED,
                    session_pool_message(http_login_session(r->login), POOL_HTTP_REQUESTS));
        return false;
    }
    if (!take_parsed(r, &request->body)) {
        write_error(r->response, ERR_OVERLOADED,
                    session_pool_message(http_login_session(r->login), POOL_HTTP_BODY_BYTES));
        return false;
    }
    const char *last_event_id = r->continues_stream ? r->response->continuation : request->last_event_id;
    json_t *arguments = api_collect_arguments(r->dialect, r->operation, request, last_event_id, &reason);
    if (arguments == NULL) {
        write_error(r->response, ERR_INVALID_ARGUMENT, reason.message);
        return false;
    }
    const char *denial = take_shares(r, request, arguments);
    if (denial != NULL) {
        json_decref(arguments);
        write_error(r->response, ERR_OVERLOADED, denial);
        return false;
    }
    r->response->cancel = on_abandoned;
    /* A change may end its own login, and must still report that. */
    if (operation_is_read(r->operation) || r->operation->messages != NULL)
        http_login_on_end(r->login, on_abandoned);
    r->call = api_call_start(r->api->monitoring, r->operation, http_login_session(r->login), arguments, 0,
                             on_done, r);
    /* The first part of a stream must not wait, because it carries the status. */
    if (r->operation->is_stream && !r->continues_stream)
        async_cancel(&r->call->async);
    return true;
}

/* Returns true if the response is complete. */
static bool advance(struct api_request *r, const struct http_request *request)
{
    if (!r->has_started && !http_login_is_pending(r->login) && take_turn(r, request)) {
        r->has_started = true;
        if (!start_operation(r, request))
            r->is_done = true;
    }
    if (!r->is_done)
        http_wait(r->response);
    return r->is_done;
}

static struct api_request *request_create(struct api *api, const struct api_dialect *dialect,
                                          const struct http_request *request, struct http_response *response)
{
    const struct api_operation *operation = admit(api, dialect, request, response);
    if (operation == NULL)
        return NULL;
    struct api_request *r = memory_alloc(sizeof(*r));
    *r = (struct api_request){api, dialect, operation, response,
                              .login = http_login_start(api->logins, api->service, request, response)};
    r->continues_stream = response->continuation != NULL;
    return r;
}

static void request_destroy(struct api_request *r, const struct http_request *request)
{
    if (r->response->continuation != NULL && !r->continues_stream) {
        request->connection->stream[0] = r->slot;
        request->connection->stream[1] = r->wait;
    } else {
        fair_hold_close(&r->slot);
        fair_hold_close(&r->wait);
    }
    fair_hold_close(&r->arguments);
    http_login_destroy(r->login);
    free(r);
}

bool api_handle(struct api *api, const struct api_dialect *dialect, const struct http_request *request,
                struct http_response *response)
{
    bool continues_stream = response->continuation != NULL;
    if (response->state == NULL)
        response->state = request_create(api, dialect, request, response);
    if (response->state != NULL) {
        continues_stream = ((struct api_request *)response->state)->continues_stream;
        if (!advance(response->state, request))
            return false;
        request_destroy(response->state, request);
        response->state = NULL;
        response->cancel = NULL;
    }
    /* Only the result of a read can be dropped, because a client must learn the outcome of a change. */
    if (http_is_read(request) && response->continuation == NULL)
        (void)limit_memory(api, response);
    if (!continues_stream) {
        api->responses[(response->status >= 400) + (response->status >= 500)]++;
        dialect->finish(request, response);
    }
    return true;
}

/* ---- start and stop ---- */

void api_start(struct api *api, struct service *service)
{
    static const char *const labels[API_STATUS_CLASSES] = {"status=\"2xx\"", "status=\"4xx\"",
                                                           "status=\"5xx\""};
    api->service = service;
    api->relay =
        (struct relay_server){.service = service, .handler = api_serve_relayed, .data = api->monitoring};
    api->leader_relay = (struct relay_server){.service = service,
                                              .channel = RELAY_API_LEADER,
                                              .handler = api_serve_relayed,
                                              .data = api->monitoring};
    relay_start(&api->relay);
    relay_start(&api->leader_relay);
    metrics_add_counter(service->metrics, &api->events_metric, "flotilla_http_api_events_total",
                        "Records sent as server-sent events.", "", &api->events);
    for (unsigned i = 0; i < API_STATUS_CLASSES; i++)
        metrics_add_counter(service->metrics, &api->response_metrics[i], "flotilla_http_api_responses_total",
                            "Responses of the HTTP API, by class of status.", labels[i], &api->responses[i]);
}

void api_drain(struct api *api)
{
    if (api->service == NULL)
        return;
    relay_drain(&api->relay);
    relay_drain(&api->leader_relay);
}

void api_stop(struct api *api)
{
    if (api->service == NULL)
        return;
    relay_stop(&api->relay);
    relay_stop(&api->leader_relay);
    metrics_remove(&api->events_metric);
    for (unsigned i = 0; i < API_STATUS_CLASSES; i++)
        metrics_remove(&api->response_metrics[i]);
    api->service = NULL;
}
