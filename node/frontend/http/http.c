/* Passes requests and responses between libmicrohttpd's thread and the event loop, and limits connections and
 * memory. */
#include "node/frontend/http/http.h"
#include "node/base/memory.h"
#include "node/base/queue.h"
#include <errno.h>
#include <microhttpd.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CONNECTION_TIMEOUT_S = 30,
    PATH_SIZE = 256,
    CONNECTION_MEMORY = 16 * 1024,
    /* Limit on the total size of the responses that are being built or sent, possibly to slow readers. */
    RESPONSES_MAX_BYTES = 64 * 1024 * 1024,
};

struct http {
    struct http_options options;
    struct MHD_Daemon *daemon;
    uint16_t port;
    void (*stopped)(void *data);
    void *stopped_data;
    /* Connections, ordered by how long they have been idle or busy, longest first. Only the HTTP thread uses
     * this. */
    struct queue clients;

    pthread_mutex_t lock; /* Protects the fields below. */
    unsigned posted;      /* Number of requests that the event loop has not completed yet. */
    bool stopping;
    size_t held_bytes; /* Memory held by all responses. */
};

/* The state of one HTTP connection. */
struct http_client {
    struct queue node; /* Link in `clients`, until the connection is evicted. */
    int fd;
    bool busy; /* True from the end of a request until its response has been sent. */
    bool evicted;
};

/* One HTTP request. The event loop owns it between env_post and MHD_resume_connection, and the HTTP thread
 * owns it at all other times. */
struct http_call {
    struct env_post post;
    struct http *http;
    struct MHD_Connection *connection;
    bool responded;
    struct http_response response;
    size_t held_bytes;
    char path[PATH_SIZE];
};

/* ---- on the loop ---- */

static bool end_post(struct http *h)
{
    pthread_mutex_lock(&h->lock);
    h->posted--;
    bool last = h->stopping && h->posted == 0;
    pthread_mutex_unlock(&h->lock);
    return last;
}

static void finish_stop(struct http *h)
{
    void (*stopped)(void *data) = h->stopped;
    void *data = h->stopped_data;
    MHD_stop_daemon(h->daemon);
    pthread_mutex_destroy(&h->lock);
    free(h);
    stopped(data);
}

/* Records that the call's response holds `bytes`. Returns the size to which that response may grow, which is
 * unlimited if no other response holds memory. */
static size_t set_held_bytes(struct http_call *call, size_t bytes)
{
    struct http *h = call->http;
    pthread_mutex_lock(&h->lock);
    size_t others = h->held_bytes - call->held_bytes;
    h->held_bytes = others + bytes;
    pthread_mutex_unlock(&h->lock);
    call->held_bytes = bytes;
    if (others == 0)
        return SIZE_MAX;
    return others < RESPONSES_MAX_BYTES ? RESPONSES_MAX_BYTES - others : 0;
}

static void on_post(struct env_post *post)
{
    struct http_call *call = container_of(post, struct http_call, post);
    struct http *h = call->http;
    call->response.max_body_bytes = set_held_bytes(call, call->response.body.capacity);
    if (!h->options.handler(h->options.data, call->path, &call->response)) {
        env_post(h->options.env, post, on_post);
        return;
    }
    (void)set_held_bytes(call, call->response.body.capacity);
    call->responded = true;
    MHD_resume_connection(call->connection);
    if (end_post(h))
        finish_stop(h);
}

void http_stop(struct http *h, void (*stopped)(void *data), void *data)
{
    h->stopped = stopped;
    h->stopped_data = data;
    pthread_mutex_lock(&h->lock);
    h->stopping = true;
    bool last = h->posted == 0;
    pthread_mutex_unlock(&h->lock);
    if (last)
        finish_stop(h);
}

/* ---- on libmicrohttpd's thread ---- */

/* Keeps one connection slot free, so that idle or slow clients cannot block a health check. Evicts the oldest
 * busy connection if at least half are busy, and the oldest idle one otherwise. That way, neither kind can
 * take all slots. */
static void evict_if_full(struct http *h)
{
    struct http_client *oldest_idle = NULL, *oldest_busy = NULL;
    unsigned idle = 0, busy = 0;
    QUEUE_FOREACH (node, &h->clients) {
        struct http_client *client = QUEUE_ENTRY(node, struct http_client, node);
        if (client->busy && busy++ == 0)
            oldest_busy = client;
        if (!client->busy && idle++ == 0)
            oldest_idle = client;
    }
    struct http_client *victim = idle > busy ? oldest_idle : oldest_busy;
    if (victim == NULL || idle + busy < h->options.connections_max)
        return;
    victim->evicted = true;
    queue_remove(&victim->node);
    /* libmicrohttpd detects the hangup and closes the descriptor. */
    (void)shutdown(victim->fd, SHUT_RDWR);
}

static void on_connection(void *data, struct MHD_Connection *connection, void **context,
                          enum MHD_ConnectionNotificationCode code)
{
    struct http *h = data;
    struct http_client *client = *context;
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        *context = client = memory_zalloc(sizeof(*client));
        client->fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
        queue_push(&h->clients, &client->node);
        evict_if_full(h);
    } else if (client != NULL) {
        if (!client->evicted)
            queue_remove(&client->node);
        free(client);
        *context = NULL;
    }
}

