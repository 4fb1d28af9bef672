/* Replaces node/rpc for the nodes of fake_consensus.h. Requests and responses are deferred tasks. */
#include "node/rpc/access_order.h"
#include "node/rpc/claims.h"
#include "node/rpc/cluster_level.h"
#include "node/rpc/founding.h"
#include "node/rpc/join.h"
#include "proto/util/memory.h"
#include "tests/unit/cluster/fake_consensus.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

/* ---- peers ---- */

static const struct consensus *node_of(const struct rpc *rpc)
{
    return container_of(rpc, struct consensus, rpc);
}

uint64_t rpc_session(const struct rpc *rpc)
{
    return rpc->restarts << 8 | node_of(rpc)->node_id;
}

bool rpc_session_has_ended(const struct rpc *rpc, uint32_t node_id, uint64_t session)
{
    (void)rpc, (void)node_id, (void)session;
    return false;
}

void rpc_add_observer(struct rpc *rpc, struct rpc_observer *observer)
{
    list_push(&rpc->observers, &observer->node);
}

void rpc_remove_observer(struct rpc_observer *observer)
{
    list_remove(&observer->node);
}

void rpc_set_peer(struct rpc *rpc, uint32_t node_id, const char *host, uint16_t port, uint64_t version)
{
    (void)rpc, (void)node_id, (void)host, (void)port, (void)version;
}

bool rpc_access_applied(struct rpc *rpc, uint64_t version, bool is_change)
{
    (void)rpc;
    (void)version;
    (void)is_change;
    return false;
}

void rpc_set_address_check(struct rpc *rpc, rpc_address_check check, void *data)
{
    (void)rpc, (void)check, (void)data;
}

void rpc_report_lack(struct rpc *rpc, enum claim_lack lack)
{
    (void)rpc, (void)lack;
}

bool rpc_is_refilling(const struct rpc *rpc)
{
    (void)rpc;
    return false;
}

void rpc_set_founding_id(struct rpc *rpc, uint64_t founding_id)
{
    (void)rpc, (void)founding_id;
}

bool rpc_peer_is_foreign(const struct rpc *rpc, uint32_t node_id)
{
    (void)rpc, (void)node_id;
    return false;
}

void rpc_set_generation(struct rpc *rpc, struct generation generation)
{
    (void)rpc;
    (void)generation;
}

struct generation rpc_peer_generation(const struct rpc *rpc, uint32_t node_id)
{
    (void)rpc, (void)node_id;
    return (struct generation){0};
}

void rpc_set_peer_generation(struct rpc *rpc, uint32_t node_id, struct generation generation)
{
    (void)rpc, (void)node_id, (void)generation;
}

void rpc_set_fallback_address(struct rpc *rpc, uint32_t node_id, const char *host, uint16_t port)
{
    (void)rpc, (void)node_id, (void)host, (void)port;
}

void rpc_remove_peer(struct rpc *rpc, uint32_t node_id)
{
    assert_int_not_equal(node_id, node_of(rpc)->node_id);
}

void rpc_retire_peer(struct rpc *rpc, uint32_t node_id)
{
    assert_int_not_equal(node_id, node_of(rpc)->node_id);
}

bool rpc_peer_is_silent(const struct rpc *rpc, uint32_t node_id)
{
    (void)rpc, (void)node_id;
    return false;
}

bool rpc_peer_is_up(const struct rpc *rpc, uint32_t node_id)
{
    const struct consensus *c = node_of(rpc);
    return c->is_up && fake_node(c->world, node_id)->is_up && fake_node(c->world, node_id)->cluster != NULL;
}

uint64_t rpc_peer_received_ms(const struct rpc *rpc, uint32_t node_id)
{
    (void)rpc, (void)node_id;
    return 0;
}

uint64_t rpc_peer_session(const struct rpc *rpc, uint32_t node_id)
{
    (void)rpc;
    (void)node_id;
    return 0;
}

