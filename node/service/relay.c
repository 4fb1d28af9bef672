/* Sends and receives relayed requests; see relay.h. */
#include "node/env/sabotage.h"
#include "node/rpc/rpc.h"
#include "node/service/relay.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/schema/relay_peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum {
    CANCEL_TIMEOUT_MS = 1000,
    REQUEST_MIN_BYTES = 8 * 1024, /* A request counts at least this much, which limits their number too. */
};

static const enum rpc_request_type request_types[] = {[RELAY_API] = RPC_REQUEST_RELAY,
                                                      [RELAY_API_LEADER] = RPC_REQUEST_RELAY_TO_LEADER,
                                                      [RELAY_TRACE] = RPC_REQUEST_TRACE,
                                                      [RELAY_PARTITION] = RPC_REQUEST_PARTITION};

struct sent_request {
    struct rpc_request rpc;
    struct list node; /* Link in service.relayed, until `cb` has run. */
    relay_cb cb;
    struct fair_hold hold; /* Open as long. */
};

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct sent_request *sent = container_of(req, struct sent_request, rpc);
    list_remove(&sent->node);
    fair_hold_close(&sent->hold);
    if (sent->cb != NULL)
        sent->cb(req->data, status, status == 0 ? response->payload : slice_none());
    free(sent);
}

/* Takes over `hold`. */
static int send_request(struct service *s, struct relay_ticket to, struct fair_hold hold,
                        const struct rpc_body *body, uint64_t timeout_ms, relay_cb cb, void *data)
{
    struct sent_request *sent = memory_zalloc(sizeof(*sent));
    list_init(&sent->node);
    sent->cb = cb;
    sent->hold = hold;
    sent->rpc.data = data;
    int rv = rpc_request_send(s->rpc, &sent->rpc, to.node_id, request_types[to.channel], body, timeout_ms,
                              on_response);
    if (rv != 0) {
        fair_hold_close(&sent->hold);
        free(sent);
    } else if (cb != NULL) {
        list_push(&s->relayed, &sent->node);
    }
    return rv;
}

void relay_abort_all(struct service *s)
{
    while (!list_empty(&s->relayed)) {
        struct sent_request *sent = LIST_ITEM(list_first(&s->relayed), struct sent_request, node);
        relay_cb cb = sent->cb;
        list_remove(&sent->node);
        sent->cb = NULL;
        fair_hold_close(&sent->hold);
        cb(sent->rpc.data, ERR_CONNECTION_LOST, slice_none());
    }
}

int relay_send(const struct session *session, enum relay_channel channel, uint32_t node_id,
               struct slice request, uint64_t timeout_ms, struct relay_ticket *ticket, relay_cb cb,
               void *data)
{
    Flotilla__Relay__Client client = FLOTILLA__RELAY__CLIENT__INIT;
    if (session->service->is_stopped) {
        slice_unref(&request);
        return ERR_UNREACHABLE;
    }
    struct fair_hold hold = {0};
    if (!session_take(session, POOL_RELAYED_BYTES, max_u64(request.size, REQUEST_MIN_BYTES), &hold)) {
        slice_unref(&request);
        return ERR_OVERLOADED;
    }
    if (session->is_authenticated)
        client.user = (char *)(uintptr_t)session->user;
    client.roles = (char *)(uintptr_t)session->roles;
    client.is_encrypted = !session->is_plaintext;
    client.peer = (char *)(uintptr_t)session->peer;
    env_random_bytes(session->service->env, &client.request_id, sizeof(client.request_id));
    *ticket = (struct relay_ticket){channel, node_id, client.request_id};
    const struct rpc_body body = {.header = &client.base, .payload = &request, .payload_count = 1};
    return send_request(session->service, *ticket, hold, &body, timeout_ms, cb, data);
}

void relay_cancel(struct service *s, struct relay_ticket ticket)
{
    if (env_sabotaged(s->env, SABOTAGE_CANCEL_NOT_RELAYED))
        return;
    Flotilla__Relay__Client client = FLOTILLA__RELAY__CLIENT__INIT;
    client.request_id = ticket.request_id;
    client.cancels = true;
    (void)send_request(s, ticket, (struct fair_hold){0}, &(struct rpc_body){.header = &client.base},
                       CANCEL_TIMEOUT_MS, NULL, NULL);
}

struct relayed_request {
    struct list node; /* Link in relay_server.requests. */
    uint64_t id;
    struct rpc_call *call;
    struct session session;
    void (*cancel)(void *data);
    void *cancel_data;
};

const struct session *relay_session(const struct relayed_request *r)
{
    return &r->session;
}

void relay_on_cancel(struct relayed_request *r, void (*cancel)(void *data), void *data)
{
    r->cancel = cancel;
    r->cancel_data = data;
}

/* Cancels the request with this id, or all requests if `id` is NULL. */
static void cancel_requests(struct relay_server *server, const uint64_t *id)
{
    LIST_FOR_EACH (node, &server->requests) {
        struct relayed_request *r = LIST_ITEM(node, struct relayed_request, node);
        if (r->cancel != NULL && (id == NULL || r->id == *id))
            r->cancel(r->cancel_data);
    }
}

void relay_respond(struct relayed_request *r, int status, struct slice response)
{
    list_remove(&r->node);
    rpc_respond(r->call, status,
                &(struct rpc_body){.payload = &response, .payload_count = response.size > 0});
    free(r);
}

static void on_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    static const struct endpoint listener = {.name = "relay", .protocol = PROTOCOL_HTTP};
    struct relay_server *server = data;
    Flotilla__Relay__Client *client =
        flotilla__relay__client__unpack(NULL, request->header_size, request->header);
    if (client == NULL || strlen(client->user) > USER_NAME_MAX) {
        rpc_respond(call, ERR_PROTOCOL, NULL);
    } else if (client->cancels) {
        cancel_requests(server, &client->request_id);
        rpc_respond(call, 0, NULL);
    } else if (server->service->draining) {
        rpc_respond(call, ERR_SHUTTING_DOWN, NULL);
    } else {
        struct relayed_request *r = memory_zalloc(sizeof(*r));
        r->call = call;
        r->id = client->request_id;
        list_push(&server->requests, &r->node);
        session_init(&r->session, &server->service->sessions, &listener, client->peer);
        r->session.is_per_request = true;
        r->session.is_plaintext = !client->is_encrypted;
        if (client->user[0] != '\0')
            session_set_user(&r->session, client->user);
        session_set_roles(&r->session, client->roles);
        server->handler(server->data, r, &r->session, request->payload);
    }
    flotilla__relay__client__free_unpacked(client, NULL);
}

void relay_start(struct relay_server *server)
{
    list_init(&server->requests);
    rpc_set_request_handler(server->service->rpc, request_types[server->channel], on_request, server);
}

void relay_drain(struct relay_server *server)
{
    cancel_requests(server, NULL);
}

void relay_stop(struct relay_server *server)
{
    rpc_set_request_handler(server->service->rpc, request_types[server->channel], NULL, NULL);
}
