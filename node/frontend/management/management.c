/* The dialect of the management API: its table of routes, and RabbitMQ's format of errors. */
#include "node/frontend/management/management.h"
#include "node/frontend/common/api/operation_match.h"
#include "node/frontend/management/routes.h"
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static const struct api_operation *const tables[] = {
    management_cluster_routes, management_health_routes,     management_vhost_routes,
    management_queue_routes,   management_exchange_routes,   management_binding_routes,
    management_message_routes, management_connection_routes, management_policy_routes,
    management_user_routes,    management_definition_routes, management_missing_feature_routes,
};

static const struct api_operation *route_at(size_t index)
{
    for (size_t i = 0; i < COUNT(tables); i++)
        for (const struct api_operation *route = tables[i]; route->id != NULL; route++)
            if (index-- == 0)
                return route;
    return NULL;
}

/* A pattern includes the paths below it, and the first match applies. */
static const struct {
    const char *pattern, *reason;
} missing[] = {
    {"/api/shovels", "Flotilla has no shovels; a pipe (flotilla pipe) moves messages"},
    {"/api/federation-links", "Flotilla has no federation; a standby cluster keeps a copy at another site"},
    {"/api/*parameters", "Flotilla has no runtime parameters, and neither shovels nor federation"},
    {"/api/*-limits", "Flotilla limits clients by quotas instead; see flotilla quota"},
    {"/api/stream", "Flotilla does not serve RabbitMQ's stream protocol; use AMQP 0-9-1 or Kafka's protocol"},
    {"/api/rebalance", "Flotilla balances its leaders by itself"},
    {"/api/queues/quorum", "Flotilla places the replicas by itself; see flotilla cluster"},
    {"/api", "Flotilla's management API does not have this path"},
};

static const char *explain_missing(const char *path)
{
    for (size_t i = 0; i < COUNT(missing); i++)
        if (fnmatch(missing[i].pattern, path, FNM_PATHNAME | FNM_LEADING_DIR) == 0)
            return missing[i].reason;
    return "this port serves only /api/; the console is on http-port";
}

/* RabbitMQ reports a missing right with 401, and a conflict with 400. A wrong Host header keeps its status,
 * because clients do not show the reason for a 401. */
static unsigned translate_status(unsigned status, int error)
{
    return status == 403 && error != ERR_PERMISSION ? 401 : status == 409 || status == 422 ? 400 : status;
}

static const char *name_of_status(unsigned status)
{
    return status == 401 || status == 403 ? "not_authorized"
           : status == 404                ? "Object Not Found"
           : status == 405                ? "method_not_allowed"
           : status == 429                ? "too_many_requests"
           : status < 500                 ? "bad_request"
           : status == 500                ? "internal_server_error"
                                          : "service_unavailable";
}

static bool reads_parameter(const struct http_request *request)
{
    return strcmp(request->method, "GET") == 0 &&
           fnmatch("/api/*parameters", request->path, FNM_PATHNAME | FNM_LEADING_DIR) == 0;
}

/* Clients compare the reason for a missing object with RabbitMQ's text. */
static void translate_problem(const struct http_request *request, struct http_response *response,
                              const json_t *problem)
{
    char allowed[HTTP_ALLOW_SIZE];
    bool is_missing_object =
        response->status == 404 &&
        (api_route(&management_dialect, request, allowed) != NULL || reads_parameter(request));
    response->status = translate_status(response->status, management_error(problem));
    json_t *error = json_pack("{ss ss}", "error", name_of_status(response->status), "reason",
                              is_missing_object ? "Not Found" : management_text(problem, "detail"));
    char *text = json_dumps(error, JSON_COMPACT);
    bytes_close(&response->body);
    if (text != NULL)
        bytes_append(&response->body, text, strlen(text));
    free(text);
    json_decref(error);
}

static void finish(const struct http_request *request, struct http_response *response)
{
    struct bytes *body = &response->body;
    response->content_type = "application/json";
    if (response->status == 201 && body->size > 0) { /* The result is the location of the new object. */
        bytes_append(body, "", 1);
        if (body->size < HTTP_HEADERS_SIZE - 128)
            http_add_header(response, "Location", (const char *)body->data);
        bytes_close(body);
    } else if (response->status >= 400) {
        json_t *problem = json_loadb((const char *)body->data, body->size, 0, NULL);
        if (json_object_get(problem, "code") != NULL) /* A failed health check has its own format. */
            translate_problem(request, response, problem);
        json_decref(problem);
    }
}

const struct api_dialect management_dialect = {route_at, explain_missing, .finish = finish,
                                               .final_slash = FINAL_SLASH_IGNORED, .is_lenient = true};

bool management_handle(void *api, const struct http_request *request, struct http_response *response)
{
    return api_handle(api, &management_dialect, request, response);
}

bool management_admit_body(void *api, const struct http_request *request, struct http_response *response)
{
    return api_admit_body(api, request, response);
}

void management_reject(const struct http_request *request, struct http_response *response, int error,
                       const char *detail)
{
    api_reject(&management_dialect, request, response, error, detail);
}

/* A base URL with a final slash repeats a slash before or after "api". Any other may be an empty name. */
void management_normalize_path(const char *method, char *path)
{
    (void)method;
    size_t size = 0;
    for (const char *at = path; *at != '\0'; at++) {
        bool ends_base = size == 1 || (size == strlen("/api/") && memcmp(path, "/api/", size) == 0);
        if (*at != '/' || !ends_base)
            path[size++] = *at;
    }
    path[size] = '\0';
}
