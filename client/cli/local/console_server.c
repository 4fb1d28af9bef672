/* The HTTP server of the local console; see console_internal.h. Its own routes are:
 *
 *   GET  /local/nodes             {"items": [{"id": 1, "state": "running"}, ...]}
 *   POST /local/nodes/ID/ACTION   kill, pause, resume or restart; returns the same list
 *
 * Any web page that the user has open can send requests to a loopback port, so `check_origin` admits only
 * those of the console's own page, and no response has a CORS header. */
#include "client/cli/init/cluster_files.h"
#include "client/cli/local/console_internal.h"
#include "client/cli/util/operation.h"

#include "proto/util/memory.h"
#include <arpa/inet.h>
#include <errno.h>
#include <openssl/crypto.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#define OWN_PREFIX "/local/"
enum { CONNECTIONS_MAX = 64, IDLE_TIMEOUT_S = 60, BODY_MIB_MAX = 32, KILL_TIMEOUT_MS = 10000 };

struct call {
    struct console_request request;
    char *target;
    bool is_too_large;
};

static const char *header(const struct console_request *r, const char *name)
{
    return MHD_lookup_connection_value(r->connection, MHD_HEADER_KIND, name);
}

static bool has_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static bool is_page(const struct console_request *r)
{
    return strcmp(r->method, "GET") == 0 && strcspn(r->target, "?") == 1;
}

/* Returns the text of a file of the cluster's security directory, which the caller frees, or NULL. */
static char *read_security_file(const struct local_cluster *c, const char *file)
{
    char path[4300], *text = NULL;
    size_t capacity = 0;
    local_security_path(c, file, path, sizeof(path));
    FILE *f = fopen(path, "re");
    if (f != NULL && getdelim(&text, &capacity, 0, f) <= 0) {
        free(text);
        text = NULL;
    }
    if (f != NULL) {
        fclose(f);
    }
    return text;
}

/* ---- responses ---- */

static enum MHD_Result send_response(const struct console_request *r, unsigned status,
                                     struct MHD_Response *response)
{
    if (response == NULL) {
        return MHD_NO;
    }
    MHD_add_response_header(response, "X-Frame-Options", "DENY");
    MHD_add_response_header(response, "Flotilla-Local", "1"); /* The page then shows the buttons. */
    enum MHD_Result result = MHD_queue_response(r->connection, status, response);
    MHD_destroy_response(response);
    return result;
}

/* Takes over `body`. */
static enum MHD_Result send_json(const struct console_request *r, unsigned status, json_t *body)
{
    char *text = json_dumps(body, JSON_COMPACT);
    json_decref(body);
    struct MHD_Response *response =
        text != NULL ? MHD_create_response_from_buffer(strlen(text), text, MHD_RESPMEM_MUST_COPY) : NULL;
    free(text);
    if (response != NULL) {
        MHD_add_response_header(response, "Content-Type",
                                status < 400 ? "application/json" : "application/problem+json");
        MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
        MHD_add_response_header(response, "Cache-Control", "no-store");
    }
    return send_response(r, status, response);
}

static enum MHD_Result send_problem(const struct console_request *r, unsigned status, const char *code,
                                    const char *detail)
{
    return send_json(r, status, json_pack("{si ss ss}", "status", status, "code", code, "detail", detail));
}

/* ---- admission ---- */

