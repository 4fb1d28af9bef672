/* Turns a login into a session cookie, and ends it; see auth.h. */
#include "node/frontend/http/auth.h"
#include "node/api/problem.h"
#include "node/api/values.h"
#include "node/frontend/common/api/cookies.h"
#include "node/frontend/common/api/origin.h"
#include "node/security/oauth.h"
#include "node/session/login/browser_session.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include <stdlib.h>

enum { FLOW_LIFETIME_MS = 15 * 60 * 1000, FLOWS_MAX = 8 };

/* The secrets of the logins that a browser has started, newest first. Each of its tabs may have one. */
struct flows {
    uint8_t secrets[FLOWS_MAX][OIDC_FLOW_SIZE];
    size_t count;
};
_Static_assert(BASE64_TEXT_SIZE(FLOWS_MAX *OIDC_FLOW_SIZE) <= SESSION_TOKEN_SIZE,
               "a cookie's value is limited");

/* A request in progress. */
struct auth_request {
    struct http_logins *logins;
    struct service *service;
    const struct http_request *request;
    struct http_response *response;
    /* Continues the request once its login is not pending. Returns true if the response is complete. */
    bool (*step)(struct auth_request *r);
    struct http_login *login;
    json_t *body;
    struct oidc_grant grant;
    struct browser_logout logout;
    int logout_status;
};

/* ---- responses ---- */

static int append_text(const char *text, size_t size, void *data)
{
    bytes_append(data, text, size);
    return 0;
}

/* Takes over `body`, which may be NULL. Returns true, like a step that is complete. */
static bool respond(struct http_response *response, unsigned status, json_t *body)
{
    response->status = status;
    response->content_type = status >= 400 ? PROBLEM_CONTENT_TYPE : "application/json";
    if (status == 429 || status == 503)
        http_add_header(response, "Retry-After", "1");
    if (body != NULL)
        json_dump_callback(body, append_text, &response->body, JSON_COMPACT);
    json_decref(body);
    return true;
}

static bool fail(struct http_response *response, int error, const char *detail)
{
    unsigned status = problem_status(error);
    if (status == 401) /* A Basic challenge would make the browser open its own dialog. */
        http_add_header(response, "WWW-Authenticate", "Bearer realm=\"flotilla\"");
    return respond(response, status, problem_create(status, error, detail));
}

/* ---- sessions ---- */

static bool describe_session(struct auth_request *r)
{
    int rv = http_login_status(r->login);
    /* A node that is behind the cookie can still start another session, so the page needs its ways to log in.
     */
    if ((rv == ERR_NOT_READY && browser_session_realm(&r->service->sessions) == 0) || rv == ERR_OVERLOADED)
        return fail(r->response, rv, http_login_explain(rv));
    bool has_session = rv == 0 && browser_session_is_used(http_login_state(r->login));
    return respond(r->response, 200,
                   json_pack("{so* sb}", "user",
                             has_session ? value_of_text(http_login_session(r->login)->user) : NULL, "oidc",
                             oauth_client(r->service->sessions.oauth) != NULL));
}

static bool start_session(struct auth_request *r)
{
    char token[SESSION_TOKEN_SIZE];
    uint64_t lifetime_ms;
    int rv = http_login_status(r->login);
    if (rv == 0)
        rv = browser_session_start(http_login_state(r->login), token, &lifetime_ms);
    if (rv != 0)
        return fail(r->response, rv, http_login_explain(rv));
    cookie_set(r->service, r->request, r->response, COOKIE_SESSION, token, lifetime_ms);
    return respond(r->response, 200,
                   json_pack("{so sI}", "user", value_of_text(http_login_session(r->login)->user),
                             "lifetime_ms", (json_int_t)lifetime_ms));
}

/* The browser drops its cookie even if the cluster cannot record the logout, because its user may walk away.
 */
static bool report_logout(struct auth_request *r)
{
    cookie_set(r->service, r->request, r->response, COOKIE_SESSION, "", 0);
    if (r->logout_status == 0)
        return respond(r->response, 204, NULL);
    return fail(
        r->response, ERR_NOT_READY,
        "this browser is logged out, but the cluster has not confirmed it, so a copy of the cookie may "
        "work until it expires or the password changes");
}

