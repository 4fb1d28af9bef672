/* Opens listeners, computes each connection's share of memory, and drains connections when the node stops. */
#include "node/frontend/common/server.h"
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/frontend/common/admission.h"
#include "node/frontend/common/ports/spread.h"
#include "node/frontend/common/request.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Unlike the core's pool, this counts the connections of all cores, and those without a login. */
static uint64_t read_connections(const void *server, enum limit_id id)
{
    (void)id;
    return admission_client_count(server);
}

void server_init(struct server *s, const struct frontend *const *frontends)
{
    ASSERT(s->env != NULL && s->config != NULL);
    read_pool_init(&s->pool);
    list_init(&s->connections);
    list_init(&s->overflow);
    list_init(&s->deferred_input);
    list_init(&s->slow_senders);
    server_open_pools(s);
    pools_set_output(&s->service->sessions, &s->output_pool);
    list_init(&s->free_requests);
    limit_watch(s->env, LIMIT_CONNECTIONS, read_connections, s);
    prelogin_table_init(s);
    server_metrics_add(s);
    s->api.logins = &s->http_logins;
    for (; *frontends != NULL; frontends++) {
        const struct frontend *f = *frontends;
        void *state = f->state_size > 0 ? memory_zalloc(f->state_size) : NULL;
        ASSERT(s->slot_count < PROTOCOLS_MAX);
        s->slots[s->slot_count++] = (struct frontend_slot){.frontend = f, .state = state};
        if (f->init != NULL)
            f->init(s, state);
    }
}

/* ---- frontends ---- */

void server_start_frontends(struct server *s)
{
    api_start(&s->api, s->service);
    for (struct frontend_slot *slot = s->slots; slot < s->slots + s->slot_count; slot++)
        if (slot->frontend->start != NULL)
            slot->frontend->start(s, slot->state);
    s->are_frontends_started = true;
}

void server_stop_frontends(struct server *s)
{
    s->are_frontends_started = false;
    api_stop(&s->api);
    for (struct frontend_slot *slot = s->slots; slot < s->slots + s->slot_count; slot++)
        if (slot->frontend->stop != NULL)
            slot->frontend->stop(s, slot->state);
}

const struct frontend_slot *server_slot(const struct server *s, const char *protocol)
{
    const struct protocol *wanted = config_protocol(s->config, protocol);
    unsigned i = 0;
    for (; s->slots[i].frontend->protocol != wanted; i++)
        ASSERT(i + 1 < s->slot_count);
    return &s->slots[i];
}

void *server_state(const struct server *s, const struct frontend *frontend)
{
    unsigned i = 0;
    for (; s->slots[i].frontend != frontend; i++)
        ASSERT(i + 1 < s->slot_count);
    return s->slots[i].state;
}

void *server_connection_state(const struct server *s, const struct connection_protocol *protocol)
{
    unsigned i = 0;
    for (; s->slots[i].frontend->connections != protocol; i++)
        ASSERT(i + 1 < s->slot_count);
    return s->slots[i].connection_state;
}

bool server_republish(void *data, const struct stored_message *stored)
{
    struct server *s = data;
    bool is_sent = false;
    for (struct frontend_slot *slot = s->slots; slot < s->slots + s->slot_count; slot++)
        if (s->are_frontends_started && slot->frontend->republish != NULL)
            is_sent |= slot->frontend->republish(s, stored);
    return is_sent;
}

/* ---- listeners ---- */

static bool shares_port(const struct frontend *f, const struct listener *l)
{
    return f->shares_port_of != NULL && strcmp(f->shares_port_of, l->config->advertised.protocol) == 0;
}

bool server_hand_off(struct connection *c, const void *header)
{
    struct server *s = c->server;
    for (struct frontend_slot *slot = s->slots; slot < s->slots + s->slot_count; slot++)
        if (shares_port(slot->frontend, c->listener) &&
            slot->frontend->connections->adopt(slot->connection_state, c, header))
            return true;
    return false;
}

