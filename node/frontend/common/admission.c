/* Accepts, reclassifies and rejects client connections; see admission.h. */
#include "node/frontend/common/admission.h"
#include "node/env/limit_usage.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>

enum { OVERFLOW_HANDSHAKE_TIMEOUT_MS = 1000 };

unsigned admission_client_count(const struct server *s)
{
    const struct host_limits *host = host_limits_of(s->config);
    return host != NULL ? host_limits_connections(host) : s->admitted[ADMISSION_CLIENT];
}

static bool has_client_slot(const struct server *s)
{
    return admission_client_count(s) < s->config->max_connections;
}

/* Works like has_client_slot, and keeps the slot from the other cores. */
static bool take_client_slot(const struct server *s, struct host_slot *slot)
{
    struct host_limits *host = host_limits_of(s->config);
    return host != NULL ? host_limits_take_slot(host, s->config->max_connections, slot) : has_client_slot(s);
}

static void set_admission(struct connection *c, enum admission admission)
{
    struct server *s = c->server;
    s->admitted[c->admission]--;
    c->admission = admission;
    s->admitted[admission]++;
    list_remove(&c->overflow_node);
    if (admission == ADMISSION_OVERFLOW)
        list_push(&s->overflow, &c->overflow_node);
}

static void count_rejection(struct server *s, struct env_stream *stream)
{
    char quoted[2 * LIMIT_MESSAGE_SIZE];
    s->counters.rejected++;
    limit_reached(s->env, LIMIT_CONNECTIONS);
    LOG_LIMITED(&s->rejection_log, env_now_ms(s->env), env_stream_peer(stream), s->logger, LOG_WARN,
                "rejected a client connection: max-connections reached",
                "peer=%s max_connections=%" PRIu32 " reason=%s", env_stream_peer(stream),
                s->config->max_connections,
                logger_quote(quoted, sizeof quoted, limit_message(s->env, LIMIT_CONNECTIONS)));
}

static void reject(struct connection *c)
{
    count_rejection(c->server, c->stream);
    connection_fail(c, ERR_OVERLOADED, limit_message(c->server->env, LIMIT_CONNECTIONS));
}

static void reject_for_share(struct connection *c)
{
    c->server->counters.rejected++;
    connection_fail(c, ERR_OVERLOADED, session_pool_message(&c->session, POOL_CONNECTIONS));
}

static void on_overflow_timeout(struct env_timer *timer)
{
    struct connection *c = container_of(timer, struct connection, timer);
    if (c->session.is_authenticated && has_client_slot(c->server))
        reject_for_share(c);
    else
        reject(c);
}

static bool may_overflow(const struct server *s, const struct connection_protocol *protocol)
{
    return protocol->has_admin_clients ||
           (protocol->has_handshake && 2 * s->admitted[ADMISSION_OVERFLOW] < s->overflow_max);
}

static void begin_overflow(struct connection *c)
{
    struct server *s = c->server;
    host_limits_release(host_limits_of(s->config), &c->host_slot);
    set_admission(c, ADMISSION_OVERFLOW);
    env_timer_start(s->env, &c->timer, OVERFLOW_HANDSHAKE_TIMEOUT_MS * NS_PER_MS, on_overflow_timeout);
}

static void close_oldest_overflow(struct server *s)
{
    struct connection *c = LIST_ITEM(list_first(&s->overflow), struct connection, overflow_node);
    if (connection_is_open(c))
        count_rejection(s, c->stream);
    connection_close(c);
}

static void accept_overflow(struct listener *listener, struct env_stream *stream)
{
    struct server *s = listener->server;
    if (s->admitted[ADMISSION_OVERFLOW] >= s->overflow_max)
        close_oldest_overflow(s);
    s->connection_count++;
    struct connection *c = connection_create(listener, stream);
    if (c->state != CONNECTION_CLOSED)
        begin_overflow(c);
}

void admission_accept(struct listener *listener, struct env_stream *stream)
{
    struct server *s = listener->server;
    struct host_slot slot = {0};
    if (!has_client_slot(s))
        prelogin_free_slot(s);
    if (s->draining || (listener->protocol->needs_routing && view_dismisses_clients(s->service))) {
        env_stream_close(stream, NULL, NULL);
    } else if (take_client_slot(s, &slot)) {
        s->counters.accepted++;
        s->connection_count++;
        struct connection *c = connection_create(listener, stream);
        if (c->state == CONNECTION_CLOSED)
            host_limits_release(host_limits_of(s->config), &slot);
        c->host_slot.is_taken = slot.is_taken;
    } else if (may_overflow(s, listener->protocol)) {
        accept_overflow(listener, stream);
    } else {
        count_rejection(s, stream);
        env_stream_close(stream, NULL, NULL);
    }
}

static bool has_share(struct connection *c)
{
    return !c->session.is_authenticated || c->slot.account != NULL ||
           session_take_connection(&c->session, c->state_hold.amount, &c->slot, &c->host_slot);
}

static bool confirm(struct connection *c)
{
    struct server *s = c->server;
    bool is_overflow = c->admission == ADMISSION_OVERFLOW;
    if (c->admission == ADMISSION_ADMIN || (is_overflow && c->is_admin && login_is_required(&c->login)))
        return true;
    bool has_slot = !is_overflow || take_client_slot(s, &c->host_slot);
    if (has_slot && has_share(c)) {
        set_admission(c, ADMISSION_CLIENT);
    } else if (c->is_admin && s->admitted[ADMISSION_ADMIN] < s->admin_max && session_is_admin(&c->session)) {
        host_limits_release(host_limits_of(s->config), &c->host_slot);
        set_admission(c, ADMISSION_ADMIN);
    } else {
        if (has_slot)
            reject_for_share(c);
        else
            reject(c);
        return false;
    }
    s->counters.accepted += is_overflow;
    return true;
}

bool admission_establish(struct connection *c)
{
    if (!connection_is_open(c) || !confirm(c))
        return false;
    c->state = CONNECTION_OPEN;
    if (!connection_is_leaving(c)) /* Otherwise the timer detects a stall. */
        env_timer_stop(c->server->env, &c->timer);
    return true;
}

bool admission_confirm_login(struct connection *c)
{
    if (c->state != CONNECTION_NEW)
        return confirm(c);
    /* The rest of the handshake follows, and admission_establish decides. */
    if (c->protocol->has_admin_clients || c->admission == ADMISSION_OVERFLOW || has_share(c))
        return true;
    if (may_overflow(c->server, c->protocol))
        begin_overflow(c); /* A user above its share must not keep a slot meanwhile. */
    else
        reject_for_share(c);
    return connection_is_open(c);
}
