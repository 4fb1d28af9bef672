/* Passes requests and responses between libmicrohttpd's thread and the event loop, and limits connections and
 * memory. */
#include "node/frontend/common/http/http.h"
#include "node/base/assert.h"
#include "node/base/list.h"
#include "node/base/log_limit.h"
#include "node/base/memory.h"
#include "node/frontend/common/http/https.h"
#include "node/frontend/common/listener_metric.h"
#include "proto/util/units.h"
#include <errno.h>
#include <gnutls/abstract.h>
#include <microhttpd.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CONNECTION_TIMEOUT_S = 30,
    REQUEST_TIMEOUT_MS = 10 * 1000,
    DEADLINE_CHECK_MS = 500,
    HANGUP_CHECK_MS = 100,
    HANGUP_CHECK_BATCH = 128,
    FLUSH_TIMEOUT_MS = 1000, /* Limit on a stop's wait for clients to read their responses. */
    FLUSH_CHECK_MS = 5,
    NOTICES_MAX = 64,              /* Further notices are dropped until the event loop has logged these. */
    TLS_HANDSHAKE_RECORD = 0x16,   /* The first byte that a TLS client sends. */
    CONNECTION_MEMORY = 16 * 1024, /* Also limits the headers of a request. */
    STREAM_BLOCK_BYTES = 16 * 1024,
    DISCARDED_BODY_MAX_BYTES = 4096, /* For a path that accepts no body. */
    DEFAULT_BODY_MAX_BYTES = 2 * 1024 * 1024,
    UPLOAD_MAX_BYTES = 16 * 1024 * 1024, /* A larger body is not read to its end. */
    /* Limit on the total size of the responses that are being built or sent, possibly to slow readers. */
    RESPONSES_MAX_BYTES = 64 * 1024 * 1024,
};

struct http {
    struct http_options options;
    struct MHD_Daemon *daemon;
    uint16_t port;
    void (*stopped)(void *data);
    void *stopped_data;
    struct env_timer deadline_timer;
    struct list waiting_calls; /* The calls that can be canceled. Only the event loop uses this. */
    struct env_timer hangup_timer;
    unsigned flush_waited_ms;
    struct metric connections_metric;
    enum tls_name client_name_type;
    struct log_limit log_limit; /* Only the event loop uses this. */
    size_t body_bytes;          /* The size of all request bodies. Only the HTTP thread uses this. */

    pthread_mutex_t lock; /* Protects the fields below. */
    /* Connections, ordered by how long they have been idle or busy, longest first. */
    struct list clients;
    unsigned client_count;      /* The length of `clients`. */
    struct list closed_clients; /* Their http_connection.closed has not run yet. */
    unsigned posted; /* Number of requests and notices that the event loop has not completed yet. */
    bool stopping;
    unsigned streams;
    size_t held_bytes;                     /* Memory held by all responses. */
    unsigned notices;                      /* Number of notices that the event loop has not logged yet. */
    struct https_credentials *credentials; /* NULL without TLS. */
};

/* The state of one HTTP connection. */
struct http_client {
    /* Link in `clients`, until the connection is evicted. The lock protects it, `busy` and `deadline_ns`. */
    struct list node;
    struct list closed_node; /* Link in `closed_clients`. */
    struct http *http;
    struct http_connection connection;
    int fd;
    bool busy;            /* True from the end of a request until its response has been sent. */
    uint64_t deadline_ns; /* Unless it is busy, the connection must send a complete request by this time. */
    bool is_suspended;    /* True while the event loop has its request. */
    char peer[HTTP_PEER_SIZE];
    bool is_loopback;
    bool began_handshake;     /* The client's first byte was that of a TLS handshake. */
    struct https_session tls; /* Zeroed without TLS. */
};

/* A failed connection, which the HTTP thread passes to the event loop for the log. */
struct http_notice {
    struct env_post post;
    struct http *http;
    char peer[HTTP_PEER_SIZE];
    char reason[HTTPS_REASON_SIZE];
};

/* One HTTP request. The event loop owns it between env_post and MHD_resume_connection, and the HTTP thread
 * owns it at all other times. */
struct http_call {
    struct env_post post;
    struct http *http;
    struct MHD_Connection *connection;
    int fd;
    struct list node; /* Link in `waiting_calls`. */
    bool responded;
    bool continues; /* True if another part follows the body; see http_continue. */
    bool is_canceled;
    size_t sent_bytes;     /* The part of a stream's body that libmicrohttpd has taken. */
    bool is_writable;      /* See http_options.is_writable. */
    size_t received_bytes; /* The size of the body so far, including discarded bytes. */
    struct http_response response;
    size_t held_bytes;
    struct http_request request;
    struct http_parameter headers[];
};

static bool uses_tls(const struct http *h)
{
    return h->options.security != LISTENER_PLAINTEXT;
}

