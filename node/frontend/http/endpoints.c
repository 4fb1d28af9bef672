/* Routes the requests of the HTTP port, and handles /livez, /readyz, /stopz, /metrics and /crl/. */
#include "node/frontend/http/endpoints.h"
#include "node/config/config.h"
#include "node/env/host_shared.h"
#include "node/frontend/common/ports/spread.h"
#include "node/frontend/http/auth.h"
#include "node/frontend/http/registry/confluent.h"
#include "node/monitor/host_health.h"
#include "node/monitor/metrics/scrape.h"
#include "node/service/admin/stopping.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static void add_text(struct http_response *response, const char *text)
{
    bytes_append(&response->body, text, strlen(text));
}

/* The console's probe can read a response from another origin only if it has named the node's cluster. */
static void confirm_cluster(const struct service *s, const struct http_request *request,
                            struct http_response *response)
{
    char id[VIEW_FOUNDING_ID_SIZE];
    if (s != NULL && request->query_count == 1 && strcmp(request->query[0].name, "founding_id") == 0 &&
        view_founding_id_text(s, id) != NULL && strcmp(request->query[0].value, id) == 0)
        http_add_header(response, "Access-Control-Allow-Origin", "*");
}

/* Serves /livez. Being called proves that this event loop runs. The other cores are not asked over their
 * links, because a failed link is no reason to restart the host. */
static bool serve_livez(struct endpoints *e, const struct http_request *request,
                        struct http_response *response)
{
    const struct host_shared *host = e->service != NULL ? e->service->config->host : NULL;
    char text[64] = "ok\n";
    uint32_t core;
    confirm_cluster(e->service, request, response);
    if (host != NULL && spread_has_stuck_core(host->spread, &core)) {
        response->status = 503;
        snprintf(text, sizeof(text), "the event loop of core %u is stuck\n", (unsigned)core);
    }
    add_text(response, text);
    return true;
}

/* A response that waits for the other cores of the host. */
struct host_wait {
    struct endpoints *endpoints;
    struct http_response *response;
    bool is_complete;
    bool prints; /* True if /metrics does not wait, and prints this core's registry instead. */
    struct metrics_printer printer;
};

static struct host_wait *begin_wait(struct endpoints *e, struct http_response *response)
{
    const struct host_wait wait = {.endpoints = e, .response = response};
    return response->state = memory_dup(&wait, sizeof(wait));
}

static void end_wait(struct host_wait *wait)
{
    wait->is_complete = true;
    if (wait->response->waits)
        http_resume(wait->response);
}

/* Returns the result of the handler. */
static bool poll_wait(struct http_response *response)
{
    struct host_wait *wait = response->state;
    if (!wait->is_complete) {
        http_wait(response);
        return false;
    }
    free(wait);
    response->state = NULL;
    return true;
}

/* The first line of the body is the result, and each further line describes one problem. The problems name
 * nodes and topics, so they are omitted if clients must log in. `health` is NULL without a service. */
static void describe_readiness(const struct endpoints *e, const struct host_health *health,
                               struct http_response *response)
{
    struct problem_list list = {.count = 0};
    unsigned next = 0;
    const char *reason = e->stopping ? "the node is stopping" : NULL;
    if (health == NULL)
        reason = "the cluster's metadata is not open yet";
    else
        host_health_problems(health, &list);
    if (list.count > 0 && list.items[0].severity == SEVERITY_NOT_READY)
        reason = list.items[next++].message;
    if (reason != NULL)
        response->status = 503;
    if (e->access_control == ACCESS_ENFORCE) {
        add_text(response, reason != NULL ? "not ready\n" : "ready\n");
        return;
    }
    if (reason != NULL)
        add_text(response, "not ready: ");
    add_text(response, reason != NULL ? reason : "ready");
    for (; next < list.count; next++) {
        add_text(response, "\n");
        add_text(response, list.items[next].message);
    }
    add_text(response, "\n");
}

static void on_health(void *data, const struct host_health *health)
{
    struct host_wait *wait = data;
    describe_readiness(wait->endpoints, health, wait->response);
    end_wait(wait);
}

static bool serve_readyz(struct endpoints *e, const struct http_request *request,
                         struct http_response *response)
{
    (void)request;
    if (response->state == NULL && e->service == NULL)
        on_health(begin_wait(e, response), NULL);
    else if (response->state == NULL)
        host_health_query(e->api->monitoring, HEALTH_PROBLEMS, on_health, begin_wait(e, response));
    return poll_wait(response);
}