static void start_protocols(struct listener *l)
{
    struct server *s = l->server;
    for (struct frontend_slot *slot = s->slots; slot < s->slots + s->slot_count; slot++) {
        const struct connection_protocol *protocol = slot->frontend->connections;
        if (protocol != l->protocol && !shares_port(slot->frontend, l))
            continue;
        if (l->connection_size < protocol->size)
            l->connection_size = protocol->size;
        if (slot->connection_state == NULL)
            slot->connection_state = protocol->start(s);
    }
}

static void on_accept(void *data, struct env_stream *stream)
{
    admission_accept(data, stream);
}

void server_report_connections(const struct listener *l)
{
    if (l->shared != NULL && !l->is_stopped)
        spread_set_connections(l->shared, l->connection_count);
}

static void on_socket(void *data, struct env_socket socket)
{
    struct listener *l = data;
    struct env_stream *stream;
    if (env_socket_attach(l->server->env, socket, &stream) == 0)
        admission_accept(l, stream);
    server_report_connections(l);
}

static int open_port(struct listener *l, unsigned index, uint16_t *port)
{
    struct server *s = l->server;
    const struct listener_config *config = l->config;
    *port = config->bind.port;
    if (s->spread != NULL && !config->advertised.redirects)
        return spread_open(s->spread, index, config->bind.host, port,
                           &(struct spread_sink){.accept = on_socket, .data = l}, &l->shared);
    int rv = env_listen(s->env, config->bind.host, *port, &l->socket, on_accept, l);
    if (rv == 0)
        *port = env_listener_port(l->socket);
    return rv;
}

int server_listen(struct server *s, const struct listener_config *config, unsigned index, uint16_t *port)
{
    ASSERT(s->listener_count < LISTENERS_MAX);
    struct listener *l = &s->listeners[s->listener_count];
    const struct frontend *f = server_slot(s, config->advertised.protocol)->frontend;
    *l = (struct listener){.server = s, .protocol = f->connections, .config = config};
    int rv = open_port(l, index, port);
    if (rv != 0)
        return rv;
    s->listener_count++;
    server_metrics_add_listener(l);
    start_protocols(l);
    return 0;
}

static void announce_stop(struct listener *l)
{
    LIST_FOR_EACH (node, &l->server->connections) {
        struct connection *c = LIST_ITEM(node, struct connection, node);
        if (c->listener == l)
            l->protocol->announce_stop(c);
    }
}

void server_stop_listening(struct server *s)
{
    for (struct frontend_slot *slot = s->slots; slot < s->slots + s->slot_count; slot++)
        if (slot->frontend->announce_stop != NULL)
            slot->frontend->announce_stop(slot->state);
    for (unsigned i = 0; i < s->listener_count; i++) {
        struct listener *l = &s->listeners[i];
        if (l->is_stopped)
            continue;
        l->is_stopped = true;
        if (l->shared != NULL)
            spread_close(l->shared);
        else
            env_listener_close(l->socket);
        if (l->protocol->announce_stop != NULL)
            announce_stop(l);
    }
}

/* ---- memory ---- */

size_t server_fair_share(const struct server *s)
{
    size_t share = s->config->clients_bytes / 2 / (s->connection_count + 1);
    if (share > SERVER_SHARE_MAX_BYTES)
        return SERVER_SHARE_MAX_BYTES;
    return share < SERVER_SHARE_MIN_BYTES ? SERVER_SHARE_MIN_BYTES : share;
}

void server_open_pools(struct server *s)
{
    fair_pool_init(&s->input_pool, s->env, s->metrics, LIMIT_INPUT_BYTES);
    fair_pool_resize(&s->input_pool, s->config->clients_bytes);
    fair_pool_init(&s->output_pool, s->env, s->metrics, LIMIT_OUTPUT_BYTES);
    fair_pool_resize(&s->output_pool, s->config->clients_bytes);
    fair_pool_init(&s->request_pool, s->env, s->metrics, LIMIT_REQUEST_BYTES);
    fair_pool_resize(&s->request_pool, s->config->requests_bytes);
    fair_hold_open(&s->prelogin_input, &s->input_pool, FAIR_EVERYONE);
}

