/* Implements http_port.h. HOSTILE_RESPONSES=1 prints the first responses. */
#include "tests/hostile/http_port.h"
#include "node/app/node_internal.h"
#include "node/frontend/common/http/server.h"
#include "node/session/pools.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

enum { REQUESTS_MAX = 128, PAUSE_MS = 3000, SOCKET_BYTES = 64 * 1024, CERTIFICATE_MS = 86400 * 1000 };

struct http_port {
    struct http *http;
    struct http_request *requests[REQUESTS_MAX];
    unsigned count;
    uint64_t sent, handled, responses;
    uint64_t paused_until_ms; /* Requests that the node rejects only make the test slow. */
};

struct port_client {
    struct http_port *port;
    struct http_peer *peer;
    const struct http_request *request; /* NULL between requests. */
    struct http_call *call;
    size_t streamed_bytes;
    struct env_task task;
};

int __wrap_http_daemon_start(struct http *h);
const union MHD_DaemonInfo *__wrap_MHD_get_daemon_info(struct MHD_Daemon *daemon,
                                                       enum MHD_DaemonInfoType type, ...);
void __wrap_MHD_resume_connection(struct MHD_Connection *connection);

int __wrap_http_daemon_start(struct http *h)
{
    (void)h;
    return 0;
}

const union MHD_DaemonInfo *__wrap_MHD_get_daemon_info(struct MHD_Daemon *daemon,
                                                       enum MHD_DaemonInfoType type, ...)
{
    (void)daemon, (void)type;
    return NULL;
}

void http_port_open(struct attack *a, const struct frontend *frontend)
{
    struct node *n = a->node->cluster.nodes[0];
    struct http_port *port = a->state = memory_zalloc(sizeof(*port));
    struct http_options options = {.env = n->env,
                                   .logger = n->logger,
                                   .listener = &n->listeners.items[0].advertised,
                                   .security = LISTENER_PLAINTEXT,
                                   .responses =
                                       sessions_pool(&n->service.sessions, POOL_HTTP_RESPONSE_BYTES)};
    frontend->configure_http(&n->server, server_state(&n->server, frontend), &options);
    options.metrics = NULL;
    assert_int_equal(http_start(&options, &port->http), 0);
}

struct http_request *http_port_add(struct attack *a, const char *target)
{
    struct http_port *port = a->state;
    const struct http_parameter header = {"X-Amz-Target", target};
    const struct http_request request = {.headers = memory_dup(&header, sizeof(header)),
                                         .header_count = target != NULL,
                                         .host = "localhost",
                                         .peer = "10.0.0.7:4000",
                                         .listener = port->http->options.listener,
                                         .is_encrypted = true,
                                         .certificate_expiry_ms =
                                             env_wall_ms(a->node->cluster.env) + CERTIFICATE_MS,
                                         .certificate_name = HOSTILE_USER};
    assert_true(port->count < REQUESTS_MAX);
    return port->requests[port->count++] = memory_dup(&request, sizeof(request));
}

/* ---- on the node's loop, so that the memory counts ---- */

static void post(struct port_client *c)
{
    c->peer->is_suspended = true;
    c->port->http->posted++;
    env_post(c->port->http->options.env, &c->call->post, http_call_run);
}

static void upload(struct port_client *c)
{
    struct http_request *r = &c->call->request;
    c->call->body_state = BODY_READING;
    r->body_status = c->call->response.body_verdict;
    if (r->body_status == 0)
        bytes_append(&r->body, c->request->body.data, c->request->body.size);
    c->port->handled += r->body_status == 0;
    post(c);
}

static void begin_request(struct env_task *task)
{
    struct port_client *c = container_of(task, struct port_client, task);
    struct http *h = c->port->http;
    if (c->peer == NULL) {
        c->peer = memory_dup(&(struct http_peer){.http = h, .fd = -1, .busy = true}, sizeof(*c->peer));
        list_init(&c->peer->ended_node);
        list_push(&h->clients, &c->peer->node);
        h->client_count++;
    }
    struct http_call *call = c->call = memory_alloc(sizeof(*call));
    *call = (struct http_call){.http = h,
                               .connection = (struct MHD_Connection *)c,
                               .fd = -1,
                               .body_state = BODY_ASKING,
                               .response = {.status = 200, .resume = http_call_resume}};
    call->request = *c->request;
    call->request.connection = &c->peer->connection;
    call->request.announced_bytes = c->request->body.size;
    bytes_init(&call->request.body);
    list_init(&call->node);
    list_init(&call->turn_node);
    assert_in_range(c->request->body.size, 0, h->options.body_max_bytes);
    (c->request->body.size > HTTP_SMALL_BODY_BYTES ? post : upload)(c);
}

static void end_request(struct port_client *c)
{
    bytes_close(&c->call->request.body);
    bytes_close(&c->call->response.body);
    free(c->call->response.continuation);
    free(c->call);
    list_remove(&c->peer->ended_node);
    list_push(&c->port->http->ended_clients, &c->peer->ended_node);
    c->peer->is_closed = list_empty(&c->peer->node);
    *c = (struct port_client){c->port, .peer = c->peer->is_closed ? NULL : c->peer};
}

static void on_resumed(struct env_task *task)
{
    struct port_client *c = container_of(task, struct port_client, task);
    struct http_response *r = &c->call->response;
    c->peer->is_suspended = false;
    if (c->call->body_state == BODY_ANSWERED) {
        upload(c);
        return;
    }
    if (c->port->responses++ < c->port->count && getenv("HOSTILE_RESPONSES") != NULL)
        printf("\n    %u %.*s\n", r->status, (int)min_size(r->body.size, 250), (const char *)r->body.data);
    assert_true(r->status != MHD_HTTP_UNAUTHORIZED || strncmp(c->request->path, "/api/", 5) == 0);
    if (r->status == MHD_HTTP_TOO_MANY_REQUESTS || r->status == MHD_HTTP_SERVICE_UNAVAILABLE)
        c->port->paused_until_ms = env_now_ms(c->port->http->options.env) + PAUSE_MS;
    c->streamed_bytes += r->body.size;
    if (c->streamed_bytes > SOCKET_BYTES)
        return;
    if (!c->call->continues) {
        end_request(c);
        return;
    }
    bytes_close(&r->body);
    r->headers_size = 0;
    c->call->continues = false;
    post(c);
}

void __wrap_MHD_resume_connection(struct MHD_Connection *connection)
{
    struct port_client *c = (struct port_client *)connection;
    env_defer(c->port->http->options.env, &c->task, on_resumed);
}

/* ---- the attackers ---- */

void http_port_connect(struct attacker *c)
{
    c->client = memory_dup(&(struct port_client){.port = c->attack->state}, sizeof(struct port_client));
}

size_t http_port_send(struct attacker *attacker)
{
    struct port_client *c = attacker->client;
    struct http_port *port = c->port;
    if (c->call != NULL && !c->peer->is_suspended && list_empty(&c->peer->node))
        end_request(c);
    if (c->request != NULL || env_now_ms(port->http->options.env) < port->paused_until_ms)
        return 0;
    c->request = port->requests[port->sent++ % port->count];
    env_defer(port->http->options.env, &c->task, begin_request);
    /* A connection has one request at a time, so a round of small ones would otherwise take long. */
    return max_size(c->request->body.size, SOCKET_BYTES);
}

uint64_t http_port_handled(const struct attack *a)
{
    return ((const struct http_port *)a->state)->handled;
}