/* Returns NULL if the request may proceed, and otherwise the reason. */
static const char *check_origin(const struct console *console, const struct console_request *r, bool secure)
{
    const char *host = header(r, "Host"), *origin = header(r, "Origin"), *site = header(r, "Sec-Fetch-Site");
    char by_address[32], by_name[32], own_origin[48];
    snprintf(by_address, sizeof(by_address), "127.0.0.1:%u", console->port);
    snprintf(by_name, sizeof(by_name), "localhost:%u", console->port);
    /* After DNS rebinding, the attacker's page has the same origin, but Host still has its name. */
    if (host == NULL || (strcmp(host, by_address) != 0 && strcasecmp(host, by_name) != 0)) {
        return "the Host header does not name this console; use the address from `flotilla local status`";
    }
    snprintf(own_origin, sizeof(own_origin), "%s://%s", secure ? "https" : "http", host);
    bool is_foreign = (origin != NULL && strcasecmp(origin, own_origin) != 0) ||
                      (site != NULL && strcmp(site, "same-origin") != 0 && strcmp(site, "none") != 0);
    if (is_foreign && !is_page(r)) { /* A link or an identity provider may lead to the page. */
        return "a web page of another origin may not use this console";
    }
    /* An old browser may send neither header, but no form can add this one, and a script needs CORS for it.
     */
    if (has_prefix(r->target, OWN_PREFIX) && header(r, "X-Requested-With") == NULL) {
        return "only the console's own page may use this path; it sends X-Requested-With";
    }
    return NULL;
}

static bool has_admin_password(struct console *console, const struct console_request *r)
{
    char *given = NULL, *user = MHD_basic_auth_get_username_password(r->connection, &given);
    pthread_mutex_lock(&console->mutex);
    char *password = read_security_file(&console->cluster, "admin/password");
    pthread_mutex_unlock(&console->mutex);
    size_t size = password != NULL ? strcspn(password, "\n") : 0;
    bool matches = size > 0 && user != NULL && given != NULL && strcmp(user, CLUSTER_ADMIN_USER) == 0 &&
                   strlen(given) == size && CRYPTO_memcmp(given, password, size) == 0;
    free(password);
    MHD_free(user);
    MHD_free(given);
    return matches;
}

/* Returns true if a super user has sent the request, and otherwise responds to it. A node decides that. Only
 * if none can, the password in the cluster's directory counts, so that the buttons can restart a majority. */
static bool admit_super_user(struct console *console, const struct console_request *r,
                             enum MHD_Result *result)
{
    const struct console_request whoami = {
        .connection = r->connection, .method = "GET", .target = "/v1/whoami"};
    struct console_reply *reply;
    unsigned status = MHD_HTTP_SERVICE_UNAVAILABLE;
    json_t *me = console_forward(console, &whoami, &reply) == CONSOLE_RESPONDED
                     ? console_reply_json(reply, &status)
                     : NULL;
    bool is_super_user = status == MHD_HTTP_OK && cli_member_is_true(me, "authenticated") &&
                         cli_member_is_true(me, "super_user");
    json_decref(me);
    if (is_super_user || (status == MHD_HTTP_SERVICE_UNAVAILABLE && has_admin_password(console, r))) {
        return true;
    }
    if (status == MHD_HTTP_SERVICE_UNAVAILABLE) {
        *result = send_problem(r, MHD_HTTP_FORBIDDEN, "password_required",
                               "no node can check your login, so this needs the password in the file "
                               "security/admin/password of the cluster's directory");
    } else {
        *result = send_problem(r, status == MHD_HTTP_UNAUTHORIZED ? status : MHD_HTTP_FORBIDDEN, "permission",
                               "only a super user may control the nodes; log in as " CLUSTER_ADMIN_USER);
    }
    return false;
}

/* ---- the buttons ---- */

enum action { KILL, PAUSE, RESUME, RESTART, ACTION_COUNT };
static const char *const action_names[ACTION_COUNT] = {"kill", "pause", "resume", "restart"};

/* Returns ACTION_COUNT if the request names no action. */
static enum action parse_action(const struct console_request *r, unsigned *id)
{
    int end = 0;
    enum action action = 0;
    if (strcmp(r->method, "POST") != 0 || sscanf(r->target, OWN_PREFIX "nodes/%3u/%n", id, &end) != 1 ||
        end == 0) {
        return ACTION_COUNT;
    }
    while (action < ACTION_COUNT && strcmp(r->target + end, action_names[action]) != 0) {
        action++;
    }
    return action;
}

