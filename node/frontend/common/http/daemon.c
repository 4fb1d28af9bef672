/* The callbacks that run on libmicrohttpd's thread. They limit connections and request bodies, post each
 * complete request to the event loop, and send its response. */
#include "node/frontend/common/http/server.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <errno.h>
#include <gnutls/abstract.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CONNECTION_TIMEOUT_S = 30,
    UPLOAD_PAUSE_MS = 400,
    NOTICES_MAX = 64,              /* Further notices are dropped until the event loop has logged these. */
    TLS_HANDSHAKE_RECORD = 0x16,   /* The first byte that a TLS client sends. */
    CONNECTION_MEMORY = 16 * 1024, /* Also limits the headers of a request. */
    STREAM_BLOCK_BYTES = 16 * 1024,
    DISCARDED_BODY_MAX_BYTES = 4096, /* For a path that accepts no body. */
};

/* ---- connections ---- */

enum client_kind { SENDING, STRANGER, IDLE, SUSPENDED, CLIENT_KINDS };

static enum client_kind kind_of(const struct http_peer *client)
{
    if (client->is_suspended)
        return SUSPENDED;
    return client->busy ? SENDING : client->is_known ? IDLE : STRANGER;
}

/* Keeps one connection slot free, so that idle or slow clients cannot block a health check. Evicts the oldest
 * connection of the most numerous kind, so no kind can take all slots, and clients that never log in displace
 * each other. A suspended connection would keep its slot until its response, so it is never evicted, and the
 * check is repeated before and after every response. `newcomer` may be NULL. Requires the lock. */
static void evict_if_full(struct http *h, const struct http_peer *newcomer)
{
    if (h->client_count < h->options.connections_max)
        return;
    struct http_peer *oldest[CLIENT_KINDS] = {NULL};
    unsigned counts[CLIENT_KINDS] = {0};
    LIST_FOR_EACH (node, &h->clients) {
        struct http_peer *client = LIST_ITEM(node, struct http_peer, node);
        enum client_kind kind = kind_of(client);
        counts[kind]++;
        if (oldest[kind] == NULL && client != newcomer)
            oldest[kind] = client;
    }
    enum client_kind most = counts[STRANGER] > counts[SENDING] ? STRANGER : SENDING;
    struct http_peer *victim = oldest[counts[IDLE] > counts[most] || oldest[most] == NULL ? IDLE : most];
    if (victim != NULL)
        http_client_evict(victim);
}

/* Returns the time by which a client that may first be idle for `idle_s` must have sent a request. */
static uint64_t request_deadline_ns(const struct http *h, unsigned idle_s)
{
    return env_clock_ns(h->options.env) + idle_s * NS_PER_S + h->options.request_timeout_ms * NS_PER_MS;
}

static void post_notice(struct http *h, const struct http_peer *client, const char *reason)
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
    env_post(h->options.env, &notice->post, http_notice_run);
}

static void describe_peer(struct MHD_Connection *connection, struct http_peer *client)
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
static void check_first_byte(struct http *h, struct http_peer *client)
{
    unsigned char first;
    if (recv(client->fd, &first, 1, MSG_PEEK | MSG_DONTWAIT) != 1)
        return;
    client->began_handshake = first == TLS_HANDSHAKE_RECORD;
    if (client->began_handshake == http_uses_tls(h))
        return;
    post_notice(h, client,
                http_uses_tls(h) ? "the client sent plain text to a TLS port; use an https:// URL" : "");
    (void)shutdown(client->fd, SHUT_RDWR);
}

static struct https_credentials *ref_credentials(struct http *h)
{
    pthread_mutex_lock(&h->lock);
    struct https_credentials *credentials = https_credentials_ref(h->credentials);
    pthread_mutex_unlock(&h->lock);
    return credentials;
}