/* Requires the lock. */
static void unlink_client(struct http_client *client)
{
    client->http->client_count -= !list_empty(&client->node);
    list_remove(&client->node);
}

/* Requires the lock, which keeps the descriptor open: libmicrohttpd closes it only after client_destroy. */
static void evict(struct http_client *client)
{
    unlink_client(client);
    /* libmicrohttpd detects the hangup and closes the descriptor. */
    (void)shutdown(client->fd, SHUT_RDWR);
}

/* ---- on the loop ---- */

void http_disconnect(struct http_connection *connection)
{
    struct http_client *client = container_of(connection, struct http_client, connection);
    pthread_mutex_lock(&client->http->lock);
    if (!list_empty(&client->node))
        evict(client);
    pthread_mutex_unlock(&client->http->lock);
}

static void free_closed_clients(struct http *h)
{
    pthread_mutex_lock(&h->lock);
    while (!list_empty(&h->closed_clients)) {
        struct http_client *client =
            LIST_ITEM(list_first(&h->closed_clients), struct http_client, closed_node);
        list_remove(&client->closed_node);
        pthread_mutex_unlock(&h->lock);
        client->connection.closed(client->connection.state);
        free(client);
        pthread_mutex_lock(&h->lock);
    }
    pthread_mutex_unlock(&h->lock);
}

/* libmicrohttpd's own timeout restarts with every byte, so it does not limit a client that sends slowly. */
static void check_deadlines(struct env_timer *timer)
{
    struct http *h = container_of(timer, struct http, deadline_timer);
    uint64_t now_ns = env_clock_ns(h->options.env);
    pthread_mutex_lock(&h->lock);
    for (struct list *node = h->clients.next, *next; node != &h->clients; node = next) {
        struct http_client *client = LIST_ITEM(node, struct http_client, node);
        next = node->next;
        if (!client->busy && now_ns > client->deadline_ns)
            evict(client);
    }
    pthread_mutex_unlock(&h->lock);
    free_closed_clients(h);
    env_timer_start(h->options.env, timer, DEADLINE_CHECK_MS * NS_PER_MS, check_deadlines);
}

static void cancel_call(struct http_call *call)
{
    list_remove(&call->node);
    call->is_canceled = true;
    call->response.cancel(&call->response);
    call->response.cancel = NULL;
}

/* Checks the waiting calls from `node` on with one system call. Returns the first node that it has left out.
 */
static struct list *cancel_abandoned_batch(struct http *h, struct list *node)
{
    struct http_call *calls[HANGUP_CHECK_BATCH];
    struct pollfd sockets[HANGUP_CHECK_BATCH];
    nfds_t count = 0;
    for (; node != &h->waiting_calls && count < HANGUP_CHECK_BATCH; node = node->next, count++) {
        calls[count] = LIST_ITEM(node, struct http_call, node);
        sockets[count] = (struct pollfd){.fd = calls[count]->fd, .events = POLLRDHUP};
    }
    (void)poll(sockets, count, 0);
    for (nfds_t i = 0; i < count; i++) {
        if (h->stopping || sockets[i].revents != 0)
            cancel_call(calls[i]);
    }
    return node;
}

/* libmicrohttpd neither watches nor closes the socket of a suspended connection. */
static void cancel_abandoned_calls(struct env_timer *timer)
{
    struct http *h = container_of(timer, struct http, hangup_timer);
    for (struct list *node = h->waiting_calls.next; node != &h->waiting_calls;)
        node = cancel_abandoned_batch(h, node);
    if (!list_empty(&h->waiting_calls))
        env_timer_start(h->options.env, timer, HANGUP_CHECK_MS * NS_PER_MS, cancel_abandoned_calls);
}

static void watch_for_hangup(struct http *h, struct http_call *call)
{
    list_push(&h->waiting_calls, &call->node);
    if (!env_timer_running(&h->hangup_timer))
        env_timer_start(h->options.env, &h->hangup_timer, HANGUP_CHECK_MS * NS_PER_MS,
                        cancel_abandoned_calls);
}

static bool end_post(struct http *h)
{
    pthread_mutex_lock(&h->lock);
    h->posted--;
    bool last = h->stopping && h->posted == 0;
    pthread_mutex_unlock(&h->lock);
    return last;
}

static void http_free(struct http *h)
{
    https_credentials_unref(h->credentials);
    pthread_mutex_destroy(&h->lock);
    free(h);
}

static bool has_busy_client(struct http *h)
{
    bool is_busy = false;
    pthread_mutex_lock(&h->lock);
    LIST_FOR_EACH (node, &h->clients)
        is_busy |= LIST_ITEM(node, struct http_client, node)->busy;
    pthread_mutex_unlock(&h->lock);
    return is_busy;
}

