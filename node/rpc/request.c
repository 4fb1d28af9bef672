/* Requests and responses. Both are sent as FRAME_PEER_FORWARD on the sender's outbound connection. An
 * envelope (PeerForward, PeerForwardResponse) wraps the caller's header. The caller's payload becomes the
 * frame's payload.
 *
 * Flow control rejects excess requests. It never queues them or stops reading, because the same connection
 * carries messages that must not wait. The sender limits the number of requests that await a response. The
 * receiver separately limits the requests that its handlers have not finished, including those that have
 * already timed out at the sender. */
#include "node/env/limit_usage.h"
#include "node/rpc/cluster_level.h"
#include "node/rpc/idle_links.h"
#include "node/rpc/internal.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

/* An envelope adds two tags, a number and a length to the caller's header. */
enum { ENVELOPE_SIZE_MAX = 32 };

struct rpc_call {
    struct list node;      /* Link in rpc_peer.received. */
    struct rpc_peer *peer; /* NULL after the RPC layer was freed. */
    uint64_t session;      /* Identifies the process that sent the request. */
    uint64_t correlation;
    size_t size;
};

/* ---- flow control ---- */

static bool window_is_full(const struct request_window *w, const struct rpc_options *limits)
{
    return !limit_admits_up_to(limits->env, LIMIT_PEER_REQUESTS, limits->requests_max, w->count + 1) ||
           !limit_admits_up_to(limits->env, LIMIT_PEER_REQUEST_BYTES, limits->request_bytes_max,
                               w->bytes + 1);
}

static void window_add(struct request_window *w, struct list *node, size_t size)
{
    list_push(&w->requests, node);
    w->count++;
    w->bytes += size;
}

static void window_remove(struct request_window *w, struct list *node, size_t size)
{
    list_remove(node);
    w->count--;
    w->bytes -= size;
}

/* Returns the key with which LOG_LIMITED rate-limits log lines per peer. */
static const char *log_key(const struct rpc_peer *p, char key[static 16])
{
    snprintf(key, 16, "%u", p->id);
    return key;
}

static void log_full_window(struct rpc_peer *p, const struct request_window *w)
{
    struct rpc *rpc = p->rpc;
    char key[16];
    LOG_LIMITED(&rpc->log_limit, env_now_ms(rpc->options.env), log_key(p, key), rpc->options.logger, LOG_WARN,
                "too many requests in flight between two nodes",
                "peer=%u direction=%s requests=%u requests_max=%u bytes=%zu bytes_max=%zu", p->id,
                w == &p->sent ? "outbound" : "inbound", w->count, rpc->options.requests_max, w->bytes,
                rpc->options.request_bytes_max);
}

/* ---- envelopes ---- */

/* Returns false if the receiver would close the connection because of the frame's size. */
static bool fits_into_frame(const struct rpc_body *body)
{
    size_t header_size = ENVELOPE_SIZE_MAX + body_header_size(body);
    return header_size <= FRAME_MAX_HEADER_SIZE &&
           FRAME_HEAD_SIZE + header_size + body_payload_size(body) <= FRAME_MAX_SIZE;
}

/* Sends `body` in `envelope`. `header_field` is the envelope's field for the body's header. */
static int send_in_envelope(struct rpc_peer *p, uint16_t flags, uint64_t correlation,
                            const ProtobufCMessage *envelope, ProtobufCBinaryData *header_field,
                            const struct rpc_body *body)
{
    void *packed = NULL;
    *header_field = (ProtobufCBinaryData){body_header_size(body), (uint8_t *)(uintptr_t)body->packed_header};
    if (body->header != NULL && header_field->len > 0) {
        header_field->data = packed = memory_alloc(header_field->len);
        protobuf_c_message_pack(body->header, packed);
    }
    const struct rpc_message message = {
        .type = FRAME_PEER_FORWARD,
        .flags = flags,
        .correlation = correlation,
        .body = {.header = envelope, .payload = body->payload, .payload_count = body->payload_count},
    };
    int rv = peer_send(p, &message);
    free(packed);
    return rv;
}

static void reject_malformed(struct rpc_peer *p, const char *reason)
{
    struct rpc *rpc = p->rpc;
    char key[16];
    rpc->counts.invalid_messages++;
    LOG_LIMITED(&rpc->log_limit, env_now_ms(rpc->options.env), log_key(p, key), rpc->options.logger,
                LOG_ERROR, "rejected an invalid peer message", "peer=%u cause=\"%s\"", p->id, reason);
}

/* ---- the sender ---- */

static void complete(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct rpc_peer *p = req->peer;
    window_remove(&p->sent, &req->node, req->size);
    env_timer_stop(p->rpc->options.env, &req->timer);
    req->cb(req, status, response);
}

static void on_timeout(struct env_timer *timer)
{
    complete(container_of(timer, struct rpc_request, timer), ERR_TIMED_OUT, &(struct rpc_received){0});
}