static struct http_peer *client_create(struct http *h, struct MHD_Connection *connection)
{
    struct http_peer *client = memory_zalloc(sizeof(*client));
    client->http = h;
    list_init(&client->ended_node);
    client->fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    describe_peer(connection, client);
    if (http_uses_tls(h)) {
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

/* Lets the event loop release what the client's request has held. Requires the lock. */
static void note_ended(struct http *h, struct http_peer *client)
{
    if (list_empty(&client->ended_node))
        list_push(&h->ended_clients, &client->ended_node);
}

static void client_destroy(struct http *h, struct http_peer *client)
{
    if (http_uses_tls(h)) {
        const char *failure = https_session_failure(&client->tls);
        if (failure != NULL && client->began_handshake)
            post_notice(h, client, failure);
        https_session_close(&client->tls);
    }
    pthread_mutex_lock(&h->lock);
    http_client_unlink(client);
    client->is_closed = true;
    http_note_socket_closed(h);
    note_ended(h, client);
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

static struct http_peer *client_of(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

/* Returns false if the client has been evicted. */
static bool set_busy(struct http *h, struct MHD_Connection *connection, bool busy)
{
    struct http_peer *client = client_of(connection);
    if (client == NULL)
        return false;
    pthread_mutex_lock(&h->lock);
    bool is_linked = !list_empty(&client->node);
    if (is_linked) {
        client->busy = busy;
        client->stalled_ns = 0;
        client->deadline_ns = request_deadline_ns(h, CONNECTION_TIMEOUT_S);
        list_remove(&client->node);
        list_push(&h->clients, &client->node);
    }
    if (!busy) {
        note_ended(h, client);
        evict_if_full(h, NULL);
    }
    pthread_mutex_unlock(&h->lock);
    return is_linked;
}

static void note_resumed(struct http *h, struct http_peer *client)
{
    client->is_suspended = false;
    pthread_mutex_lock(&h->lock);
    evict_if_full(h, client);
    pthread_mutex_unlock(&h->lock);
}

/* ---- requests and responses ---- */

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
    if (response->status >= MHD_HTTP_BAD_REQUEST && response->body.size == 0) {
        const char *phrase = MHD_get_reason_phrase_for(response->status);
        response->content_type = "text/plain; charset=utf-8";
        bytes_append(&response->body, phrase, strlen(phrase));
    }

    struct MHD_Response *reply =
        MHD_create_response_from_buffer(response->body.size, response->body.data, MHD_RESPMEM_MUST_FREE);
    if (reply != NULL)
        bytes_init(&response->body);
    return queue_reply(connection, response, reply);
}

/* Sends each response that does not come from the handler, so that all have the format of its protocol. */
static enum MHD_Result reject(struct http_call *call, unsigned status, int error, const char *detail)
{
    struct http_response response = {.status = status, .content_type = "text/plain; charset=utf-8"};
    bytes_init(&response.body);
    if (call->http->options.reject != NULL)
        call->http->options.reject(&call->request, &response, error, detail);
    if (response.body.size == 0) {
        if (status == MHD_HTTP_SERVICE_UNAVAILABLE)
            http_add_header(&response, MHD_HTTP_HEADER_RETRY_AFTER, "1");
        bytes_append(&response.body, detail, strlen(detail));
        bytes_put_u8(&response.body, '\n');
    }
    enum MHD_Result rv = queue_response(call->connection, &response);
    bytes_close(&response.body); /* The body is already empty if libmicrohttpd took it. */
    return rv;
}

static enum MHD_Result reject_at_stop(struct http_call *call)
{
    return reject(call, MHD_HTTP_SERVICE_UNAVAILABLE, ERR_SHUTTING_DOWN,
                  "the node is stopping; use another node");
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
        env_post(h->options.env, &call->post, http_call_run);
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
    call->response.resume = http_call_resume;
    call->response.has_hung_up = http_call_has_hung_up;
    call->request.connection = &client_of(connection)->connection;
    call->request.method = method;
    call->http = h;
    call->connection = connection;
    call->fd = client_of(connection)->fd;
    list_init(&call->node);
    list_init(&call->turn_node);
    call->response.status = MHD_HTTP_OK;
    call->response.content_type = "text/plain; charset=utf-8";
    bytes_init(&call->response.body);
    snprintf(call->request.path, sizeof(call->request.path), "%s", path);
    if (h->options.normalize_path != NULL)
        h->options.normalize_path(method, call->request.path);
    call->is_writable = h->options.is_writable != NULL && h->options.is_writable(call->request.path);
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
static bool accept_https_request(struct http *h, const struct http_peer *client, struct http_request *request)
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
    bytes_close(&call->request.body);
    call->request.body_status = status;
}

/* An upload is stalled after a short pause, or if it is too slow to end within the request timeout. */
static void note_progress(struct http_call *call, size_t size)
{
    struct http *h = call->http;
    struct http_peer *client = client_of(call->connection);
    uint64_t now_ns = env_clock_ns(h->options.env);
    uint64_t earned_ns = size * (h->options.request_timeout_ms * NS_PER_MS / call->request.announced_bytes);
    pthread_mutex_lock(&h->lock);
    uint64_t wanted_ns = client->stalled_ns != 0 ? client->stalled_ns + earned_ns : UINT64_MAX;
    client->stalled_ns = min_u64(wanted_ns, now_ns + UPLOAD_PAUSE_MS * NS_PER_MS);
    pthread_mutex_unlock(&h->lock);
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
    else if (call->received_bytes > HTTP_SMALL_BODY_BYTES && call->response.body_verdict != 0)
        discard_body(call, call->response.body_verdict);
    if (call->request.body_status == 0) {
        if (call->request.announced_bytes > HTTP_SMALL_BODY_BYTES)
            note_progress(call, size);
        /* A body with a password fits into this, so growing leaves no copy behind. */
        if (call->request.body.capacity == 0)
            bytes_reserve(&call->request.body,
                          min_size(call->request.announced_bytes, HTTP_SMALL_BODY_BYTES));
        bytes_append(&call->request.body, data, size);
    }
    return call->received_bytes <= UPLOAD_MAX_BYTES;
}

static bool is_chunked(const struct http_call *call)
{
    return header_of(call->connection, MHD_HTTP_HEADER_TRANSFER_ENCODING) != NULL;
}

/* Lets the event loop decide about a large body. The connection reads nothing meanwhile. */
static enum MHD_Result ask_about_body(struct http_call *call, size_t length)
{
    size_t max_bytes = call->http->options.body_max_bytes;
    call->request.announced_bytes = is_chunked(call) ? max_bytes : length;
    if (call->request.announced_bytes > max_bytes)
        call->response.body_verdict = ERR_TOO_LARGE;
    if (!call->is_writable || call->request.announced_bytes <= HTTP_SMALL_BODY_BYTES ||
        call->response.body_verdict != 0)
        return MHD_YES;
    call->body_state = BODY_ASKING;
    return post_call(call) ? MHD_YES : reject_at_stop(call);
}

/* Returns true if the body must be read, if only to discard it. Most clients read no response before they
 * have sent everything, except those that wait for "100 Continue". */
static bool continue_with_body(struct http_call *call)
{
    call->body_state = BODY_READING;
    note_resumed(call->http, client_of(call->connection));
    note_progress(call, 0);
    if (call->response.body_verdict == 0 || is_chunked(call) ||
        header_of(call->connection, MHD_HTTP_HEADER_EXPECT) == NULL)
        return true;
    call->request.body_status = call->response.body_verdict;
    return false;
}

/* The sender of a webhook cannot know every address and proxy that leads to a node. */
static bool is_own_webhook(const struct http_call *call)
{
    const char *own = call->http->options.cluster_id,
               *sender = header_of(call->connection, "flotilla-cluster");
    char decoded[256];
    return own != NULL && sender != NULL && http_decode(sender, strlen(sender), decoded, sizeof(decoded)) &&
           strcmp(decoded, own) == 0;
}

/* Checks a request before its body arrives. */
static enum MHD_Result on_headers(struct http_call *call, const char *path)
{
    struct MHD_Connection *connection = call->connection;
    const char *length = header_of(connection, MHD_HTTP_HEADER_CONTENT_LENGTH);
    size_t length_max = call->is_writable ? UPLOAD_MAX_BYTES : DISCARDED_BODY_MAX_BYTES;
    if (http_uses_tls(call->http) && !accept_https_request(call->http, client_of(connection), &call->request))
        return MHD_NO;
    if (is_own_webhook(call))
        return reject(call, MHD_HTTP_FORBIDDEN, ERR_PERMISSION, "a cluster does not accept its own webhooks");
    if (length != NULL && strtoull(length, NULL, 10) > length_max)
        return reject(call, MHD_HTTP_CONTENT_TOO_LARGE, ERR_TOO_LARGE, "the body is too large for this path");
    int count = MHD_get_connection_values(connection, MHD_GET_ARGUMENT_KIND, add_parameter, &call->request);
    if (count > HTTP_QUERY_MAX || strlen(path) >= HTTP_PATH_SIZE)
        return reject(call, MHD_HTTP_URI_TOO_LONG, ERR_TOO_LARGE, "the path or the query is too long");
    return ask_about_body(call, length != NULL ? strtoull(length, NULL, 10) : 0);
}

/* libmicrohttpd calls this only when the socket has taken the previous bytes, so a slow client holds one
 * part. */
static ssize_t read_stream(void *data, uint64_t position, char *out, size_t capacity)
{
    struct http_call *call = data;
    struct http_peer *client = client_of(call->connection);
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
        (http_uses_tls(call->http) && !accept_https_request(call->http, client, &call->request)))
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
    if (call->body_state == BODY_ANSWERED && continue_with_body(call) && *upload_size == 0)
        return MHD_YES;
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
        return reject(call, MHD_HTTP_METHOD_NOT_ALLOWED, ERR_UNSUPPORTED,
                      "only GET and HEAD are served here");
    /* The request of an evicted client can still be read, but must not keep the slot. */
    if (!set_busy(h, connection, true))
        return MHD_NO;
    if (!post_call(call))
        return reject_at_stop(call);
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
    discard_body(call, 0);
    bytes_close(&call->response.body);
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
    unsigned connections_max = h->options.connections_max;
    if (h->options.spread != NULL) {
        flags |= MHD_USE_NO_LISTEN_SOCKET;
        connections_max *= 2; /* shared_port.c keeps the limit. */
    } else if (address->sa_family == AF_INET6) {
        flags |= MHD_USE_DUAL_STACK;
    }
    char priorities[] = HTTPS_PRIORITIES;
    struct MHD_OptionItem tls_options[] = {{MHD_OPTION_HTTPS_PRIORITIES, 0, priorities},
                                           {MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *)on_no_certificate},
                                           {MHD_OPTION_END, 0, NULL}};
    if (http_uses_tls(h))
        flags |= MHD_USE_TLS;
    else
        tls_options[0].option = MHD_OPTION_END;
    return MHD_start_daemon(flags, h->options.port, NULL, NULL, on_request, h, MHD_OPTION_SOCK_ADDR, address,
                            MHD_OPTION_CONNECTION_LIMIT, connections_max, MHD_OPTION_NOTIFY_CONNECTION,
                            on_connection, h, MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)CONNECTION_TIMEOUT_S,
                            MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CONNECTION_MEMORY,
                            MHD_OPTION_NOTIFY_COMPLETED, on_completed, h, MHD_OPTION_UNESCAPE_CALLBACK,
                            keep_encoded, NULL, MHD_OPTION_ARRAY, tls_options, MHD_OPTION_END);
}

static int resolve(const struct http_options *options, struct addrinfo **addresses)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE | AI_NUMERICSERV};
    char port[8];
    snprintf(port, sizeof(port), "%u", options->port);
    return getaddrinfo(options->host, port, &hints, addresses) == 0 ? 0 : ERR_UNREACHABLE;
}

int http_daemon_start(struct http *h)
{
    struct addrinfo *addresses;
    int rv = resolve(&h->options, &addresses);
    if (rv != 0)
        return rv;
    errno = 0;
    h->daemon = start_daemon(h, addresses->ai_addr);
    if (h->daemon == NULL)
        rv = errno != 0 ? error_from_errno(errno) : ERR_UNKNOWN;
    else if (h->options.spread == NULL)
        defer_accept(h->daemon);
    freeaddrinfo(addresses);
    return rv;
}
