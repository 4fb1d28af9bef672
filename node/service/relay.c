/* Sends and receives relayed requests; see relay.h. */
#include "node/service/relay.h"
#include "node/base/memory.h"
#include "node/rpc/rpc.h"
#include "proto/error.h"
#include "proto/schema/relay_peer.pb-c.h"
#include <stdlib.h>
#include <string.h>

struct sent_request {
    struct rpc_request rpc;
    relay_cb cb;
};

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct sent_request *sent = container_of(req, struct sent_request, rpc);
    sent->cb(req->data, status, status == 0 ? response->payload : slice_none());
    free(sent);
}

int relay_send(const struct session *session, uint32_t node_id, struct slice request, uint64_t timeout_ms,
               relay_cb cb, void *data)
{
    Flotilla__Relay__Client client = FLOTILLA__RELAY__CLIENT__INIT;
    if (session->is_authenticated)
        client.user = (char *)(uintptr_t)session->user;
    client.peer = (char *)(uintptr_t)session->peer;
    const struct rpc_body body = {.header = &client.base, .payload = &request, .payload_count = 1};
    struct sent_request *sent = memory_zalloc(sizeof(*sent));
    sent->cb = cb;
    sent->rpc.data = data;
    int rv = rpc_request_send(session->service->rpc, &sent->rpc, node_id, RPC_REQUEST_RELAY, &body,
                              timeout_ms, on_response);
    if (rv != 0)
        free(sent);
    return rv;
}

struct relayed_request {
    struct rpc_call *call;
    struct session session;
};

void relay_respond(struct relayed_request *r, int status, struct slice response)
{
    rpc_respond(r->call, status,
                &(struct rpc_body){.payload = &response, .payload_count = response.size > 0});
    free(r);
}

static void on_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    static const struct endpoint listener = {.name = "relay", .protocol = LISTENER_HTTP};
    const struct relay_server *server = data;
    Flotilla__Relay__Client *client =
        flotilla__relay__client__unpack(NULL, request->header_size, request->header);
    if (client == NULL || strlen(client->user) > USER_NAME_MAX) {
        rpc_respond(call, ERR_PROTOCOL, NULL);
    } else if (server->service->draining) {
        rpc_respond(call, ERR_SHUTTING_DOWN, NULL);
    } else {
        struct relayed_request *r = memory_zalloc(sizeof(*r));
        r->call = call;
        session_init(&r->session, server->service, &listener, client->peer);
        if (client->user[0] != '\0')
            session_set_user(&r->session, client->user);
        server->handler(server->data, r, &r->session, request->payload);
    }
    flotilla__relay__client__free_unpacked(client, NULL);
}

void relay_start(struct relay_server *server)
{
    rpc_set_request_handler(server->service->rpc, RPC_REQUEST_RELAY, on_request, server);
}

void relay_stop(struct relay_server *server)
{
    rpc_set_request_handler(server->service->rpc, RPC_REQUEST_RELAY, NULL, NULL);
}