/* Returns true for the requests that another node can serve after an election. The others concern the peer
 * itself, which may still respond in time. */
static bool is_for_leader(enum rpc_request_type type)
{
    return type == RPC_REQUEST_CONTROLLER || type == RPC_REQUEST_VERIFY_TRANSACTION ||
           type == RPC_REQUEST_WRITE_MARKERS || type == RPC_REQUEST_WATERMARKS ||
           type == RPC_REQUEST_PARTITION || type == RPC_REQUEST_RELAY_TO_LEADER;
}

void request_expire_for_leader(struct rpc_peer *p)
{
    LIST_FOR_EACH (node, &p->sent.requests) {
        struct rpc_request *req = LIST_ITEM(node, struct rpc_request, node);
        if (is_for_leader(req->type))
            env_timer_start(p->rpc->options.env, &req->timer, 0, on_timeout);
    }
}

uint64_t rpc_leader_request_ms(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL ? p->leader_request_ms : 0;
}

static int admit_outbound(struct rpc_peer *p, enum rpc_request_type type, const struct rpc_body *body)
{
    if (!peer_is_up(p) || p->rpc->closing || (p->is_silent && is_for_leader(type)))
        return ERR_UNREACHABLE;
    if (!rpc_cluster_has_feature(p->rpc, FEATURE_PEER_REQUEST, type))
        return ERR_UNSUPPORTED;
    if (!fits_into_frame(body))
        return ERR_TOO_LARGE;
    if (!window_is_full(&p->sent, &p->rpc->options))
        return 0;
    p->rpc->counts.outbound_rejections++;
    log_full_window(p, &p->sent);
    return ERR_OVERLOADED;
}

int rpc_request_send(struct rpc *rpc, struct rpc_request *req, uint32_t node_id, enum rpc_request_type type,
                     const struct rpc_body *body, uint64_t timeout_ms, rpc_response_cb cb)
{
    struct rpc_peer *p = peer_find(rpc, node_id);
    int rv = admit_outbound(p, type, body);
    if (rv != 0) {
        body_release(body);
        return rv;
    }
    Flotilla__PeerForward envelope = FLOTILLA__PEER_FORWARD__INIT;
    envelope.type = type;
    *req = (struct rpc_request){.data = req->data,
                                .cb = cb,
                                .peer = p,
                                .type = type,
                                .correlation = ++rpc->last_correlation,
                                .size = body_header_size(body) + body_payload_size(body)};
    rv = send_in_envelope(p, 0, req->correlation, &envelope.base, &envelope.header, body);
    if (rv != 0) {
        rpc->counts.outbound_rejections++; /* The send queue is full. */
        return rv;
    }
    if (is_for_leader(type))
        p->leader_request_ms = env_now_ms(rpc->options.env);
    window_add(&p->sent, &req->node, req->size);
    env_timer_start(rpc->options.env, &req->timer, timeout_ms * NS_PER_MS, on_timeout);
    return 0;
}

void request_report_lost_responses(struct rpc_peer *p)
{
    if (p->last_request_session != p->session)
        return;
    Flotilla__PeerForwardResponse report = FLOTILLA__PEER_FORWARD_RESPONSE__INIT;
    report.last_received = p->last_request_correlation;
    report.executing = memory_alloc((p->received.count + 1) * sizeof *report.executing);
    LIST_FOR_EACH (node, &p->received.requests) {
        const struct rpc_call *call = LIST_ITEM(node, struct rpc_call, node);
        if (call->session == p->session)
            report.executing[report.n_executing++] = call->correlation;
    }
    peer_send(p, &(struct rpc_message){
                     .type = FRAME_PEER_FORWARD, .flags = FRAME_RESPONSE, .body.header = &report.base});
    free(report.executing);
}

/* The callbacks run last, because they may send requests and reuse the memory of `report`. */
static void fail_lost_responses(struct rpc_peer *p, const Flotilla__PeerForwardResponse *report)
{
    struct list lost;
    size_t i = 0;
    list_init(&lost);
    for (struct list *node = list_first(&p->sent.requests), *next; node != &p->sent.requests; node = next) {
        uint64_t correlation = LIST_ITEM(node, struct rpc_request, node)->correlation;
        next = node->next;
        while (i < report->n_executing && report->executing[i] < correlation)
            i++;
        bool is_executing = i < report->n_executing && report->executing[i] == correlation;
        if (correlation <= report->last_received && !is_executing) {
            list_remove(node);
            list_push(&lost, node);
        }
    }
    while (!list_empty(&lost))
        complete(LIST_ITEM(list_first(&lost), struct rpc_request, node), ERR_CONNECTION_LOST,
                 &(struct rpc_received){0});
}