/* The caller holds the mutex. */
static bool act(struct console *console, enum action action, unsigned id)
{
    struct local_cluster *c = &console->cluster;
    const struct local_node *n = local_find_node(c, id);
    if (n == NULL) {
        return false;
    }
    local_find_retired(c);
    console->restarts[id - 1] = action == RESTART && !n->is_retired;
    switch (action) {
    case KILL:
        return local_signal(c, id, SIGKILL) && local_wait_down(c, id, KILL_TIMEOUT_MS);
    case PAUSE:
        return local_signal(c, id, SIGSTOP);
    case RESUME:
        return local_signal(c, id, SIGCONT);
    default:
        return n->is_retired ? local_fail(c, "node %u has been removed from the cluster", id)
                             : local_terminate(c, id, SIGTERM);
    }
}

/* The caller holds the mutex. */
static json_t *list_nodes(struct console *console)
{
    const struct local_cluster *c = &console->cluster;
    json_t *items = json_array();
    for (const struct local_node *n = c->nodes; n < c->nodes + c->count; n++) {
        const char *state = local_state_name(n, local_node_state(c, n->id, NULL));
        json_array_append_new(items, json_pack("{si ss}", "id", n->id, "state",
                                               console->restarts[n->id - 1] ? "restarting" : state));
    }
    return json_pack("{so}", "items", items);
}

static enum MHD_Result serve_own(struct console *console, const struct console_request *r, bool secure)
{
    unsigned id = 0;
    enum MHD_Result result;
    char error[sizeof(console->cluster.error)];
    const enum action action = parse_action(r, &id);
    if (action == ACTION_COUNT &&
        (strcmp(r->method, "GET") != 0 || strcmp(r->target, OWN_PREFIX "nodes") != 0)) {
        return send_problem(r, MHD_HTTP_NOT_FOUND, "not_found", "there is no such path with this method");
    }
    if (action != ACTION_COUNT && secure && !admit_super_user(console, r, &result)) {
        return result;
    }
    pthread_mutex_lock(&console->mutex);
    json_t *nodes = action == ACTION_COUNT || act(console, action, id) ? list_nodes(console) : NULL;
    memcpy(error, console->cluster.error, sizeof(error));
    pthread_mutex_unlock(&console->mutex);
    return nodes != NULL ? send_json(r, MHD_HTTP_OK, nodes)
                         : send_problem(r, MHD_HTTP_CONFLICT, "conflict", error);
}

/* ---- requests ---- */

static enum MHD_Result serve_from_node(struct console *console, const struct console_request *r)
{
    struct console_reply *reply;
    unsigned status;
    const enum console_outcome outcome = console_forward(console, r, &reply);
    if (outcome == CONSOLE_RESPONDED) {
        struct MHD_Response *response = console_reply_stream(reply, &status);
        return send_response(r, status, response);
    }
    if (outcome == CONSOLE_INTERRUPTED) {
        return send_problem(r, MHD_HTTP_BAD_GATEWAY, "unreachable",
                            "the node was lost before it responded. The request may have taken effect; check "
                            "before you repeat it");
    }
    /* The browser's copy of the console's files lets the user reload the page, and restart the nodes. */
    if (header(r, "If-None-Match") != NULL && (is_page(r) || has_prefix(r->target, "/console/"))) {
        return send_response(r, MHD_HTTP_NOT_MODIFIED,
                             MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT));
    }
    return send_problem(r, MHD_HTTP_BAD_GATEWAY, "unreachable",
                        "no node of the local cluster responds; restart or resume one, for example with "
                        "`flotilla local start`");
}

static enum MHD_Result serve(struct console *console, const struct call *call)
{
    const struct console_request *r = &call->request;
    pthread_mutex_lock(&console->mutex);
    const bool secure = console->cluster.secure;
    pthread_mutex_unlock(&console->mutex);
    const char *reason = r->target[0] == '/' ? check_origin(console, r, secure) : "the target must be a path";
    if (reason != NULL) {
        return send_problem(r, MHD_HTTP_FORBIDDEN, "permission", reason);
    }
    if (call->is_too_large) {
        return send_problem(r, MHD_HTTP_CONTENT_TOO_LARGE, "too_large",
                            "the body is too large for the local console; send it to a node");
    }
    console->last_use_ns = cli_now_ns();
    return has_prefix(r->target, OWN_PREFIX) ? serve_own(console, r, secure) : serve_from_node(console, r);
}