uint32_t rpc_peer_relay(const struct rpc *rpc, uint32_t node_id)
{
    (void)rpc;
    (void)node_id;
    return 0;
}

struct rpc_node_status rpc_peer_status(const struct rpc *rpc, uint32_t node_id)
{
    (void)rpc;
    (void)node_id;
    return (struct rpc_node_status){0};
}

void rpc_set_feature_levels(struct rpc *rpc, struct feature_range levels)
{
    (void)rpc;
    assert_int_equal(levels.min, FEATURE_LEVEL_MAX);
}

void rpc_set_cluster_level(struct rpc *rpc, uint32_t level)
{
    (void)rpc;
    (void)level;
}

uint32_t rpc_peer_max_feature_level(const struct rpc *rpc, uint32_t node_id)
{
    return rpc_peer_is_up(rpc, node_id) ? FEATURE_LEVEL_MAX : 0;
}

/* ---- forwarding ---- */

/* An incoming call. It refers to its request by ticket, because the request may time out before the
 * response. */
struct rpc_call {
    struct fake_world *world;
    uint64_t ticket;
    uint32_t sender;
};

static void forward_free(struct fake_forward *f)
{
    list_remove(&f->node);
    env_task_stop(&f->world->env.env, &f->task);
    env_timer_stop(&f->world->env.env, &f->timer);
    bytes_close(&f->bytes);
    free(f);
}

static void on_forward_responded(struct env_task *task)
{
    struct fake_forward *f = container_of(task, struct fake_forward, task);
    struct fake_world *w = f->world;
    struct rpc_request *req = f->req;
    struct bytes reply = f->bytes;
    int status = f->status;
    bytes_init(&f->bytes);
    forward_free(f);
    if (w->lose_responses > 0) {
        w->lose_responses--;
        req->cb(req, ERR_CONNECTION_LOST, &(struct rpc_received){0});
    } else {
        req->cb(req, status, &(struct rpc_received){.header = reply.data, .header_size = reply.size});
    }
    bytes_close(&reply);
}

static void on_forward_timeout(struct env_timer *timer)
{
    struct fake_forward *f = container_of(timer, struct fake_forward, timer);
    struct rpc_request *req = f->req;
    forward_free(f);
    req->cb(req, ERR_TIMED_OUT, &(struct rpc_received){0});
}

static void on_forward_arrived(struct env_task *task)
{
    struct fake_forward *f = container_of(task, struct fake_forward, task);
    struct consensus *to = fake_node(f->world, f->to);
    struct bytes request = f->bytes;
    bytes_init(&f->bytes);
    if (f->world->lose_requests > 0 || to->rpc.handlers[f->type] == NULL) {
        f->world->lose_requests -= f->world->lose_requests > 0 ? 1 : 0;
        f->status = ERR_CONNECTION_LOST;
        env_defer(&f->world->env.env, &f->task, on_forward_responded);
    } else {
        struct rpc_call *call = memory_alloc(sizeof *call);
        *call = (struct rpc_call){f->world, f->ticket, f->from};
        to->rpc.handlers[f->type](
            to->rpc.handler_data[f->type], call,
            &(struct rpc_received){.header = request.data, .header_size = request.size});
    }
    bytes_close(&request);
}

void rpc_set_join_handler(struct rpc *rpc, rpc_join_handler handler, void *data)
{
    (void)rpc; /* The tests call the handler directly. */
    (void)handler;
    (void)data;
}

/* A test passes the address of a struct bytes as the call, and finds the packed response in it. */
void rpc_join_respond(struct rpc_join_call *call, const ProtobufCMessage *response)
{
    struct bytes *out = (struct bytes *)call;
    protobuf_c_message_pack(response, bytes_extend(out, protobuf_c_message_get_packed_size(response)));
}

void rpc_set_request_handler(struct rpc *rpc, enum rpc_request_type type, rpc_request_handler handler,
                             void *data)
{
    rpc->handlers[type] = handler;
    rpc->handler_data[type] = data;
}