/* libmicrohttpd drops the responses that it has not sent yet when it stops, so this waits for them. */
static void finish_stop(struct env_timer *timer)
{
    struct http *h = container_of(timer, struct http, deadline_timer);
    if (h->flush_waited_ms < FLUSH_TIMEOUT_MS && has_busy_client(h)) {
        h->flush_waited_ms += FLUSH_CHECK_MS;
        env_timer_start(h->options.env, timer, FLUSH_CHECK_MS * NS_PER_MS, finish_stop);
        return;
    }
    void (*stopped)(void *data) = h->stopped;
    void *data = h->stopped_data;
    env_timer_stop(h->options.env, &h->hangup_timer);
    MHD_stop_daemon(h->daemon);
    free_closed_clients(h);
    http_free(h);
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
    list_remove(&call->node);
    call->response.max_body_bytes = set_held_bytes(call, call->response.body.capacity);
    if (!h->options.handler(h->options.data, &call->request, &call->response)) {
        if (!call->response.waits)
            env_post(h->options.env, post, on_post);
        else if (call->response.cancel != NULL)
            watch_for_hangup(h, call);
        return;
    }
    (void)set_held_bytes(call, call->response.body.capacity);
    call->responded = true;
    MHD_resume_connection(call->connection);
    if (end_post(h))
        finish_stop(&h->deadline_timer);
}

static void resume_call(struct http_response *response)
{
    struct http_call *call = container_of(response, struct http_call, response);
    env_post(call->http->options.env, &call->post, on_post);
}

void http_wait(struct http_response *response)
{
    response->waits = true;
}

void http_resume(struct http_response *response)
{
    response->waits = false;
    response->resume(response);
}

bool http_continue(struct http_response *response, const char *cursor)
{
    struct http_call *call = container_of(response, struct http_call, response);
    struct http *h = call->http;
    if (response->continuation == NULL) {
        pthread_mutex_lock(&h->lock);
        bool fits = h->streams < h->options.streams_max;
        h->streams += fits;
        pthread_mutex_unlock(&h->lock);
        if (!fits)
            return false;
    }
    free(response->continuation);
    response->continuation = memory_strdup(cursor);
    call->continues = true;
    return true;
}

void http_add_header(struct http_response *response, const char *name, const char *value)
{
    size_t name_size = strlen(name) + 1, value_size = strlen(value) + 1;
    ASSERT(name_size + value_size <= sizeof(response->headers) - response->headers_size);
    memcpy(response->headers + response->headers_size, name, name_size);
    memcpy(response->headers + response->headers_size + name_size, value, value_size);
    response->headers_size += name_size + value_size;
}

const char *http_header(const struct http_request *request, const char *name)
{
    for (unsigned i = 0; i < request->header_count; i++) {
        if (strcasecmp(request->headers[i].name, name) == 0)
            return request->headers[i].value;
    }
    return NULL;
}

bool http_is_read(const struct http_request *request)
{
    return strcmp(request->method, MHD_HTTP_METHOD_GET) == 0 ||
           strcmp(request->method, MHD_HTTP_METHOD_HEAD) == 0;
}

bool http_decode(const char *encoded, size_t encoded_size, char *out, size_t out_size)
{
    if (encoded_size >= out_size)
        return false;
    memcpy(out, encoded, encoded_size);
    out[encoded_size] = '\0';
    size_t size = MHD_http_unescape(out);
    return size == strlen(out);
}

static void log_notice(struct http *h, const struct http_notice *notice)
{
    const struct http_options *o = &h->options;
    char quoted[HTTPS_REASON_SIZE + 16];
    long long suppressed = log_limit_pass(&h->log_limit, env_now_ms(o->env), notice->reason, notice->peer);
    if (suppressed < 0)
        return;
    if (uses_tls(h))
        LOG(o->logger, LOG_WARN, "a TLS connection failed",
            "peer=%s listener=%s port=%u reason=%s suppressed=%lld", notice->peer, o->listener->name, h->port,
            logger_quote(quoted, sizeof(quoted), notice->reason), suppressed);
    else
        LOG(o->logger, LOG_WARN,
            "a client sent TLS to a plain text port; disable TLS in the client or use a TLS listener",
            "peer=%s listener=%s port=%u suppressed=%lld", notice->peer, o->listener->name, h->port,
            suppressed);
}

static void on_notice(struct env_post *post)
{
    struct http_notice *notice = container_of(post, struct http_notice, post);
    struct http *h = notice->http;
    log_notice(h, notice);
    free(notice);
    pthread_mutex_lock(&h->lock);
    h->notices--;
    pthread_mutex_unlock(&h->lock);
    if (end_post(h))
        finish_stop(&h->deadline_timer);
}