static void receive_response(struct rpc_peer *p, const struct frame *frame)
{
    const Flotilla__PeerForwardResponse *envelope =
        rpc_unpack(p->rpc, &flotilla__peer_forward_response__descriptor, frame);
    if (envelope == NULL || envelope->error > 0) {
        reject_malformed(p, "malformed response");
        return;
    }
    if (frame->head.correlation == 0) {
        fail_lost_responses(p, envelope);
        return;
    }
    const struct rpc_received response = {envelope->header.data, envelope->header.len, frame->payload};
    /* Responses mostly arrive in order, so the search is short. A request that timed out is not found. */
    LIST_FOR_EACH (node, &p->sent.requests) {
        struct rpc_request *req = LIST_ITEM(node, struct rpc_request, node);
        if (req->correlation == frame->head.correlation) {
            complete(req, envelope->error, &response);
            return;
        }
    }
}

void request_fail_sent(struct rpc_peer *p, int status)
{
    ASSERT(p->state == PEER_DOWN); /* The link is down, so the callbacks cannot add requests. */
    while (!list_empty(&p->sent.requests))
        complete(LIST_ITEM(list_first(&p->sent.requests), struct rpc_request, node), status,
                 &(struct rpc_received){0});
}

/* ---- the receiver ---- */

void rpc_set_request_handler(struct rpc *rpc, enum rpc_request_type type, rpc_request_handler handler,
                             void *data)
{
    ASSERT(type > 0 && type < RPC_REQUEST_TYPE_END);
    ASSERT(handler == NULL || rpc->request_handlers[type].handler == NULL);
    rpc->request_handlers[type].handler = handler;
    rpc->request_handlers[type].data = data;
}

static void send_response(const struct rpc_call *call, int status, const struct rpc_body *body)
{
    static const struct rpc_body empty = {0};
    if (body == NULL)
        body = &empty;
    /* A restarted peer reuses correlation ids, and would match this response with another request. */
    if (call->peer == NULL || call->peer->session != call->session) {
        body_release(body);
        return;
    }
    if (!fits_into_frame(body)) {
        body_release(body);
        body = &empty;
        status = ERR_TOO_LARGE;
    }
    Flotilla__PeerForwardResponse envelope = FLOTILLA__PEER_FORWARD_RESPONSE__INIT;
    envelope.error = status;
    send_in_envelope(call->peer, FRAME_RESPONSE, call->correlation, &envelope.base, &envelope.header, body);
}

uint32_t rpc_call_sender(const struct rpc_call *call)
{
    return call->peer->id;
}

void rpc_respond(struct rpc_call *call, int status, const struct rpc_body *body)
{
    ASSERT(status <= 0);
    send_response(call, status, body);
    if (call->peer != NULL)
        window_remove(&call->peer->received, &call->node, call->size);
    free(call);
}

static int admit_inbound(struct rpc_peer *p, uint32_t type)
{
    if (type == 0 || type >= RPC_REQUEST_TYPE_END)
        return ERR_UNSUPPORTED;
    if (p->rpc->request_handlers[type].handler == NULL)
        return ERR_SHUTTING_DOWN;
    if (!window_is_full(&p->received, &p->rpc->options))
        return 0;
    p->rpc->counts.inbound_rejections++;
    log_full_window(p, &p->received);
    return ERR_OVERLOADED;
}

static void receive_request(struct rpc_peer *p, uint64_t session, const struct frame *frame)
{
    struct rpc *rpc = p->rpc;
    const Flotilla__PeerForward *envelope = rpc_unpack(rpc, &flotilla__peer_forward__descriptor, frame);
    if (envelope == NULL || envelope->type > UINT16_MAX) {
        reject_malformed(p, "malformed request");
        return;
    }
    const struct rpc_received request = {envelope->header.data, envelope->header.len, frame->payload};
    const struct rpc_call received = {.peer = p,
                                      .session = session,
                                      .correlation = frame->head.correlation,
                                      .size = request.header_size + request.payload.size};
    p->last_request_correlation = received.correlation;
    p->last_request_session = session;
    int rv = admit_inbound(p, envelope->type);
    if (rv != 0) {
        send_response(&received, rv, NULL);
        return;
    }
    struct rpc_call *call = memory_alloc(sizeof *call);
    *call = received;
    window_add(&p->received, &call->node, call->size);
    rpc->request_handlers[envelope->type].handler(rpc->request_handlers[envelope->type].data, call, &request);
}

void request_receive(struct rpc_peer *p, uint64_t session, const struct frame *frame)
{
    if (frame->head.flags & FRAME_RESPONSE)
        receive_response(p, frame);
    else
        receive_request(p, session, frame);
}

void request_detach_received(struct rpc_peer *p)
{
    while (!list_empty(&p->received.requests)) {
        struct rpc_call *call = LIST_ITEM(list_first(&p->received.requests), struct rpc_call, node);
        window_remove(&p->received, &call->node, call->size);
        call->peer = NULL;
    }
}
