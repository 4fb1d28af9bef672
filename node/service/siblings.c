/* Sends and dispatches the requests between the cores of a host; see siblings.h. */
#include "node/cluster/cluster.h"
#include "node/config/config.h"
#include "node/rpc/rpc.h"
#include "node/service/siblings.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct siblings {
    sibling_handler handler;
    void *data;
    struct list rounds; /* Those whose callback has not run. */
};

/* One request to several cores. */
struct round {
    struct list node;
    siblings_cb cb; /* NULL once it has run. */
    void *data;
    size_t count, pending;
    struct rpc_request *requests;
    struct sibling_result results[];
};

uint64_t siblings_cores(const struct service *s)
{
    uint32_t self = s->config->node_id;
    uint64_t cores = 0;
    for (unsigned i = 0; i < cluster_peer_count(s->cluster); i++) {
        uint32_t id = cluster_peer_at(s->cluster, i).id;
        if (id != self && nodes_share_host(id, self) && core_of_node(id) < HOST_CORES_MAX)
            cores |= UINT64_C(1) << core_of_node(id);
    }
    return cores;
}

static void complete(struct round *r)
{
    siblings_cb cb = r->cb;
    r->cb = NULL;
    list_remove(&r->node);
    if (cb != NULL)
        cb(r->data, r->results, r->count);
}

static void release(struct round *r)
{
    if (--r->pending > 0)
        return;
    complete(r);
    for (size_t i = 0; i < r->count; i++) {
        flotilla__monitor__sibling_response__free_unpacked(r->results[i].response, NULL);
        slice_unref(&r->results[i].payload);
    }
    free(r->requests);
    free(r);
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *received)
{
    struct round *r = req->data;
    struct sibling_result *result = &r->results[req - r->requests];
    if (status == 0) {
        result->response =
            flotilla__monitor__sibling_response__unpack(NULL, received->header_size, received->header);
        if (received->payload.size > 0)
            result->payload = slice_ref(received->payload);
    }
    result->status = status == 0 && result->response == NULL ? ERR_PROTOCOL : status;
    release(r);
}

void siblings_ask(struct service *s, uint64_t cores, const Flotilla__Monitor__SiblingRequest *request,
                  uint64_t timeout_ms, siblings_cb cb, void *data)
{
    size_t count = (size_t)__builtin_popcountll(cores);
    struct round *r = memory_zalloc(sizeof(*r) + count * sizeof(r->results[0]));
    *r = (struct round){.cb = cb, .data = data, .pending = 1};
    r->requests = memory_zalloc((count + 1) * sizeof(*r->requests));
    list_init(&r->node);
    if (s->siblings != NULL)
        list_push(&s->siblings->rounds, &r->node);
    for (uint32_t core = 0; r->count < count; core++) {
        if (!(cores >> core & 1))
            continue;
        struct rpc_request *req = &r->requests[r->count];
        struct sibling_result *result = &r->results[r->count++];
        *result = (struct sibling_result){.core = core, .status = ERR_SHUTTING_DOWN};
        if (s->siblings == NULL)
            continue;
        req->data = r;
        int rv = rpc_request_send(s->rpc, req, node_id_of(host_of_node(s->config->node_id), core),
                                  RPC_REQUEST_SIBLING, &(struct rpc_body){.header = &request->base},
                                  timeout_ms, on_response);
        if (rv == 0)
            r->pending++;
        else
            result->status = rv;
    }
    release(r);
}

int siblings_check(const struct sibling_result *results, size_t count, struct error *error)
{
    for (size_t i = 0; i < count; i++) {
        if (results[i].status == 0)
            continue;
        return error_set(
            error, ERR_TIMED_OUT,
            "core %u of the node does not respond, so the command has reached only its other cores; "
            "try again",
            (unsigned)results[i].core);
    }
    return 0;
}

static void on_request(void *data, struct rpc_call *call, const struct rpc_received *received)
{
    struct service *s = data;
    Flotilla__Monitor__SiblingRequest *request =
        nodes_share_host(rpc_call_sender(call), s->config->node_id)
            ? flotilla__monitor__sibling_request__unpack(NULL, received->header_size, received->header)
            : NULL;
    if (request == NULL)
        rpc_respond(call, ERR_PROTOCOL, NULL);
    else
        s->siblings->handler(s->siblings->data, call, request);
    flotilla__monitor__sibling_request__free_unpacked(request, NULL);
}

void siblings_start(struct service *s, sibling_handler handler, void *data)
{
    s->siblings = memory_alloc(sizeof(*s->siblings));
    *s->siblings = (struct siblings){.handler = handler, .data = data};
    list_init(&s->siblings->rounds);
    rpc_set_request_handler(s->rpc, RPC_REQUEST_SIBLING, on_request, s);
}

void siblings_stop(struct service *s)
{
    struct siblings *siblings = s->siblings;
    s->siblings = NULL;
    rpc_set_request_handler(s->rpc, RPC_REQUEST_SIBLING, NULL, NULL);
    while (!list_empty(&siblings->rounds))
        complete(LIST_ITEM(list_first(&siblings->rounds), struct round, node));
    free(siblings);
}
