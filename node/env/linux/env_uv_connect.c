/* Outgoing connections. The name is resolved first; the connect timeout does not apply to that step. Then the
 * addresses are tried one after another, each with the full timeout. */
#include "node/base/assert.h"
#include "node/env/linux/env_uv.h"
#include "proto/util/memory.h"
#include "proto/util/name_lookup.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct lookup;

struct uv_connecting {
    struct uv_stream *stream;
    void (*cb)(void *data, struct env_stream *stream, int status);
    void *data;
    uint64_t timeout_ns; /* Timeout for each address. */
    struct env_timer timer;
    bool timed_out;        /* True if any address has timed out. */
    struct lookup *lookup; /* NULL if no lookup is running. */
    struct env_task first_attempt;
    struct sockaddr_storage numeric; /* The address if the host is numeric; otherwise ss_family is 0. */
    struct addrinfo *addresses;      /* All addresses that the name resolved to. */
    struct addrinfo *next;           /* The next address to try. */
    int status;                      /* Result of the last attempt. */
};

/* A name lookup. It outlives the connection attempt until its handle is closed. */
struct lookup {
    uv_async_t finished;
    struct name_lookup *names;
    struct uv_connecting *connecting;
};

static void on_lookup_closed(uv_handle_t *handle)
{
    free(container_of(handle, struct lookup, finished));
}

static void lookup_end(struct uv_connecting *c)
{
    c->addresses = name_lookup_end(c->lookup->names);
    uv_close((uv_handle_t *)&c->lookup->finished, on_lookup_closed);
    c->lookup = NULL;
}

bool uv_address_numeric(const char *host, uint16_t port, struct sockaddr_storage *address)
{
    memset(address, 0, sizeof(*address));
    return uv_ip4_addr(host, port, (struct sockaddr_in *)address) == 0 ||
           uv_ip6_addr(host, port, (struct sockaddr_in6 *)address) == 0;
}

/* Releases the attempt's timer, task, lookup and addresses, without invoking the callback. */
static void release(struct uv_connecting *c)
{
    struct env *env = &c->stream->env->base;
    env_timer_stop(env, &c->timer);
    env_task_stop(env, &c->first_attempt);
    if (c->lookup != NULL)
        lookup_end(c);
    if (c->addresses != NULL)
        freeaddrinfo(c->addresses);
    c->addresses = NULL;
    c->next = NULL;
}

/* Frees `c` and invokes its callback. */
static void finish(struct uv_connecting *c, int status)
{
    struct uv_stream *s = c->stream;
    void (*cb)(void *data, struct env_stream *stream, int status) = c->cb;
    void *data = c->data;
    release(c);
    free(c);
    s->connecting = NULL;
    cb(data, &s->base, status);
}

/* Returns true for a TCP self-connection. When connecting to an unused local port in the ephemeral range, the
 * kernel may choose that same port as the source port. */
static bool connected_to_itself(const uv_tcp_t *tcp)
{
    struct sockaddr_storage local = {0};
    struct sockaddr_storage peer = {0};
    int local_size = sizeof(local);
    int peer_size = sizeof(peer);
    return uv_tcp_getsockname(tcp, (struct sockaddr *)&local, &local_size) == 0 &&
           uv_tcp_getpeername(tcp, (struct sockaddr *)&peer, &peer_size) == 0 && local_size == peer_size &&
           memcmp(&local, &peer, (size_t)local_size) == 0;
}

static void attempt_next(struct uv_connecting *c);

static void on_connect(uv_connect_t *req, int status)
{
    struct uv_stream *s = req->handle->data;
    if (s == NULL || s->connecting == NULL || s->closing)
        return;
    struct uv_connecting *c = s->connecting;
    c->status = env_uv_error(status);
    if (status == 0 && connected_to_itself(&s->socket->tcp))
        c->status = ERR_CONNECTION_REFUSED;
    if (c->status != 0) {
        attempt_next(c);
        return;
    }
    uv_stream_connected(s);
    finish(c, 0);
}