static void on_logged_out(struct browser_logout *logout, int status)
{
    struct auth_request *r = container_of(logout, struct auth_request, logout);
    r->logout_status = status;
    http_resume(r->response);
}

static bool end_session(struct auth_request *r)
{
    int rv = http_login_status(r->login);
    if (rv == ERR_NOT_READY &&
        browser_session_realm(&r->service->sessions) == 0) /* The cookie's name is unknown. */
        return fail(r->response, rv, http_login_explain(rv));
    if (rv == ERR_NOT_READY || rv == ERR_OVERLOADED) {
        r->logout_status = rv;
        return report_logout(r);
    }
    if (rv != 0 || !browser_session_is_used(http_login_state(r->login)))
        return respond(r->response, 204, NULL);
    r->logout.cb = on_logged_out;
    if ((rv = browser_session_end(http_login_state(r->login), &r->logout)) != 0) {
        r->logout_status = rv;
        return report_logout(r);
    }
    r->step = report_logout;
    return false;
}

/* ---- OpenID Connect ---- */

static const char *member(const struct auth_request *r, const char *name)
{
    return json_string_value(json_object_get(r->body, name));
}

/* Returns true if the address is on the page's own origin. The provider also compares it with its list. */
static bool is_own_address(const char *uri, const char *origin)
{
    return uri != NULL && origin != NULL && strlen(uri) < HTTP_PATH_SIZE &&
           strncmp(uri, origin, strlen(origin)) == 0 && uri[strlen(origin)] == '/';
}

/* Parses the body. Returns false after writing the response. */
static bool admit_oidc(struct auth_request *r)
{
    const struct http_request *request = r->request;
    const struct oidc_client *client = oauth_client(r->service->sessions.oauth);
    if (!json_text_exceeds(request->body.data, request->body.size, HTTP_SMALL_BODY_BYTES))
        r->body = json_loadb((const char *)request->body.data, request->body.size, 0, NULL);
    if (client == NULL || !(request->is_encrypted || request->is_loopback))
        return !fail(r->response, ERR_UNSUPPORTED_MECHANISM,
                     "OpenID Connect requires oauth-client-id and HTTPS");
    if (!is_own_address(member(r, "redirect_uri"), request->origin))
        return !fail(r->response, ERR_INVALID_ARGUMENT,
                     "the body needs a redirect_uri on the origin that the header Origin names");
    if (browser_session_realm(&r->service->sessions) == 0)
        return !fail(r->response, ERR_NOT_READY, http_login_explain(ERR_NOT_READY));
    if (!client->has_provider)
        return !fail(
            r->response, ERR_NOT_READY,
            "the node has not received the identity provider's configuration; its log has the reason");
    return true;
}

static struct flows read_flows(const struct auth_request *r)
{
    struct flows flows = {0};
    struct sasl_text text;
    if (cookie_find(r->service, r->request, COOKIE_FLOW, &text) == 0) {
        ssize_t size = base64_decode(text.data, text.size, (uint8_t *)flows.secrets, sizeof(flows.secrets));
        flows.count = size > 0 ? (size_t)size / OIDC_FLOW_SIZE : 0;
    }
    return flows;
}

static void write_flows(const struct auth_request *r, const struct flows *flows)
{
    char text[BASE64_TEXT_SIZE(sizeof(flows->secrets))];
    base64_encode(flows->secrets, flows->count * OIDC_FLOW_SIZE, text);
    cookie_set(r->service, r->request, r->response, COOKIE_FLOW, text,
               flows->count > 0 ? FLOW_LIFETIME_MS : 0);
}

/* Moves the secret that belongs to the grant's state from the cookie into the grant. Without one, the grant
 * gets another secret, so that the login fails and records the reason. */
static void take_flow(struct auth_request *r, struct flows *flows)
{
    for (size_t i = 0; i < flows->count; i++) {
        memcpy(r->grant.flow, flows->secrets[i], OIDC_FLOW_SIZE);
        if (oidc_state_matches(&r->grant)) {
            flows->count--;
            memmove(flows->secrets + i, flows->secrets + i + 1, (flows->count - i) * OIDC_FLOW_SIZE);
            write_flows(r, flows);
            return;
        }
    }
}