static void append_header(struct bytes *out, const struct rpc_body *body)
{
    if (body->header != NULL) {
        protobuf_c_message_pack(body->header,
                                bytes_extend(out, protobuf_c_message_get_packed_size(body->header)));
    } else {
        bytes_append(out, body->packed_header, body->packed_header_size);
    }
}

int rpc_request_send(struct rpc *rpc, struct rpc_request *req, uint32_t node_id, enum rpc_request_type type,
                     const struct rpc_body *body, uint64_t timeout_ms, rpc_response_cb cb)
{
    const struct consensus *c = node_of(rpc);
    if (!rpc_peer_is_up(&c->rpc, node_id)) {
        return ERR_UNREACHABLE;
    }
    struct fake_forward *f = memory_zalloc(sizeof *f);
    f->world = c->world;
    f->req = req;
    f->type = type;
    f->from = c->node_id;
    f->to = node_id;
    c->world->next_ticket++;
    f->ticket = c->world->next_ticket;
    bytes_init(&f->bytes);
    append_header(&f->bytes, body);
    req->cb = cb;
    list_push(&c->world->forwards, &f->node);
    env_defer(&c->world->env.env, &f->task, on_forward_arrived);
    env_timer_start(&c->world->env.env, &f->timer, timeout_ms * 1000000, on_forward_timeout);
    return 0;
}

uint32_t rpc_call_sender(const struct rpc_call *call)
{
    return call->sender;
}

void rpc_respond(struct rpc_call *call, int status, const struct rpc_body *body)
{
    struct fake_world *w = call->world;
    uint64_t ticket = call->ticket;
    free(call);
    LIST_FOR_EACH (node, &w->forwards) {
        struct fake_forward *f = LIST_ITEM(node, struct fake_forward, node);
        if (f->ticket == ticket) {
            assert_false(f->has_response);
            f->has_response = true;
            f->status = status;
            append_header(&f->bytes, body != NULL ? body : &(struct rpc_body){0});
            env_defer(&w->env.env, &f->task, on_forward_responded);
            return;
        }
    }
}

/* ---- failures ---- */

void fake_rpc_cancel_all(struct fake_world *w)
{
    while (!list_empty(&w->forwards)) {
        struct fake_forward *f = LIST_ITEM(list_first(&w->forwards), struct fake_forward, node);
        struct rpc_request *req = f->req;
        forward_free(f);
        req->cb(req, ERR_CANCELED, &(struct rpc_received){0});
    }
}

void fake_rpc_disconnect(struct fake_world *w, uint32_t node_id)
{
    struct list all;
    list_move(&w->forwards, &all);
    while (!list_empty(&all)) {
        struct fake_forward *f = LIST_ITEM(list_first(&all), struct fake_forward, node);
        list_remove(&f->node);
        list_push(&w->forwards, &f->node);
        if (f->to == node_id || f->from == node_id) {
            struct rpc_request *req = f->req;
            forward_free(f);
            req->cb(req, ERR_CONNECTION_LOST, &(struct rpc_received){0});
        }
    }
}

static void notify_peer_changed(const struct rpc *rpc, uint32_t node_id, bool up)
{
    LIST_FOR_EACH (node, &rpc->observers) {
        const struct rpc_observer *observer = LIST_ITEM(node, struct rpc_observer, node);
        observer->peer_changed(observer->data, node_id, up);
    }
}

void fake_rpc_notify_observers(struct fake_world *w, uint32_t node_id)
{
    for (unsigned i = 0; i < w->node_count; i++) {
        struct consensus *node = &w->nodes[i];
        if (node->cluster == NULL) {
            continue;
        }
        for (unsigned k = 0; k < w->node_count; k++) {
            if (k != i && (k + 1 == node_id || i + 1 == node_id)) {
                notify_peer_changed(&node->rpc, k + 1, node->is_up && w->nodes[k].is_up);
            }
        }
    }
}

bool rpc_is_too_old(const struct rpc *rpc, struct error *error)
{
    (void)rpc, (void)error;
    return false;
}