/* Serves /stopz and /stopz?host=HOST. It needs no login, so its texts name and count nothing. */
static bool serve_stopz(struct endpoints *e, const struct http_request *request,
                        struct http_response *response)
{
    struct stop_check check;
    if (request->query_count > 1 ||
        (request->query_count == 1 && strcmp(request->query[0].name, "host") != 0)) {
        response->status = 400;
        add_text(response, "the only parameter is host\n");
        return true;
    }
    const char *host = request->query_count == 1 ? request->query[0].value : NULL;
    int rv = e->service != NULL ? stopping_probe(e->service, host, &check) : ERR_NOT_READY;
    if (rv == ERR_NOT_FOUND) {
        response->status = 404;
        add_text(response, "unknown: the host must be that of exactly one node\n");
    } else if (rv != 0) {
        response->status = 503;
        add_text(response, "unknown: the responding node has no current metadata\n");
    } else if (check.blocking > 0) {
        response->status = 503;
        add_text(response, "unsafe: a partition or the metadata would have no majority\n");
    } else {
        add_text(response, check.small > 0
                               ? "warning: partitions with one or two replicas would be unavailable\n"
                               : "safe\n");
    }
    return true;
}

static void reject_for_memory(struct http_response *response)
{
    response->status = 503;
    bytes_close(&response->body);
    add_text(response, "unread responses to other clients have used up the memory limit; retry later\n");
}

static void on_scraped(void *data, int status, const void *page, size_t size)
{
    struct host_wait *wait = data;
    if (status != 0) {
        wait->response->status = 503;
        add_text(wait->response, "core 0 of the node, which collects its metrics, does not respond\n");
    } else if (size > wait->response->max_body_bytes) {
        reject_for_memory(wait->response);
    } else {
        bytes_append(&wait->response->body, page, size);
    }
    end_wait(wait);
}

static bool serve_metrics(struct endpoints *e, const struct http_request *request,
                          struct http_response *response)
{
    struct host_wait *wait = response->state;
    (void)request;
    if (wait == NULL) {
        wait = begin_wait(e, response);
        wait->prints = e->service == NULL || !scrape_is_merged(e->api->monitoring->scrapes);
        response->content_type = "text/plain; version=0.0.4; charset=utf-8";
        if (wait->prints)
            metrics_print_start(e->metrics, &wait->printer);
        else
            scrape_host(e->api->monitoring->scrapes, on_scraped, wait);
    }
    if (wait->prints) {
        bool more = metrics_print_some(&wait->printer, &response->body);
        if (more && response->body.size <= response->max_body_bytes)
            return false;
        metrics_print_stop(&wait->printer);
        if (more)
            reject_for_memory(response);
        wait->is_complete = true;
    }
    return poll_wait(response);
}

/* Serves /crl/HASH.crl, the distribution point in the certificates of `flotilla init`. Each CA has its own
 * path, because a response can hold only one CRL (RFC 5280, section 4.2.1.13). */
static bool serve_crl(struct endpoints *e, const struct http_request *request, struct http_response *response)
{
    const char *name = request->path + strlen("/crl/");
    bool is_valid = strspn(name, "0123456789abcdef") == 8 && strcmp(name + 8, ".crl") == 0;
    if (!is_valid || !keyring_export_crl(e->keyring, (uint32_t)strtoul(name, NULL, 16), &response->body)) {
        response->status = 404;
        add_text(response, "crl-file has no such list; the path is /crl/HASH.crl, with the hash that "
                           "`openssl crl -hash` prints\n");
    } else if (response->body.size > response->max_body_bytes) {
        reject_for_memory(response);
    } else {
        response->content_type = "application/pkix-crl";
    }
    return true;
}

static bool serve_api(struct endpoints *e, const struct http_request *request, struct http_response *response)
{
    return api_handle(e->api, &api_v1, request, response);
}

static bool serve_auth(struct endpoints *e, const struct http_request *request,
                       struct http_response *response)
{
    return auth_handle(e->logins, e->service, request, response);
}

static bool serve_openapi(struct endpoints *e, const struct http_request *request,
                          struct http_response *response)
{
    (void)e;
    (void)request;
    api_describe(response);
    if (response->body.size > response->max_body_bytes)
        reject_for_memory(response);
    return true;
}

static bool serve_console(struct endpoints *e, const struct http_request *request,
                          struct http_response *response)
{
    console_serve(e->console, request, response);
    if (response->body.size > response->max_body_bytes)
        reject_for_memory(response);
    return true;
}

static bool serve_not_found(struct endpoints *e, const struct http_request *request,
                            struct http_response *response)
{
    (void)e;
    if (strncmp(request->path, "/admin/v", 8) == 0 || strncmp(request->path, "/lookup/v", 9) == 0) {
        response->status = 501;
        add_text(response, "Flotilla does not serve Pulsar's admin REST API; use a pulsar:// URL for "
                           "clients, and the flotilla command or /v1/ for administration\n");
        return true;
    }
    response->status = 404;
    add_text(response, "not found; this port serves /, /livez, /readyz, /stopz, /metrics, /crl/, /subjects, "
                       "/v1/ and /openapi.json\n");
    return true;
}

