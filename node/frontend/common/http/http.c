/* The event loop's side of an HTTP server: runs the handler, enforces deadlines, and starts and stops. */
#include "node/base/assert.h"
#include "node/env/activity.h"
#include "node/frontend/common/http/server.h"
#include "node/frontend/common/ports/listener_metric.h"
#include "node/session/session.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

enum {
    REQUEST_TIMEOUT_MS = 10 * 1000,
    DEADLINE_CHECK_MS = 500,
    HANGUP_CHECK_MS = 100,
    HANGUP_CHECK_BATCH = 128,
    FLUSH_TIMEOUT_MS = 1000, /* Limit on a stop's wait for clients to read their responses. */
    FLUSH_CHECK_MS = 5,
    DEFAULT_BODY_MAX_BYTES = 2 * 1024 * 1024,
    UNREAD_RESPONSE_MS = 5000, /* See hoards_memory. */
};

bool http_uses_tls(const struct http *h)
{
    return h->options.security != LISTENER_PLAINTEXT;
}

void http_client_unlink(struct http_peer *client)
{
    client->http->client_count -= !list_empty(&client->node);
    list_remove(&client->node);
}

void http_client_evict(struct http_peer *client)
{
    http_client_unlink(client);
    /* libmicrohttpd detects the hangup and closes the descriptor. */
    (void)shutdown(client->fd, SHUT_RDWR);
}

/* ---- on the loop ---- */

void http_disconnect(struct http_connection *connection)
{
    struct http_peer *client = container_of(connection, struct http_peer, connection);
    pthread_mutex_lock(&client->http->lock);
    if (!list_empty(&client->node))
        http_client_evict(client);
    pthread_mutex_unlock(&client->http->lock);
}

static void release_request(struct http_peer *client)
{
    fair_hold_close(&client->connection.body);
    fair_hold_close(&client->connection.stream[0]);
    fair_hold_close(&client->connection.stream[1]);
    fair_hold_close(&client->response);
    client->responded_ms = 0;
}

/* Runs before every handler, so a client's previous request is released before its next one takes anything.
 */
static void collect_ended_clients(struct http *h)
{
    pthread_mutex_lock(&h->lock);
    while (!list_empty(&h->ended_clients)) {
        struct http_peer *client = LIST_ITEM(list_first(&h->ended_clients), struct http_peer, ended_node);
        list_remove(&client->ended_node);
        release_request(client);
        if (!client->is_closed)
            continue;
        pthread_mutex_unlock(&h->lock);
        if (client->connection.closed != NULL)
            client->connection.closed(client->connection.state);
        free(client);
        pthread_mutex_lock(&h->lock);
    }
    pthread_mutex_unlock(&h->lock);
}

/* A response with leased messages cannot be dropped, so long polls that end together can exceed the pool.
 * Returns true if the client has not read its response then, and its user is above its share. */
static bool hoards_memory(const struct http_peer *client)
{
    const struct http_options *o = &client->http->options;
    return o->responses != NULL && o->responses->used > o->responses->capacity && client->responded_ms != 0 &&
           env_now_ms(o->env) - client->responded_ms > UNREAD_RESPONSE_MS &&
           fair_hold_must_wait(&client->response, 0, true);
}

/* Frees the memory of stalled uploads until the largest body fits. */
static void evict_stalled_uploads(struct http *h)
{
    const struct fair_pool *pool = h->options.bodies;
    uint64_t now_ns = env_clock_ns(h->options.env);
    pthread_mutex_lock(&h->lock);
    for (struct list *node = h->clients.next, *next; node != &h->clients; node = next) {
        struct http_peer *client = LIST_ITEM(node, struct http_peer, node);
        next = node->next;
        if (pool == NULL ||
            pool->used + max_size(h->options.body_max_bytes, DEFAULT_BODY_MAX_BYTES) <= pool->capacity)
            break;
        if (client->connection.body.amount > 0 && client->stalled_ns != 0 && now_ns > client->stalled_ns) {
            http_client_evict(client);
            fair_hold_close(&client->connection.body);
        }
    }
    pthread_mutex_unlock(&h->lock);
}