void http_reload(struct http *h)
{
    if (!uses_tls(h))
        return;
    const struct tls_options options = keyring_listener_options(h->options.keyring, h->options.security);
    const char *reason;
    char quoted[HTTPS_REASON_SIZE];
    struct https_credentials *created = https_credentials_create(
        &options, keyring_listener_context(h->options.keyring, h->options.security), &reason);
    if (created == NULL) {
        LOG(h->options.logger, LOG_ERROR, "GnuTLS can't use the TLS files for HTTPS", "listener=%s reason=%s",
            h->options.listener->name, logger_quote(quoted, sizeof(quoted), reason));
        return;
    }
    pthread_mutex_lock(&h->lock);
    struct https_credentials *previous = h->credentials;
    h->credentials = created;
    pthread_mutex_unlock(&h->lock);
    https_credentials_unref(previous);
}

void http_stop(struct http *h, void (*stopped)(void *data), void *data)
{
    if (h->options.metrics != NULL)
        metrics_remove(&h->connections_metric);
    env_timer_stop(h->options.env, &h->deadline_timer);
    h->stopped = stopped;
    h->stopped_data = data;
    pthread_mutex_lock(&h->lock);
    h->stopping = true;
    bool last = h->posted == 0;
    pthread_mutex_unlock(&h->lock);
    cancel_abandoned_calls(&h->hangup_timer);
    if (last)
        finish_stop(&h->deadline_timer);
}

/* ---- on libmicrohttpd's thread ---- */

/* Keeps one connection slot free, so that idle or slow clients cannot block a health check. Evicts the oldest
 * sending connection if at least as many are sending as idle, and the oldest idle one otherwise. That way,
 * neither kind can take all slots. A suspended connection would keep its slot until its response, so it is
 * never evicted, and the check is repeated before and after every response. `newcomer` may be NULL. Requires
 * the lock.
 */
static void evict_if_full(struct http *h, const struct http_client *newcomer)
{
    if (h->client_count < h->options.connections_max)
        return;
    enum { IDLE, SENDING, SUSPENDED, KINDS };
    struct http_client *oldest[KINDS] = {NULL};
    unsigned counts[KINDS] = {0};
    LIST_FOR_EACH (node, &h->clients) {
        struct http_client *client = LIST_ITEM(node, struct http_client, node);
        unsigned kind = client->is_suspended ? SUSPENDED : client->busy ? SENDING : IDLE;
        counts[kind]++;
        if (oldest[kind] == NULL && client != newcomer)
            oldest[kind] = client;
    }
    struct http_client *victim = oldest[counts[IDLE] > counts[SENDING] ? IDLE : SENDING];
    if (victim != NULL)
        evict(victim);
}

/* Returns the time by which a client that may first be idle for `idle_s` must have sent a request. */
static uint64_t request_deadline_ns(const struct http *h, unsigned idle_s)
{
    return env_clock_ns(h->options.env) + idle_s * NS_PER_S + h->options.request_timeout_ms * NS_PER_MS;
}

static void post_notice(struct http *h, const struct http_client *client, const char *reason)
{
    pthread_mutex_lock(&h->lock);
    bool ok = !h->stopping && h->notices < NOTICES_MAX;
    h->notices += ok;
    h->posted += ok;
    pthread_mutex_unlock(&h->lock);
    if (!ok)
        return;
    struct http_notice *notice = memory_zalloc(sizeof(*notice));
    notice->http = h;
    memcpy(notice->peer, client->peer, sizeof(notice->peer));
    snprintf(notice->reason, sizeof(notice->reason), "%s", reason);
    env_post(h->options.env, &notice->post, on_notice);
}

static void describe_peer(struct MHD_Connection *connection, struct http_client *client)
{
    const struct sockaddr *address =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    bool is_ipv6 = address->sa_family == AF_INET6;
    char host[INET6_ADDRSTRLEN] = "?", port[8] = "0";
    (void)getnameinfo(address, is_ipv6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in), host,
                      sizeof(host), port, sizeof(port), NI_NUMERICHOST | NI_NUMERICSERV);
    snprintf(client->peer, HTTP_PEER_SIZE, is_ipv6 ? "[%s]:%s" : "%s:%s", host, port);
    client->is_loopback = host_is_loopback(host);
}

/* Closes the connection if the client and the port disagree about TLS. libmicrohttpd never shows us the bytes
 * that it cannot parse, so this peeks at the socket first. */
static void check_first_byte(struct http *h, struct http_client *client)
{
    unsigned char first;
    if (recv(client->fd, &first, 1, MSG_PEEK | MSG_DONTWAIT) != 1)
        return;
    client->began_handshake = first == TLS_HANDSHAKE_RECORD;
    if (client->began_handshake == uses_tls(h))
        return;
    post_notice(h, client,
                uses_tls(h) ? "the client sent plain text to a TLS port; use an https:// URL" : "");
    (void)shutdown(client->fd, SHUT_RDWR);
}

