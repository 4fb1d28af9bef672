/* Takes an HTTP request through its checks to an operation, and writes the response; see api.h. */
#include "node/frontend/http/api/api.h"
#include "node/base/memory.h"
#include "node/config/config.h"
#include "node/frontend/http/api/operations.h"
#include "node/frontend/http/api/origin.h"
#include "node/frontend/http/api/problem.h"
#include "node/frontend/http/api/router.h"
#include "node/service/metadata_view.h"
#include <stdlib.h>

/* A request in progress. */
struct api_request {
    struct api *api;
    const struct api_operation *operation;
    struct http_response *response;
    struct http_login *login;
    struct api_call *call; /* NULL unless the operation is running. */
    bool has_started, is_done;
};

/* ---- responses ---- */

static int append_text(const char *text, size_t size, void *data)
{
    bytes_append(data, text, size);
    return 0;
}

static void write_json(struct http_response *response, unsigned status, json_t *body)
{
    response->status = status;
    response->content_type = status >= 400 ? PROBLEM_CONTENT_TYPE : "application/json";
    if (status == 429 || status == 503)
        http_add_header(response, "Retry-After", "1");
    if (body != NULL) {
        json_dump_callback(body, append_text, &response->body, JSON_COMPACT);
        bytes_append(&response->body, "\n", 1);
    }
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

/* Only the result of a read can be dropped, because a client must learn the outcome of a change. */
static void limit_memory(const struct http_request *request, struct http_response *response)
{
    if (response->body.size <= response->max_body_bytes || !http_is_read(request))
        return;
    bytes_close(&response->body);
    write_error(response, ERR_OVERLOADED, "unread responses to other clients have used up the memory limit");
}

void api_describe(struct http_response *response)
{
    json_t *document = openapi_create();
    write_json(response, 200, document);
    json_decref(document);
}

/* ---- requests ---- */

/* Returns the request's operation. Otherwise writes the response and returns NULL. */
static const struct api_operation *admit(struct api *api, const struct http_request *request,
                                         struct http_response *response)
{
    if (api->service == NULL || api->service->draining) {
        write_error(response, ERR_SHUTTING_DOWN, "the node is starting or stopping; use another node");
        return NULL;
    }
    char allowed[HTTP_ALLOW_SIZE];
    const char *reason = origin_check(request, api->service->config->http_hosts);
    const struct api_operation *operation = api_route(request, allowed);
    if (reason != NULL) {
        write_error(response, ERR_PERMISSION, reason);
    } else if (operation == NULL && allowed[0] != '\0') {
        write_problem(response, 405, ERR_UNSUPPORTED,
                      "the path does not have this method; see the Allow header");
        http_add_header(response, "Allow", allowed);
    } else if (operation == NULL) {
        write_error(response, ERR_NOT_FOUND, "there is no such path; /openapi.json lists them");
    } else if (request->body_status != 0) {
        write_error(response, request->body_status,
                    request->body_status == ERR_TOO_LARGE
                        ? "a body may have 2 MiB; send larger messages with another protocol"
                        : "the bodies of other requests have used up the memory limit");
    } else if (api->requests >= api->requests_max) {
        write_error(response, ERR_OVERLOADED, "too many requests are in progress on this node");
    } else {
        return operation;
    }
    return NULL;
}

static void on_done(void *data, unsigned status, json_t *body)
{
    struct api_request *r = data;
    write_json(r->response, status, body);
    r->call = NULL;
    r->is_done = true;
    if (r->response->waits)
        http_resume(r->response);
}

static void on_abandoned(struct http_response *response)
{
    struct api_request *r = response->state;
    if (r->call != NULL)
        api_cancel(r->call);
}

/* Returns false after writing the response if the operation cannot start. The body is parsed only after the
 * login. */
static bool start_operation(struct api_request *r, const struct http_request *request)
{
    char reason[SCHEMA_REASON_SIZE];
    struct service *service = r->api->service;
    int rv = http_login_status(r->login);
    if (rv != 0) {
        write_error(r->response, rv, http_login_explain(rv));
        if (r->response->status == 401)
            http_login_challenge(service, request, r->response);
        return false;
    }
    json_t *arguments = api_collect_arguments(r->operation, request, reason);
    if (arguments == NULL) {
        write_error(r->response, ERR_INVALID_ARGUMENT, reason);
        return false;
    }
    r->response->cancel = on_abandoned;
    r->call = api_call_start(r->api, r->operation, http_login_session(r->login), arguments, on_done, r);
    return true;
}

/* Returns true if the response is complete. */
static bool advance(struct api_request *r, const struct http_request *request)
{
    if (!r->has_started && !http_login_is_pending(r->login)) {
        r->has_started = true;
        if (!start_operation(r, request))
            r->is_done = true;
    }
    if (!r->is_done)
        http_wait(r->response);
    return r->is_done;
}

static struct api_request *request_create(struct api *api, const struct http_request *request,
                                          struct http_response *response)
{
    const struct api_operation *operation = admit(api, request, response);
    if (operation == NULL)
        return NULL;
    struct api_request *r = memory_alloc(sizeof(*r));
    *r = (struct api_request){api, operation, response,
                              .login = http_login_start(api->logins, api->service, request, response)};
    api->requests++;
    return r;
}

static void request_destroy(struct api_request *r)
{
    r->api->requests--;
    http_login_destroy(r->login);
    free(r);
}

bool api_handle(struct api *api, const struct http_request *request, struct http_response *response)
{
    if (response->state == NULL)
        response->state = request_create(api, request, response);
    if (response->state != NULL) {
        if (!advance(response->state, request))
            return false;
        request_destroy(response->state);
        response->state = NULL;
        response->cancel = NULL;
    }
    limit_memory(request, response);
    api->responses[(response->status >= 400) + (response->status >= 500)]++;
    return true;
}

/* ---- start and stop ---- */

void api_start(struct api *api, struct service *service)
{
    static const char *const labels[API_STATUS_CLASSES] = {"status=\"2xx\"", "status=\"4xx\"",
                                                           "status=\"5xx\""};
    api->service = service;
    api->relay = (struct relay_server){.service = service, .handler = api_serve_relayed, .data = api};
    relay_start(&api->relay);
    for (unsigned i = 0; i < API_STATUS_CLASSES; i++)
        metrics_add_counter(service->metrics, &api->response_metrics[i], "flotilla_http_api_responses_total",
                            "Responses of the HTTP API, by class of status.", labels[i], &api->responses[i]);
}

void api_drain(struct api *api)
{
    if (api->service != NULL)
        relay_drain(&api->relay);
}

void api_stop(struct api *api)
{
    if (api->service == NULL)
        return;
    relay_stop(&api->relay);
    api_close_leases(api);
    for (unsigned i = 0; i < API_STATUS_CLASSES; i++)
        metrics_remove(&api->response_metrics[i]);
    api->service = NULL;
}