/* libmicrohttpd's own timeout restarts with every byte, so it does not limit a client that sends slowly. */
static void check_deadlines(struct env_timer *timer)
{
    struct http *h = container_of(timer, struct http, deadline_timer);
    uint64_t now_ns = env_clock_ns(h->options.env);
    collect_ended_clients(h);
    evict_stalled_uploads(h); /* Another listener may need the pool. */
    pthread_mutex_lock(&h->lock);
    for (struct list *node = h->clients.next, *next; node != &h->clients; node = next) {
        struct http_peer *client = LIST_ITEM(node, struct http_peer, node);
        next = node->next;
        if (client->busy ? hoards_memory(client) : now_ns > client->deadline_ns)
            http_client_evict(client);
    }
    pthread_mutex_unlock(&h->lock);
    http_turns_expire(h);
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

bool http_call_has_hung_up(const void *response)
{
    const struct http_call *call = container_of(response, struct http_call, response);
    return poll(&(struct pollfd){.fd = call->fd, .events = POLLRDHUP}, 1, 0) > 0;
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
        is_busy |= LIST_ITEM(node, struct http_peer, node)->busy;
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
    http_turns_expire(h);
    MHD_stop_daemon(h->daemon);
    collect_ended_clients(h);
    http_free(h);
    stopped(data);
}

static struct http_peer *client_of_call(const struct http_call *call)
{
    return container_of(call->request.connection, struct http_peer, connection);
}

/* Counts the memory of the response, and sets the size to which it may grow. */
static void hold_response(struct http_call *call)
{
    struct fair_pool *pool = call->http->options.responses;
    struct fair_hold *hold = &client_of_call(call)->response;
    call->response.max_body_bytes = SIZE_MAX;
    if (pool == NULL)
        return;
    fair_hold_close(hold);
    call->response.max_body_bytes = (size_t)fair_pool_room(pool, call->user, call->is_admin);
    fair_hold_open(hold, pool, call->user);
    fair_hold_set(hold, call->response.body.capacity);
}

void http_session_init(struct session *session, struct sessions *sessions, const struct http_request *request,
                       const struct http_response *response)
{
    session_init(session, sessions, request->listener, request->peer);
    session->is_per_request = true;
    session->has_hung_up = response->has_hung_up;
    session->transport = response;
}

void http_set_user(const struct http_request *request, struct http_response *response, const char *user,
                   bool is_admin)
{
    if (request->connection == NULL)
        return;
    struct http_call *call = container_of(response, struct http_call, response);
    snprintf(call->user, sizeof(call->user), "%s", user);
    call->is_admin = is_admin;
    hold_response(call);
    pthread_mutex_lock(&call->http->lock);
    client_of_call(call)->is_known = true;
    pthread_mutex_unlock(&call->http->lock);
}

/* Runs the handler that is due, and returns its result. */
static bool run_handler(struct http_call *call)
{
    const struct http_options *o = &call->http->options;
    struct http_peer *client = client_of_call(call);
    if (call->body_state == BODY_ASKING) {
        evict_stalled_uploads(call->http);
        return o->admit_body(o->data, &call->request, &call->response);
    }
    /* A chunked body was admitted with the largest size. */
    fair_hold_set(&client->connection.body, call->request.body.size);
    client->responded_ms = 0;
    hold_response(call);
    uint64_t start_ns = env_clock_ns(o->env);
    bool is_complete = o->handler(o->data, &call->request, &call->response);
    http_turns_charge(call, env_clock_ns(o->env) - start_ns);
    if (!is_complete)
        return false;
    hold_response(call);
    client->responded_ms = env_now_ms(o->env);
    return true;
}

static void on_metadata_current(struct spread_wait *wait)
{
    struct http_call *call = container_of(wait, struct http_call, metadata_wait);
    env_post(call->http->options.env, &call->post, http_call_run);
}

/* Returns true if a new request must wait, because another core has responded from newer metadata. */
static bool awaits_metadata(struct http_call *call)
{
    struct spread_member *spread = call->http->options.spread;
    bool is_new = !call->has_started;
    call->has_started = true;
    return is_new && spread != NULL &&
           spread_await_metadata(spread, &call->metadata_wait, on_metadata_current);
}

void http_call_run(struct env_post *post)
{
    struct http_call *call = container_of(post, struct http_call, post);
    struct http *h = call->http;
    if (awaits_metadata(call))
        return;
    list_remove(&call->node);
    collect_ended_clients(h);
    struct activity activity = {call->request.method, .name = call->request.path};
    activity_begin(h->options.env, &activity);
    bool is_complete = run_handler(call);
    activity_end(h->options.env);
    if (!is_complete) {
        if (!call->response.waits)
            env_post(h->options.env, post, http_call_run);
        else if (call->response.cancel != NULL)
            watch_for_hangup(h, call);
        return;
    }
    if (call->body_state == BODY_ASKING)
        call->body_state = BODY_ANSWERED;
    else
        call->responded = true;
    if (h->options.spread != NULL)
        spread_note_response(h->options.spread);
    MHD_resume_connection(call->connection);
    if (end_post(h))
        finish_stop(&h->deadline_timer);
}

void http_call_resume(struct http_response *response)
{
    struct http_call *call = container_of(response, struct http_call, response);
    list_remove(&call->turn_node);
    if (response->body.capacity > 0)
        hold_response(call); /* Many calls can finish before the first of them runs again. */
    env_post(call->http->options.env, &call->post, http_call_run);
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

void http_continue(struct http_response *response, const char *cursor)
{
    free(response->continuation);
    response->continuation = memory_strdup(cursor);
    container_of(response, struct http_call, response)->continues = true;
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

bool http_is_any_path(const char *path)
{
    (void)path;
    return true;
}

/* Requests in progress occupy connections that cannot be evicted. They leave three sixteenths to waiting
 * logins and health checks, and those that wait for messages leave another eighth to the others. */
void http_size_pools(unsigned connections, struct fair_pool *requests, struct fair_pool *waits)
{
    fair_pool_resize(requests, 13 * connections / 16);
    fair_pool_resize(waits, 11 * connections / 16);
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
    if (http_uses_tls(h))
        LOG(o->logger, LOG_WARN, "a TLS connection failed",
            "peer=%s listener=%s port=%u reason=%s suppressed=%lld", notice->peer, o->listener->name, h->port,
            logger_quote(quoted, sizeof(quoted), notice->reason), suppressed);
    else
        LOG(o->logger, LOG_WARN,
            "a client sent TLS to a plain text port; disable TLS in the client or use a TLS listener",
            "peer=%s listener=%s port=%u suppressed=%lld", notice->peer, o->listener->name, h->port,
            suppressed);
}

void http_notice_run(struct env_post *post)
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
    if (!http_uses_tls(h))
        return;
    const struct tls_options options = keyring_listener_options(h->options.keyring, h->options.security);
    struct error error;
    char quoted[HTTPS_REASON_SIZE];
    struct https_credentials *created = https_credentials_create(
        &options, keyring_listener_context(h->options.keyring, h->options.security), &error);
    if (created == NULL) {
        LOG(h->options.logger, LOG_ERROR, "GnuTLS can't use the TLS files for HTTPS", "listener=%s reason=%s",
            h->options.listener->name, logger_quote(quoted, sizeof(quoted), error_describe(&error)));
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
    if (h->shared != NULL)
        spread_close(h->shared);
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
    list_init(&h->clients);
    list_init(&h->ended_clients);
    list_init(&h->waiting_calls);
    pthread_mutex_init(&h->lock, NULL);
    if (http_uses_tls(h))
        h->client_name_type = keyring_client_name_type(options->keyring);
    http_reload(h);
    int rv = http_uses_tls(h) && h->credentials == NULL ? ERR_TLS : http_daemon_start(h);
    if (rv == 0 && options->spread != NULL && (rv = http_share_port(h)) != 0)
        MHD_stop_daemon(h->daemon);
    if (rv != 0) {
        http_free(h);
        return rv;
    }
    check_deadlines(&h->deadline_timer);
    if (options->spread == NULL) {
        const union MHD_DaemonInfo *info = MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_BIND_PORT);
        h->port = info != NULL ? info->port : options->port;
    }
    if (options->metrics != NULL)
        listener_metric_add(options->metrics, &h->connections_metric, options->listener, read_connections, h);
    *http = h;
    return 0;
}

uint16_t http_port(const struct http *h)
{
    return h->port;
}