static struct https_credentials *ref_credentials(struct http *h)
{
    pthread_mutex_lock(&h->lock);
    struct https_credentials *credentials = https_credentials_ref(h->credentials);
    pthread_mutex_unlock(&h->lock);
    return credentials;
}

static struct http_client *client_create(struct http *h, struct MHD_Connection *connection)
{
    struct http_client *client = memory_zalloc(sizeof(*client));
    client->http = h;
    client->fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    describe_peer(connection, client);
    if (uses_tls(h)) {
        https_session_init(
            &client->tls,
            MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION)->tls_session,
            ref_credentials(h));
    }
    check_first_byte(h, client);
    client->deadline_ns = request_deadline_ns(h, 0);
    pthread_mutex_lock(&h->lock);
    list_push(&h->clients, &client->node);
    h->client_count++;
    evict_if_full(h, client);
    pthread_mutex_unlock(&h->lock);
    return client;
}

static void client_destroy(struct http *h, struct http_client *client)
{
    if (uses_tls(h)) {
        const char *failure = https_session_failure(&client->tls);
        if (failure != NULL && client->began_handshake)
            post_notice(h, client, failure);
        https_session_close(&client->tls);
    }
    pthread_mutex_lock(&h->lock);
    unlink_client(client);
    if (client->connection.closed != NULL)
        list_push(&h->closed_clients, &client->closed_node);
    else
        free(client);
    pthread_mutex_unlock(&h->lock);
}

static void on_connection(void *data, struct MHD_Connection *connection, void **context,
                          enum MHD_ConnectionNotificationCode code)
{
    struct http *h = data;
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        *context = client_create(h, connection);
    } else if (*context != NULL) {
        client_destroy(h, *context);
        *context = NULL;
    }
}