static void on_timeout(struct env_timer *timer)
{
    struct uv_connecting *c = container_of(timer, struct uv_connecting, timer);
    c->timed_out = true;
    attempt_next(c);
}

static int attempt(struct uv_connecting *c, const struct sockaddr *address)
{
    struct uv_stream *s = c->stream;
    int rv = uv_stream_socket_create(s);
    if (rv != 0)
        return rv;
    env_timer_start(&s->env->base, &c->timer, c->timeout_ns, on_timeout);
    return env_uv_error(uv_tcp_connect(&s->socket->connect, &s->socket->tcp, address, on_connect));
}

/* Tries the next address, or reports the last failure if none remains. If any address timed out, the timeout
 * is reported instead: callers take ECONNREFUSED as proof that the peer's process is dead, but it may still
 * run at the address that timed out. */
static void attempt_next(struct uv_connecting *c)
{
    for (;;) {
        uv_stream_socket_drop(c->stream);
        if (c->next == NULL) {
            finish(c, c->timed_out ? ERR_TIMED_OUT : c->status);
            return;
        }
        const struct sockaddr *address = c->next->ai_addr;
        c->next = c->next->ai_next;
        c->status = attempt(c, address);
        if (c->status == 0)
            return;
    }
}

static void on_first_attempt(struct env_task *task)
{
    struct uv_connecting *c = container_of(task, struct uv_connecting, first_attempt);
    c->status = attempt(c, (const struct sockaddr *)&c->numeric);
    if (c->status != 0)
        attempt_next(c);
}

static void on_lookup(uv_async_t *finished)
{
    struct uv_connecting *c = container_of(finished, struct lookup, finished)->connecting;
    lookup_end(c);
    c->next = c->addresses;
    c->status = ERR_NOT_FOUND;
    attempt_next(c);
}

/* Runs on the lookup's thread. */
static void wake_loop(void *data)
{
    uv_async_send(data);
}

static int lookup_start(struct uv_connecting *c, const char *host, uint16_t port)
{
    struct lookup *lookup = memory_zalloc(sizeof(*lookup));
    int rv = uv_async_init(&c->stream->env->loop, &lookup->finished, on_lookup);
    if (rv != 0) {
        free(lookup);
        return env_uv_error(rv);
    }
    lookup->connecting = c;
    lookup->names = name_lookup_start(host, port, AI_ADDRCONFIG, wake_loop, &lookup->finished);
    if (lookup->names == NULL) {
        uv_close((uv_handle_t *)&lookup->finished, on_lookup_closed);
        return ERR_OUT_OF_MEMORY;
    }
    c->lookup = lookup;
    return 0;
}

int uv_stream_connect(struct env *env, const char *host, uint16_t port, uint64_t timeout_ns,
                      struct env_stream **stream,
                      void (*cb)(void *data, struct env_stream *stream, int status), void *data)
{
    struct uv_stream *s = uv_stream_create(env_uv_of(env));
    struct uv_connecting *c = memory_zalloc(sizeof(*c));
    c->stream = s;
    c->cb = cb;
    c->data = data;
    c->timeout_ns = timeout_ns;
    snprintf(s->peer, sizeof(s->peer), "%s:%u", host, port);
    if (uv_address_numeric(host, port, &c->numeric)) {
        env_defer(env, &c->first_attempt, on_first_attempt);
    } else {
        int rv = lookup_start(c, host, port);
        if (rv != 0) {
            free(c);
            s->env->open--;
            free(s);
            return rv;
        }
    }
    s->connecting = c;
    *stream = &s->base;
    return 0;
}

void uv_stream_connect_release(struct uv_stream *s)
{
    if (s->connecting != NULL)
        release(s->connecting);
}

void uv_stream_connect_abort(struct uv_stream *s)
{
    if (s->connecting != NULL)
        finish(s->connecting, ERR_CANCELED);
}