void server_close_pools(struct server *s)
{
    fair_hold_close(&s->prelogin_input);
    fair_pool_close(&s->input_pool);
    fair_pool_close(&s->output_pool);
    fair_pool_close(&s->request_pool);
}

/* ---- drain ---- */

static void finish_drain(struct server *s)
{
    void (*drained)(void *data) = s->drained;
    env_timer_stop(s->env, &s->drain_timer);
    s->drained = NULL;
    if (drained != NULL)
        drained(s->drained_data);
}

static void on_drain_timeout(struct env_timer *timer)
{
    struct server *s = LIST_ITEM(timer, struct server, drain_timer);
    while (!list_empty(&s->connections))
        connection_close(LIST_ITEM(list_first(&s->connections), struct connection, node));
    if (s->connection_count == 0)
        finish_drain(s);
}

void server_drain(struct server *s, uint64_t timeout_ms, void (*drained)(void *data), void *data)
{
    api_drain(&s->api);
    server_stop_listening(s);
    s->draining = true;
    s->drained = drained;
    s->drained_data = data;
    struct list *next;
    for (struct list *node = list_first(&s->connections); timeout_ms > 0 && node != &s->connections;
         node = next) {
        next = node->next; /* connection_drain may close and unlink the connection. */
        connection_drain(LIST_ITEM(node, struct connection, node));
    }
    /* Without connections, the timer only makes the callback asynchronous. */
    uint64_t wait_ms = s->connection_count == 0 ? 0 : timeout_ms;
    env_timer_start(s->env, &s->drain_timer, wait_ms * NS_PER_MS, on_drain_timeout);
}

void server_recheck_certificates(struct server *s)
{
    for (struct list *node = list_first(&s->connections), *next; node != &s->connections; node = next) {
        next = node->next; /* The check may close and unlink the connection. */
        connection_recheck_certificate(LIST_ITEM(node, struct connection, node));
    }
}

void server_announce_silent_node(struct server *s, uint32_t node_id)
{
    LIST_FOR_EACH (node, &s->connections) {
        struct connection *c = LIST_ITEM(node, struct connection, node);
        if (c->state == CONNECTION_OPEN && c->protocol->announce_silent_node != NULL)
            c->protocol->announce_silent_node(c, node_id);
    }
}

static bool needs_routing(struct connection *c)
{
    return c->protocol->needs_routing || (c->protocol->uses_queues != NULL && c->protocol->uses_queues(c));
}

void server_dismiss_clients(struct server *s, const char *reason)
{
    for (struct list *node = list_first(&s->connections), *next; node != &s->connections; node = next) {
        struct connection *c = LIST_ITEM(node, struct connection, node);
        next = node->next; /* The end of its streams may close and unlink the connection. */
        if (!connection_is_open(c) || !needs_routing(c))
            continue;
        c->protocol->end_streams(c, ERR_SHUTTING_DOWN);
        if (connection_is_open(c))
            c->protocol->send_error(c, ERR_SHUTTING_DOWN, reason);
        connection_finish(c);
    }
}

void server_connection_closed(struct server *s)
{
    s->connection_count--;
    if (s->connection_count == 0 && s->draining && s->drained != NULL)
        finish_drain(s);
}

void server_close(struct server *s)
{
    ASSERT(s->connection_count == 0 && s->live_requests == 0 && s->unsent_bytes == 0);
    env_timer_stop(s->env, &s->input_timer);
    env_timer_stop(s->env, &s->slow_sender_timer);
    env_timer_stop(s->env, &s->user_stop_timer);
    env_timer_stop(s->env, &s->large_frames.poll);
    env_timer_stop(s->env, &s->read_queue.check);
    env_task_stop(s->env, &s->read_queue.grant);
    server_metrics_remove(s);
    prelogin_table_close(s);
    for (struct frontend_slot *slot = s->slots; slot < s->slots + s->slot_count; slot++) {
        if (slot->connection_state != NULL)
            slot->frontend->connections->stop(s, slot->connection_state);
        free(slot->state);
    }
    request_pool_close(s);
    read_pool_close(&s->pool);
    limit_unwatch(s->env, s);
    server_close_pools(s);
}