static struct http_client *client_of(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

/* Returns false if the client has been evicted. */
static bool set_busy(struct http *h, struct MHD_Connection *connection, bool busy)
{
    struct http_client *client = client_of(connection);
    if (client == NULL)
        return false;
    pthread_mutex_lock(&h->lock);
    bool is_linked = !list_empty(&client->node);
    if (is_linked) {
        client->busy = busy;
        client->deadline_ns = request_deadline_ns(h, CONNECTION_TIMEOUT_S);
        list_remove(&client->node);
        list_push(&h->clients, &client->node);
    }
    if (!busy)
        evict_if_full(h, NULL);
    pthread_mutex_unlock(&h->lock);
    return is_linked;
}

static void note_resumed(struct http *h, struct http_client *client)
{
    client->is_suspended = false;
    pthread_mutex_lock(&h->lock);
    evict_if_full(h, client);
    pthread_mutex_unlock(&h->lock);
}

/* Takes over `reply`, which may be NULL, and queues it with the status and the headers of `response`. */
static enum MHD_Result queue_reply(struct MHD_Connection *connection, const struct http_response *response,
                                   struct MHD_Response *reply)
{
    if (reply == NULL)
        return MHD_NO;
    MHD_add_response_header(reply, MHD_HTTP_HEADER_CONTENT_TYPE, response->content_type);
    for (const char *name = response->headers; name < response->headers + response->headers_size;) {
        const char *value = name + strlen(name) + 1;
        MHD_add_response_header(reply, name, value);
        name = value + strlen(value) + 1;
    }
    /* Responses contain names and messages of any client, which a browser must not interpret or keep. */
    MHD_add_response_header(reply, "X-Content-Type-Options", "nosniff");
    if (MHD_get_response_header(reply, MHD_HTTP_HEADER_CACHE_CONTROL) == NULL)
        MHD_add_response_header(reply, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
    enum MHD_Result rv = MHD_queue_response(connection, response->status, reply);
    MHD_destroy_response(reply);
    return rv;
}

/* Queues the response for sending. On success libmicrohttpd takes ownership of the body. */
static enum MHD_Result queue_response(struct MHD_Connection *connection, struct http_response *response)
{
    struct MHD_Response *reply =
        MHD_create_response_from_buffer(response->body.size, response->body.data, MHD_RESPMEM_MUST_FREE);
    if (reply != NULL)
        bytes_init(&response->body);
    return queue_reply(connection, response, reply);
}

static enum MHD_Result queue_text(struct MHD_Connection *connection, unsigned status, const char *text)
{
    struct http_response response = {.status = status, .content_type = "text/plain; charset=utf-8"};
    if (status == MHD_HTTP_SERVICE_UNAVAILABLE)
        http_add_header(&response, MHD_HTTP_HEADER_RETRY_AFTER, "1");
    bytes_init(&response.body);
    bytes_append(&response.body, text, strlen(text));
    enum MHD_Result rv = queue_response(connection, &response);
    bytes_close(&response.body); /* The body is already empty if libmicrohttpd took it. */
    return rv;
}

/* Passes the call to the event loop. Returns false if the listener is stopping. */
static bool post_call(struct http_call *call)
{
    struct http *h = call->http;
    pthread_mutex_lock(&h->lock);
    bool ok = !h->stopping;
    h->posted += ok;
    pthread_mutex_unlock(&h->lock);
    if (ok) {
        client_of(call->connection)->is_suspended = true;
        MHD_suspend_connection(call->connection);
        env_post(h->options.env, &call->post, on_post);
    }
    return ok;
}

/* libmicrohttpd keeps the request line and the headers in place until the request has completed. */
static const char *header_of(struct MHD_Connection *connection, const char *name)
{
    return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
}

static enum MHD_Result add_parameter(void *data, enum MHD_ValueKind kind, const char *name, const char *value)
{
    struct http_request *request = data;
    (void)kind;
    if (request->query_count < HTTP_QUERY_MAX)
        request->query[request->query_count++] = (struct http_parameter){name, value != NULL ? value : ""};
    return MHD_YES;
}

static enum MHD_Result add_header(void *data, enum MHD_ValueKind kind, const char *name, const char *value)
{
    struct http_request *request = data;
    (void)kind;
    request->headers[request->header_count++] = (struct http_parameter){name, value != NULL ? value : ""};
    return MHD_YES;
}

/* Leaves the path and the query encoded, so that %2F differs from a separator. */
static size_t keep_encoded(void *data, struct MHD_Connection *connection, char *text)
{
    (void)data;
    (void)connection;
    return strlen(text);
}

static struct http_call *call_create(struct http *h, struct MHD_Connection *connection, const char *method,
                                     const char *path)
{
    size_t header_count = (size_t)MHD_get_connection_values(connection, MHD_HEADER_KIND, NULL, NULL);
    struct http_call *call = memory_zalloc(sizeof(*call) + header_count * sizeof(call->headers[0]));
    call->request.headers = call->headers;
    MHD_get_connection_values(connection, MHD_HEADER_KIND, add_header, &call->request);
    call->is_writable = h->options.is_writable != NULL && h->options.is_writable(path);
    call->response.resume = resume_call;
    call->request.connection = &client_of(connection)->connection;
    call->request.method = method;
    call->http = h;
    call->connection = connection;
    call->fd = client_of(connection)->fd;
    list_init(&call->node);
    call->response.status = MHD_HTTP_OK;
    call->response.content_type = "text/plain; charset=utf-8";
    bytes_init(&call->response.body);
    snprintf(call->request.path, sizeof(call->request.path), "%s", path);
    memcpy(call->request.peer, client_of(connection)->peer, HTTP_PEER_SIZE);
    call->request.listener = h->options.listener;
    call->request.is_loopback = client_of(connection)->is_loopback;
    call->request.authorization = header_of(connection, MHD_HTTP_HEADER_AUTHORIZATION);
    call->request.host = header_of(connection, MHD_HTTP_HEADER_HOST);
    call->request.origin = header_of(connection, "Origin");
    call->request.fetch_site = header_of(connection, "Sec-Fetch-Site");
    call->request.idempotency_key = header_of(connection, "Idempotency-Key");
    call->request.accept = header_of(connection, MHD_HTTP_HEADER_ACCEPT);
    call->request.if_none_match = header_of(connection, MHD_HTTP_HEADER_IF_NONE_MATCH);
    call->request.last_event_id = header_of(connection, "Last-Event-ID");
    call->request.requested_with = header_of(connection, "X-Requested-With");
    bytes_init(&call->request.body);
    return call;
}

/* Fills the TLS fields of a request. Returns false if the connection must be closed, for example because its
 * certificate was revoked after the handshake. */
static bool accept_https_request(struct http *h, const struct http_client *client,
                                 struct http_request *request)
{
    struct https_credentials *current = ref_credentials(h);
    const char *reason = https_session_recheck(&client->tls, current);
    https_credentials_unref(current);
    if (reason != NULL)
        post_notice(h, client, reason);
    return reason == NULL && https_session_describe(&client->tls, h->client_name_type, request);
}

/* Erases a part of the request in libmicrohttpd's buffer, which frees it as it is. It may hold a password. */
static void wipe(const char *input, size_t size)
{
    explicit_bzero((char *)(uintptr_t)input, size);
}

static void discard_body(struct http_call *call, int status)
{
    if (call->request.body.size > 0)
        explicit_bzero(call->request.body.data, call->request.body.size);
    call->http->body_bytes -= call->request.body.size;
    bytes_close(&call->request.body);
    call->request.body_status = status;
}

/* Returns false if the connection must be closed, because no response can be sent in the middle of a body. A
 * body that is only somewhat too large is read to its end, so that the client gets the reason. */
static bool receive_body(struct http_call *call, const char *data, size_t size)
{
    struct http *h = call->http;
    call->received_bytes += size;
    if (!call->is_writable)
        return call->received_bytes <= DISCARDED_BODY_MAX_BYTES;
    if (call->received_bytes > h->options.body_max_bytes)
        discard_body(call, ERR_TOO_LARGE);
    else if (call->received_bytes > CONNECTION_MEMORY && h->body_bytes + size > h->options.bodies_max_bytes)
        discard_body(call, ERR_OVERLOADED);
    if (call->request.body_status == 0) {
        /* A body with a password fits into this, so growing leaves no copy behind. */
        if (call->request.body.capacity == 0)
            bytes_reserve(&call->request.body, CONNECTION_MEMORY);
        bytes_append(&call->request.body, data, size);
        h->body_bytes += size;
    }
    return call->received_bytes <= UPLOAD_MAX_BYTES;
}

/* Checks a request before its body arrives. */
static enum MHD_Result on_headers(struct http_call *call, const char *path)
{
    struct MHD_Connection *connection = call->connection;
    const char *length = header_of(connection, MHD_HTTP_HEADER_CONTENT_LENGTH);
    size_t length_max = call->is_writable ? UPLOAD_MAX_BYTES : DISCARDED_BODY_MAX_BYTES;
    if (uses_tls(call->http) && !accept_https_request(call->http, client_of(connection), &call->request))
        return MHD_NO;
    if (length != NULL && strtoull(length, NULL, 10) > length_max)
        return queue_text(connection, MHD_HTTP_CONTENT_TOO_LARGE, "the body is too large for this path\n");
    int count = MHD_get_connection_values(connection, MHD_GET_ARGUMENT_KIND, add_parameter, &call->request);
    if (count > HTTP_QUERY_MAX || strlen(path) >= HTTP_PATH_SIZE)
        return queue_text(connection, MHD_HTTP_URI_TOO_LONG, "the path or the query is too long\n");
    return MHD_YES;
}

/* libmicrohttpd calls this only when the socket has taken the previous bytes, so a slow client holds one
 * part. */
static ssize_t read_stream(void *data, uint64_t position, char *out, size_t capacity)
{
    struct http_call *call = data;
    struct http_client *client = client_of(call->connection);
    struct bytes *body = &call->response.body;
    (void)position;
    if (client->is_suspended)
        note_resumed(call->http, client);
    if (call->sent_bytes < body->size) {
        size_t left = body->size - call->sent_bytes, size = left < capacity ? left : capacity;
        memcpy(out, body->data + call->sent_bytes, size);
        call->sent_bytes += size;
        return (ssize_t)size;
    }
    if (!call->continues || call->is_canceled)
        return MHD_CONTENT_READER_END_OF_STREAM;
    if (!set_busy(call->http, call->connection, true) ||
        (uses_tls(call->http) && !accept_https_request(call->http, client, &call->request)))
        return MHD_CONTENT_READER_END_WITH_ERROR;
    bytes_close(body);
    call->sent_bytes = call->response.headers_size = 0;
    call->continues = false;
    return post_call(call) ? 0 : MHD_CONTENT_READER_END_OF_STREAM;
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
    if (call == NULL) {
        *state = call_create(h, connection, method, path);
        return on_headers(*state, path);
    }
    if (*upload_size > 0) {
        size_t size = *upload_size;
        *upload_size = 0;
        bool ok = receive_body(call, upload, size);
        wipe(upload, size);
        return ok ? MHD_YES : MHD_NO;
    }
    if (call->responded) {
        note_resumed(h, client_of(connection));
        if (call->continues)
            return queue_reply(connection, &call->response,
                               MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, STREAM_BLOCK_BYTES,
                                                                 read_stream, call, NULL));
        return queue_response(connection, &call->response);
    }
    if (!call->is_writable && !http_is_read(&call->request))
        return queue_text(connection, MHD_HTTP_METHOD_NOT_ALLOWED, "only GET and HEAD are served here\n");
    /* The request of an evicted client can still be read, but must not keep the slot. */
    if (!set_busy(h, connection, true))
        return MHD_NO;
    if (!post_call(call))
        return queue_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE, "the node is stopping\n");
    return MHD_YES;
}