static bool begin_oidc(struct auth_request *r)
{
    struct bytes url;
    if (!admit_oidc(r))
        return true;
    struct flows flows = read_flows(r);
    flows.count += flows.count < FLOWS_MAX;
    memmove(flows.secrets + 1, flows.secrets, (flows.count - 1) * OIDC_FLOW_SIZE);
    env_random_bytes(r->service->env, flows.secrets[0], OIDC_FLOW_SIZE);
    write_flows(r, &flows);
    bytes_init(&url);
    oidc_authorization_url(oauth_client(r->service->sessions.oauth), flows.secrets[0],
                           member(r, "redirect_uri"), &url);
    json_t *result = json_pack("{ss}", "url", (const char *)url.data);
    bytes_close(&url);
    return respond(r->response, 200, result);
}

static bool finish_oidc(struct auth_request *r)
{
    struct oidc_grant *grant = &r->grant;
    if (!admit_oidc(r))
        return true;
    *grant = (struct oidc_grant){
        .code = member(r, "code"), .state = member(r, "state"), .redirect_uri = member(r, "redirect_uri")};
    if (grant->code == NULL || grant->state == NULL)
        return fail(r->response, ERR_INVALID_ARGUMENT, "the body needs the code and the state");
    struct flows flows = read_flows(r);
    if (flows.count == 0)
        return fail(r->response, ERR_LOGIN_REQUIRED,
                    "this browser has not started a login in the last 15 minutes; start it again");
    take_flow(r, &flows);
    r->login = http_login_start_with_grant(r->logins, r->service, r->request, r->response, grant);
    r->step = start_session;
    return !http_login_is_pending(r->login) && start_session(r);
}

/* ---- requests ---- */

static const struct auth_route {
    const char *method, *path;
    bool (*step)(struct auth_request *r);
    bool checks_login; /* True if the step needs the result of the request's credentials. */
} routes[] = {
    {"GET", AUTH_PREFIX "session", describe_session, true},
    {"POST", AUTH_PREFIX "session", start_session, true},
    {"DELETE", AUTH_PREFIX "session", end_session, true},
    {"POST", AUTH_PREFIX "oidc/begin", begin_oidc, false},
    {"POST", AUTH_PREFIX "oidc/finish", finish_oidc, false},
};

/* Returns the request's route. Otherwise writes the response and returns NULL. */
static const struct auth_route *admit(const struct service *s, const struct http_request *request,
                                      struct http_response *response)
{
    const struct auth_route *route = NULL;
    const char *reason;
    for (size_t i = 0; i < sizeof(routes) / sizeof(routes[0]); i++)
        if (strcmp(routes[i].method, request->method) == 0 && strcmp(routes[i].path, request->path) == 0)
            route = &routes[i];
    if (route == NULL)
        fail(response, ERR_NOT_FOUND, "there is no such path with this method");
    else if (s == NULL || s->draining)
        fail(response, ERR_SHUTTING_DOWN, "the node is starting or stopping; use another node");
    else if ((reason = origin_check(request, s->config->http_hosts)) != NULL)
        fail(response, ERR_PERMISSION, reason);
    else if (!origin_is_own_page(request))
        fail(response, ERR_PERMISSION,
             "only the console's own page may use this path; it sends X-Requested-With");
    else
        return route;
    return NULL;
}

bool auth_handle(struct http_logins *logins, struct service *s, const struct http_request *request,
                 struct http_response *response)
{
    struct auth_request *r = response->state;
    if (r == NULL) {
        const struct auth_route *route = admit(s, request, response);
        if (route == NULL)
            return true;
        r = response->state = memory_alloc(sizeof(*r));
        *r = (struct auth_request){logins, s, request, response, .step = route->step};
        if (route->checks_login)
            r->login = http_login_start(logins, s, request, response);
    }
    if ((r->login != NULL && http_login_is_pending(r->login)) || !r->step(r)) {
        http_wait(response);
        return false;
    }
    if (r->login != NULL)
        http_login_destroy(r->login);
    json_decref(r->body);
    free(r);
    response->state = NULL;
    return true;
}