/* libmicrohttpd decodes the target after this callback, and a node needs the original. */
static void *begin_call(void *data, const char *target, struct MHD_Connection *connection)
{
    struct call *call = memory_alloc(sizeof(*call));
    (void)data;
    *call = (struct call){.request.connection = connection, .target = strdup(target != NULL ? target : "")};
    call->request.target = call->target;
    bytes_init(&call->request.body);
    return call;
}

static void end_call(void *data, struct MHD_Connection *connection, void **state,
                     enum MHD_RequestTerminationCode code)
{
    struct call *call = *state;
    (void)data;
    (void)connection;
    (void)code;
    if (call != NULL) {
        bytes_close(&call->request.body);
        free(call->target);
        free(call);
        *state = NULL;
    }
}

/* Runs for the headers, for each chunk of the body, and once more at its end. */
static enum MHD_Result continue_call(void *data, struct MHD_Connection *connection, const char *url,
                                     const char *method, const char *version, const char *chunk,
                                     size_t *chunk_size, void **state)
{
    struct call *call = *state;
    (void)connection;
    (void)url;
    (void)version;
    if (call->request.method == NULL) {
        call->request.method = method;
        return call->target != NULL ? MHD_YES : MHD_NO;
    }
    if (*chunk_size == 0) {
        return serve(data, call);
    }
    call->is_too_large |= call->request.body.size + *chunk_size > (size_t)BODY_MIB_MAX << 20;
    if (!call->is_too_large) {
        bytes_append(&call->request.body, chunk, *chunk_size);
    }
    *chunk_size = 0;
    return MHD_YES;
}

/* Returns the socket, or -1. */
static int listen_on_loopback(struct console *console, uint16_t port)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof(address);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), one = 1;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)) != 0 ||
        bind(fd, (struct sockaddr *)&address, size) != 0 || listen(fd, SOMAXCONN) != 0 ||
        getsockname(fd, (struct sockaddr *)&address, &size) != 0) {
        local_fail(&console->cluster, "cannot listen on 127.0.0.1:%u: %s; choose another --port", port,
                   strerror(errno));
        close(fd);
        return -1;
    }
    console->port = ntohs(address.sin_port);
    return fd;
}

bool console_listen(struct console *console, uint16_t port)
{
    struct local_cluster *c = &console->cluster;
    struct MHD_OptionItem tls[3] = {{MHD_OPTION_END, 0, NULL}};
    int fd = listen_on_loopback(console, port);
    if (fd < 0) {
        return false;
    }
    if (c->secure) { /* A node's certificate names 127.0.0.1. The server keeps both texts. */
        tls[0] =
            (struct MHD_OptionItem){MHD_OPTION_HTTPS_MEM_CERT, 0, read_security_file(c, "node-1/node.crt")};
        tls[1] =
            (struct MHD_OptionItem){MHD_OPTION_HTTPS_MEM_KEY, 0, read_security_file(c, "node-1/node.key")};
    }
    unsigned flags =
        MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | (c->secure ? MHD_USE_TLS : 0);
    return MHD_start_daemon(flags, 0, NULL, NULL, continue_call, console, MHD_OPTION_LISTEN_SOCKET, fd,
                            MHD_OPTION_URI_LOG_CALLBACK, begin_call, NULL, MHD_OPTION_NOTIFY_COMPLETED,
                            end_call, NULL, MHD_OPTION_CONNECTION_LIMIT, (unsigned)CONNECTIONS_MAX,
                            MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)IDLE_TIMEOUT_S, MHD_OPTION_ARRAY, tls,
                            MHD_OPTION_END) != NULL ||
           local_fail(c, "cannot start the console's server%s",
                      c->secure ? "; check node.crt and node.key in the directory security/node-1" : "");
}