static void on_completed(void *data, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode code)
{
    struct http_call *call = *state;
    (void)code;
    if (call == NULL)
        return;
    const char *authorization = header_of(connection, MHD_HTTP_HEADER_AUTHORIZATION);
    if (authorization != NULL)
        wipe(authorization, strlen(authorization));
    (void)set_busy(data, connection, false);
    (void)set_held_bytes(call, 0);
    discard_body(call, 0);
    bytes_close(&call->response.body);
    pthread_mutex_lock(&call->http->lock);
    call->http->streams -= call->response.continuation != NULL;
    pthread_mutex_unlock(&call->http->lock);
    free(call->response.continuation);
    free(call);
    *state = NULL;
}

/* ---- start ---- */

/* libmicrohttpd requires a source of certificates, but each connection replaces it; see https.h. */
static int on_no_certificate(gnutls_session_t session, const gnutls_datum_t *authorities, int authority_count,
                             const gnutls_pk_algorithm_t *algorithms, int algorithm_count,
                             gnutls_pcert_st **chain, unsigned *chain_length, gnutls_privkey_t *key)
{
    (void)session;
    (void)authorities;
    (void)authority_count;
    (void)algorithms;
    (void)algorithm_count;
    (void)chain;
    (void)chain_length;
    (void)key;
    return -1;
}

