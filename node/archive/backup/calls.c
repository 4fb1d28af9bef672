/* Carries the coordinator's requests to the agents. The local agent gets the same bytes as a remote one. */
#include "node/archive/backup/internal.h"
#include "node/cluster/cluster.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct backup_call {
    struct list node;
    struct env *env;
    uint32_t node_id;
    bool is_long;      /* Its timeout is too long to wait for a frozen node. */
    backup_call_cb cb; /* NULL if the call is abandoned. */
    void *data;
    struct rpc_request request;
    struct env_task task; /* Completes a call that the RPC layer does not. */
    int status;
    struct slice response;
};

static void complete(struct backup_call *call, int status, const struct slice *payload)
{
    Flotilla__Archive__Response *response = NULL;
    list_remove(&call->node);
    if (call->cb != NULL && status == 0) {
        response = flotilla__archive__response__unpack(NULL, payload->size, payload->data);
        status = response != NULL ? 0 : ERR_PROTOCOL;
    }
    if (call->cb != NULL)
        call->cb(call->data, call->node_id, status, response);
    slice_unref(&call->response);
    free(call);
}

static void on_deferred(struct env_task *task)
{
    struct backup_call *call = container_of(task, struct backup_call, task);
    complete(call, call->status, &call->response);
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    complete(container_of(req, struct backup_call, request), status, &response->payload);
}

void responder_send(struct responder *r, int status, const Flotilla__Archive__Response *response)
{
    responder_send_packed(r, status, response != NULL ? archive_pack(&response->base) : slice_none());
}

void responder_send_packed(struct responder *r, int status, struct slice payload)
{
    if (r->remote != NULL) {
        rpc_respond(r->remote, status,
                    &(struct rpc_body){.payload = &payload, .payload_count = payload.owner != NULL});
    } else if (r->local != NULL) {
        r->local->status = status;
        r->local->response = payload;
        env_defer(r->local->env, &r->local->task, on_deferred);
    } else {
        slice_unref(&payload);
    }
    *r = (struct responder){0};
}

static void serve(struct backup *b, const struct slice *payload, struct responder responder)
{
    Flotilla__Archive__Request *request =
        flotilla__archive__request__unpack(NULL, payload->size, payload->data);
    if (request == NULL)
        responder_send(&responder, ERR_PROTOCOL, NULL);
    else if (clearance_serve(b->clearance, request, &responder))
        flotilla__archive__request__free_unpacked(request, NULL);
    else
        agent_serve(b->agent, request, responder);
}

static void on_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    serve(data, &request->payload, (struct responder){.remote = call});
}

void calls_send(struct backup *b, uint32_t node_id, const Flotilla__Archive__Request *request,
                uint64_t timeout_ms, backup_call_cb cb, void *data)
{
    struct backup_call *call = memory_alloc(sizeof *call);
    struct slice payload = archive_pack(&request->base);
    *call = (struct backup_call){.env = b->options.env, .node_id = node_id, .cb = cb, .data = data};
    call->is_long = timeout_ms > REPORT_TIMEOUT_MS;
    list_push(&b->calls, &call->node);
    if (node_id == cluster_self(b->options.cluster)) {
        serve(b, &payload, (struct responder){.local = call});
        slice_unref(&payload);
        return;
    }
    call->status = rpc_request_send(b->options.rpc, &call->request, node_id, RPC_REQUEST_BACKUP,
                                    &(struct rpc_body){.payload = &payload, .payload_count = 1}, timeout_ms,
                                    on_response);
    if (call->status != 0)
        env_defer(call->env, &call->task, on_deferred);
}

static struct backup_call *find_frozen(struct backup *b)
{
    LIST_FOR_EACH (node, &b->calls) {
        struct backup_call *call = LIST_ITEM(node, struct backup_call, node);
        if (call->is_long && call->cb != NULL && rpc_peer_is_silent(b->options.rpc, call->node_id) &&
            env_now_ms(call->env) - rpc_peer_received_ms(b->options.rpc, call->node_id) > WAVE_MAX_MS)
            return call;
    }
    return NULL;
}

void calls_expire(struct backup *b)
{
    for (struct backup_call *call; (call = find_frozen(b)) != NULL;) {
        backup_call_cb cb = call->cb;
        call->cb = NULL;
        cb(call->data, call->node_id, ERR_TIMED_OUT, NULL);
    }
}

void calls_stop_pending(struct backup *b, const void *data)
{
    for (struct list *node = b->calls.next, *next; node != &b->calls; node = next) {
        struct backup_call *call = LIST_ITEM(node, struct backup_call, node);
        next = node->next;
        if (data == NULL || call->data == data) {
            call->cb = NULL;
            list_remove(node);
        }
    }
}

void calls_start(struct backup *b)
{
    list_init(&b->calls);
    rpc_set_request_handler(b->options.rpc, RPC_REQUEST_BACKUP, on_request, b);
}

void calls_stop(struct backup *b)
{
    calls_stop_pending(b, NULL);
    rpc_set_request_handler(b->options.rpc, RPC_REQUEST_BACKUP, NULL, NULL);
}
