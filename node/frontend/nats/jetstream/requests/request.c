#include "node/frontend/nats/jetstream/requests/request.h"

#include "node/env/limit_usage.h"
#include "node/frontend/common/api/json_count.h"
#include "node/service/admin/admin.h"
#include "node/service/metadata_view.h"
#include "node/service/subject_access.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"

enum { BODY_BYTES_MAX = 32 * 1024, BODY_VALUES_MAX = 512 };
/* The memory of a handler, and how often it copies the texts of a body. */
enum { STATE_BYTES = 4096, BODY_COPIES = 3 };

/* ---- ending ---- */

static void release_state(struct js_request *r)
{
    if (r->close_state != NULL)
        r->close_state(r->state);
    free(r->state);
}

static void free_request(struct js_request *r)
{
    release_state(r);
    if (r->client != NULL && r->client->request_count-- == limit_value(r->client->js->service->env,
                                                                       LIMIT_CONNECTION_JETSTREAM_REQUESTS))
        js_client_wake(r->client);
    fair_hold_close(&r->slot);
    fair_hold_close(&r->memory);
    list_remove(&r->node);
    json_decref(r->body);
    free(r->reply);
    free(r->arguments);
    free(r);
}

void js_send_json(struct service *s, const char *inbox, json_t *response)
{
    char *text = inbox != NULL ? json_dumps(response, JSON_COMPACT) : NULL;
    if (text != NULL)
        subject_respond(
            s, inbox,
            &(struct subject_message){.subject = inbox, .data = (unsigned char *)text, .size = strlen(text)});
    free(text);
    json_decref(response);
}

void js_request_respond(struct js_request *r, json_t *response)
{
    json_object_set_new(response, "type",
                        json_sprintf("io.nats.jetstream.api.v1.%s_response", r->operation->response_type));
    js_send_json(r->session.service, r->client != NULL ? r->reply : NULL, response);
    free_request(r);
}

void js_request_respond_message(struct js_request *r, struct subject_message message)
{
    message.subject = r->reply;
    if (r->client != NULL && r->reply != NULL)
        subject_respond(r->session.service, r->reply, &message);
    free_request(r);
}

static void respond_with_status(struct js_request *r, struct js_error error)
{
    char text[sizeof error.description + 32];
    int status = (int)error.code / JS_ERROR_NUMBERS;
    if (error.code == JS_INVALID_JSON)
        strcpy(error.description, "Malformed Request");
    if (error.code == JS_INVALID_JSON || error.code == JS_BAD_REQUEST)
        status = 408;
    if (error.code ==
        JS_STREAM_NOT_FOUND) /* NATS has no responders then, and 404 denotes a missing message. */
        status = 503;
    for (char *c = error.description; *c != '\0'; c++)
        if (*c < ' ' || *c > '~')
            *c = '?';
    size_t size = (size_t)snprintf(text, sizeof text, "NATS/1.0 %d %s\r\n\r\n", status, error.description);
    js_request_respond_message(
        r, (struct subject_message){.data = (unsigned char *)text, .headers_size = size, .size = size});
}

void js_request_reject(struct js_request *r, const struct js_error *error)
{
    if (r->client != NULL)
        r->js->counters[JS_REQUEST_ERRORS]++;
    if (r->operation->response_type != NULL)
        js_request_respond(r, js_error_to_json(error));
    else
        respond_with_status(r, *error);
}

void js_request_fail(struct js_request *r, enum js_error_code code, const char *format, ...)
{
    struct js_error error;
    va_list arguments;
    va_start(arguments, format);
    js_error_vset(&error, code, format, arguments);
    va_end(arguments);
    js_request_reject(r, &error);
}

bool js_request_failed(struct js_request *r, int status, const char *message)
{
    if (status == 0 && r->client != NULL)
        return false;
    struct js_error error;
    js_error_from_status(&error, status != 0 ? status : ERR_CANCELED, message);
    js_request_reject(r, &error);
    return true;
}

void js_requests_leave_client(struct jetstream_client *client)
{
    LIST_FOR_EACH (node, &client->js->requests) {
        struct js_request *r = LIST_ITEM(node, struct js_request, node);
        if (r->client == client)
            r->client = NULL;
    }
}

void js_requests_leave_node(struct jetstream *js)
{
    while (!list_empty(&js->requests)) {
        struct js_request *r = LIST_ITEM(list_first(&js->requests), struct js_request, node);
        r->js = NULL;
        list_remove(&r->node);
    }
}

/* ---- starting ---- */

void *js_request_state(struct js_request *r, size_t size, void (*close)(void *state))
{
    release_state(r);
    r->close_state = close;
    r->state = memory_zalloc(size);
    return r->state;
}