static void set_busy(struct http *h, struct MHD_Connection *connection, bool busy)
{
    struct http_client *client =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
    if (client == NULL || client->evicted)
        return;
    client->busy = busy;
    queue_remove(&client->node);
    queue_push(&h->clients, &client->node);
}

/* Queues the response for sending. On success libmicrohttpd takes ownership of the body. */
static enum MHD_Result queue_response(struct MHD_Connection *connection, struct http_response *response)
{
    struct MHD_Response *reply =
        MHD_create_response_from_buffer(response->body.size, response->body.data, MHD_RESPMEM_MUST_FREE);
    if (reply == NULL)
        return MHD_NO;
    bytes_init(&response->body);
    MHD_add_response_header(reply, MHD_HTTP_HEADER_CONTENT_TYPE, response->content_type);
    enum MHD_Result rv = MHD_queue_response(connection, response->status, reply);
    MHD_destroy_response(reply);
    return rv;
}

static enum MHD_Result queue_text(struct MHD_Connection *connection, unsigned status, const char *text)
{
    struct http_response response = {.status = status, .content_type = "text/plain; charset=utf-8"};
    bytes_init(&response.body);
    bytes_append(&response.body, text, strlen(text));
    enum MHD_Result rv = queue_response(connection, &response);
    bytes_close(&response.body); /* The body is already empty if libmicrohttpd took it. */
    return rv;
}

static bool begin_post(struct http *h)
{
    pthread_mutex_lock(&h->lock);
    bool ok = !h->stopping;
    h->posted += ok;
    pthread_mutex_unlock(&h->lock);
    return ok;
}

static struct http_call *call_create(struct http *h, struct MHD_Connection *connection, const char *path)
{
    struct http_call *call = memory_zalloc(sizeof(*call));
    call->http = h;
    call->connection = connection;
    call->response.status = MHD_HTTP_OK;
    call->response.content_type = "text/plain; charset=utf-8";
    bytes_init(&call->response.body);
    snprintf(call->path, sizeof(call->path), "%s", path);
    return call;
}

/* Handles a request. libmicrohttpd calls this after the headers, again after the (usually empty) body, and
 * again after each resume. */
static enum MHD_Result on_request(void *data, struct MHD_Connection *connection, const char *path,
                                  const char *method, const char *version, const char *upload,
                                  size_t *upload_size, void **state)
{
    struct http *h = data;
    struct http_call *call = *state;
    (void)version;
    (void)upload;
    if (call == NULL) {
        *state = call_create(h, connection, path);
        return MHD_YES;
    }
    if (*upload_size > 0) {
        *upload_size = 0; /* No endpoint accepts a body, so it is discarded. */
        return MHD_YES;
    }
    if (call->responded)
        return queue_response(connection, &call->response);
    if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
        return queue_text(connection, MHD_HTTP_METHOD_NOT_ALLOWED, "only GET and HEAD are served here\n");
    if (!begin_post(h))
        return queue_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE, "the node is stopping\n");
    set_busy(h, connection, true);
    MHD_suspend_connection(connection);
    env_post(h->options.env, &call->post, on_post);
    return MHD_YES;
}

static void on_completed(void *data, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode code)
{
    struct http_call *call = *state;
    (void)code;
    if (call == NULL)
        return;
    set_busy(data, connection, false);
    (void)set_held_bytes(call, 0);
    bytes_close(&call->response.body);
    free(call);
    *state = NULL;
}

/* ---- start ---- */

static struct MHD_Daemon *start_daemon(struct http *h, const struct sockaddr *address)
{
    unsigned flags = MHD_USE_INTERNAL_POLLING_THREAD | MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME;
    if (address->sa_family == AF_INET6)
        flags |= MHD_USE_DUAL_STACK;
    return MHD_start_daemon(
        flags, h->options.port, NULL, NULL, on_request, h, MHD_OPTION_SOCK_ADDR, address,
        MHD_OPTION_CONNECTION_LIMIT, h->options.connections_max, MHD_OPTION_NOTIFY_CONNECTION, on_connection,
        h, MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)CONNECTION_TIMEOUT_S, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
        (size_t)CONNECTION_MEMORY, MHD_OPTION_NOTIFY_COMPLETED, on_completed, h, MHD_OPTION_END);
}

static int resolve(const struct http_options *options, struct addrinfo **addresses)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE | AI_NUMERICSERV};
    char port[8];
    snprintf(port, sizeof(port), "%u", options->port);
    return getaddrinfo(options->host, port, &hints, addresses) == 0 ? 0 : ERR_UNREACHABLE;
}

int http_start(const struct http_options *options, struct http **http)
{
    struct addrinfo *addresses;
    int rv = resolve(options, &addresses);
    if (rv != 0)
        return rv;
    struct http *h = memory_zalloc(sizeof(*h));
    h->options = *options;
    queue_init(&h->clients);
    pthread_mutex_init(&h->lock, NULL);
    errno = 0;
    h->daemon = start_daemon(h, addresses->ai_addr);
    int saved = errno;
    freeaddrinfo(addresses);
    if (h->daemon == NULL) {
        pthread_mutex_destroy(&h->lock);
        free(h);
        return saved != 0 ? error_from_errno(saved) : ERR_UNKNOWN;
    }
    const union MHD_DaemonInfo *info = MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_BIND_PORT);
    h->port = info != NULL ? info->port : options->port;
    *http = h;
    return 0;
}

uint16_t http_port(const struct http *h)
{
    return h->port;
}