struct http_route {
    const char *path; /* Except for /, a final slash marks a prefix. NULL matches every path. */
    bool (*handler)(struct endpoints *e, const struct http_request *request, struct http_response *response);
    bool is_public; /* The API and /auth/ count as public, because they check the credentials. */
};

static const struct http_route routes[] = {
    {"/livez", serve_livez, true},      {"/readyz", serve_readyz, true},
    {"/metrics", serve_metrics, false}, {"/crl/", serve_crl, true},
    {API_PREFIX, serve_api, true},      {"/openapi.json", serve_openapi, true},
    {"/", serve_console, true},         {CONSOLE_PREFIX, serve_console, true},
    {"/stopz", serve_stopz, true},      {AUTH_PREFIX, serve_auth, true},
    {NULL, serve_not_found, false}};

const char *endpoints_path(size_t index)
{
    return routes[index].path;
}

static void reject_login(const struct service *s, const struct http_request *request,
                         struct http_response *response, int error)
{
    response->status = error == ERR_NOT_READY || error == ERR_OVERLOADED ? 503
                       : error == ERR_CLUSTER_DENIED                     ? 403
                                                                         : 401;
    if (response->status == 401)
        http_login_challenge(s, request, response);
    add_text(response, http_login_explain(error));
    add_text(response, "\n");
}

enum verdict { ADMITTED, REJECTED, WAITING };

/* Checks that the client may monitor the cluster. Uses `response->state` while the verdict is WAITING. */
static enum verdict admit(struct endpoints *e, const struct http_request *request,
                          struct http_response *response)
{
    if (e->access_control == ACCESS_OFF)
        return ADMITTED;
    if (e->service == NULL) {
        response->status = 503;
        add_text(response, "the node cannot check credentials yet\n");
        return REJECTED;
    }
    if (response->state == NULL)
        response->state = http_login_start(e->logins, e->service, request, response);
    struct http_login *login = response->state;
    if (http_login_is_pending(login)) {
        http_wait(response);
        return WAITING;
    }
    int rv = http_login_status(login);
    if (rv == 0)
        rv = authorize(http_login_session(login), ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (rv == 0)
        http_set_user(request, response, http_login_session(login)->user,
                      session_is_admin(http_login_session(login)));
    http_login_destroy(login);
    response->state = NULL;
    if (rv != 0)
        reject_login(e->service, request, response, rv);
    return rv == 0 ? ADMITTED : REJECTED;
}

static bool route_matches(const struct http_route *route, const char *path)
{
    if (route->path == NULL)
        return true;
    size_t size = strlen(route->path);
    bool is_prefix = size > 1 && route->path[size - 1] == '/';
    return strncmp(route->path, path, size) == 0 && (is_prefix || path[size] == '\0');
}

void endpoints_normalize_path(const char *method, char *path)
{
    bool merges_all = strcmp(method, "DELETE") != 0 && strcmp(method, "PUT") != 0;
    size_t size = 0;
    for (const char *at = path; *at != '\0'; at++) {
        bool is_repeated = *at == '/' && size > 0 && path[size - 1] == '/';
        bool ends_base = size == 1 || (size == strlen(API_PREFIX) && memcmp(path, API_PREFIX, size) == 0);
        if (!is_repeated || !(merges_all || ends_base))
            path[size++] = *at;
    }
    path[size] = '\0';
}

bool endpoints_is_writable(const char *path)
{
    return strncmp(path, API_PREFIX, strlen(API_PREFIX)) == 0 ||
           strncmp(path, AUTH_PREFIX, strlen(AUTH_PREFIX)) == 0 || confluent_has_path(path);
}

bool endpoints_admit_body(void *data, const struct http_request *request, struct http_response *response)
{
    return api_admit_body(((struct endpoints *)data)->api, request, response);
}

void endpoints_reject(const struct http_request *request, struct http_response *response, int error,
                      const char *detail)
{
    if (confluent_has_path(request->path))
        api_reject(&confluent_dialect, request, response, error, detail);
    else if (endpoints_is_writable(request->path))
        api_reject(&api_v1, request, response, error, detail);
}

bool endpoints_handle(void *data, const struct http_request *request, struct http_response *response)
{
    struct endpoints *e = data;
    if (confluent_has_path(request->path))
        return api_handle(e->api, &confluent_dialect, request, response);
    const struct http_route *route = routes;
    while (!route_matches(route, request->path))
        route++;
    if (!route->is_public && !response->is_admitted) {
        enum verdict verdict = admit(e, request, response);
        if (verdict != ADMITTED)
            return verdict == REJECTED;
        response->is_admitted = true;
    }
    return route->handler(e, request, response);
}