static void on_caught_up(struct admin_req *req, int status)
{
    struct js_request *r = req->data;
    if (!js_request_failed(r, status, req->error->message))
        r->operation->handle(r);
}

void js_request_restart(struct js_request *r)
{
    struct admin_req *req = js_request_state(r, sizeof *req, NULL);
    req->data = r;
    admin_catch_up(&r->session, req, on_caught_up);
}

/* A request that lists the streams, or misses its own, also catches up. Its client may have seen a stream on
 * another node while its creation was still completing. */
static void on_gate_passed(struct name_wait *wait, int status)
{
    struct js_request *r = container_of(wait, struct js_request, names);
    if (js_request_failed(r, status, names_error_text(status)))
        return;
    if (topic_captures(view_visible_topic(&r->session, r->stream, strlen(r->stream))))
        r->operation->handle(r);
    else
        js_request_restart(r);
}

static void run(struct js_request *r)
{
    int status = names_await(r->session.service, &r->names, NAMES_REQUIRED, on_gate_passed);
    if (status != NAMES_PENDING)
        on_gate_passed(&r->names, status);
}

static bool split_arguments(struct js_request *r, struct js_error *error)
{
    char *rest = r->arguments;
    r->stream = strsep(&rest, ".");
    r->consumer = rest != NULL ? strsep(&rest, ".") : "";
    r->filter = rest != NULL ? rest : "";
    unsigned count = r->filter[0] != '\0' ? 3 : r->consumer[0] != '\0' ? 2 : r->stream[0] != '\0';
    if (count >= r->operation->min_arguments && count <= r->operation->max_arguments)
        return true;
    return js_error_set(error, JS_BAD_REQUEST, "the subject has too %s tokens after $JS.API.%s",
                        count < r->operation->min_arguments ? "few" : "many", r->operation->name);
}

static bool parse_body(struct js_request *r, const struct subject_message *message, struct js_error *error)
{
    const unsigned char *text = message->data + message->headers_size;
    size_t size = message->size - message->headers_size;
    if (size > BODY_BYTES_MAX || json_count_values(text, size) > BODY_VALUES_MAX)
        return js_error_set(error, JS_BAD_REQUEST, "a request may have at most %d bytes and %d JSON values",
                            BODY_BYTES_MAX, BODY_VALUES_MAX);
    size_t bytes = sizeof *r + STATE_BYTES + strlen(message->subject) +
                   (r->reply != NULL ? strlen(r->reply) : 0) + json_text_memory((const char *)text, size) +
                   BODY_COPIES * size;
    if (!session_take(&r->session, POOL_CLIENT_STATE_BYTES, bytes, &r->memory))
        return js_error_set(error, JS_TOO_MANY_REQUESTS, "too many requests: %s",
                            session_pool_message(&r->session, POOL_CLIENT_STATE_BYTES));
    json_error_t cause;
    r->body = size > 0 ? json_loadb((const char *)text, size, JSON_DECODE_ANY, &cause) : json_null();
    if (json_is_null(r->body))
        r->body = json_object();
    if (!json_is_object(r->body))
        return js_error_set(error, JS_INVALID_JSON, "invalid JSON: %s",
                            r->body == NULL ? cause.text : "expected an object");
    return r->operation->fields == NULL ||
           js_fields_check(r->body, r->operation->fields, JS_BAD_REQUEST, error);
}

void js_request_start(struct jetstream_client *client, const struct js_operation *operation,
                      const char *arguments, const struct subject_message *message)
{
    struct jetstream *js = client->js;
    struct js_request *r = memory_alloc(sizeof *r);
    *r = (struct js_request){.js = js,
                             .client = client,
                             .session = *client->session,
                             .operation = operation,
                             .reply = message->reply != NULL ? memory_strdup(message->reply) : NULL,
                             .arguments = memory_strdup(arguments)};
    list_push(&js->requests, &r->node);
    client->request_count++;

    struct js_error error;
    if (!session_take(&r->session, js->request_pool, 1, &r->slot))
        js_request_fail(r, JS_TOO_MANY_REQUESTS, "too many requests: %s",
                        session_pool_message(&r->session, js->request_pool));
    else if (split_arguments(r, &error) && parse_body(r, message, &error))
        run(r);
    else
        js_request_reject(r, &error);
}

bool jetstream_owns_subject(const char *subject)
{
    if (strncmp(subject, "$JS.", strlen("$JS.")) != 0)
        return false;
    return strcmp(subject, "$JS.EVENT") != 0 && strncmp(subject, "$JS.EVENT.", strlen("$JS.EVENT.")) != 0;
}