/* Makes the kernel hold a new connection until its first bytes arrive, or for about a second. That lets
 * check_first_byte see them. */
static void defer_accept(struct MHD_Daemon *daemon)
{
    const int seconds = 1;
    int fd = MHD_get_daemon_info(daemon, MHD_DAEMON_INFO_LISTEN_FD)->listen_fd;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_DEFER_ACCEPT, &seconds, sizeof(seconds));
}

static struct MHD_Daemon *start_daemon(struct http *h, const struct sockaddr *address)
{
    unsigned flags = MHD_USE_INTERNAL_POLLING_THREAD | MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME;
    if (address->sa_family == AF_INET6)
        flags |= MHD_USE_DUAL_STACK;
    char priorities[] = HTTPS_PRIORITIES;
    struct MHD_OptionItem tls_options[] = {{MHD_OPTION_HTTPS_PRIORITIES, 0, priorities},
                                           {MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *)on_no_certificate},
                                           {MHD_OPTION_END, 0, NULL}};
    if (uses_tls(h))
        flags |= MHD_USE_TLS;
    else
        tls_options[0].option = MHD_OPTION_END;
    return MHD_start_daemon(
        flags, h->options.port, NULL, NULL, on_request, h, MHD_OPTION_SOCK_ADDR, address,
        MHD_OPTION_CONNECTION_LIMIT, h->options.connections_max, MHD_OPTION_NOTIFY_CONNECTION, on_connection,
        h, MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)CONNECTION_TIMEOUT_S, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
        (size_t)CONNECTION_MEMORY, MHD_OPTION_NOTIFY_COMPLETED, on_completed, h, MHD_OPTION_UNESCAPE_CALLBACK,
        keep_encoded, NULL, MHD_OPTION_ARRAY, tls_options, MHD_OPTION_END);
}

static int resolve(const struct http_options *options, struct addrinfo **addresses)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE | AI_NUMERICSERV};
    char port[8];
    snprintf(port, sizeof(port), "%u", options->port);
    return getaddrinfo(options->host, port, &hints, addresses) == 0 ? 0 : ERR_UNREACHABLE;
}

static int bind_and_start(struct http *h)
{
    struct addrinfo *addresses;
    int rv = resolve(&h->options, &addresses);
    if (rv != 0)
        return rv;
    errno = 0;
    h->daemon = start_daemon(h, addresses->ai_addr);
    if (h->daemon == NULL)
        rv = errno != 0 ? error_from_errno(errno) : ERR_UNKNOWN;
    freeaddrinfo(addresses);
    return rv;
}

static double read_connections(void *data)
{
    struct http *h = data;
    pthread_mutex_lock(&h->lock);
    unsigned count = h->client_count;
    pthread_mutex_unlock(&h->lock);
    return count;
}

int http_start(const struct http_options *options, struct http **http)
{
    struct http *h = memory_zalloc(sizeof(*h));
    h->options = *options;
    if (options->request_timeout_ms == 0)
        h->options.request_timeout_ms = REQUEST_TIMEOUT_MS;
    if (options->body_max_bytes == 0)
        h->options.body_max_bytes = DEFAULT_BODY_MAX_BYTES;
    if (options->bodies_max_bytes < UPLOAD_MAX_BYTES)
        h->options.bodies_max_bytes = UPLOAD_MAX_BYTES;
    list_init(&h->clients);
    list_init(&h->closed_clients);
    list_init(&h->waiting_calls);
    pthread_mutex_init(&h->lock, NULL);
    if (uses_tls(h))
        h->client_name_type = keyring_client_name_type(options->keyring);
    http_reload(h);
    int rv = uses_tls(h) && h->credentials == NULL ? ERR_TLS : bind_and_start(h);
    if (rv != 0) {
        http_free(h);
        return rv;
    }
    defer_accept(h->daemon);
    check_deadlines(&h->deadline_timer);
    const union MHD_DaemonInfo *info = MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_BIND_PORT);
    h->port = info != NULL ? info->port : options->port;
    if (options->metrics != NULL)
        listener_metric_add(options->metrics, &h->connections_metric, options->listener, read_connections, h);
    *http = h;
    return 0;
}

uint16_t http_port(const struct http *h)
{
    return h->port;
}
