/* Creation and shutdown of the RPC layer, its observers, dispatch by frame type, and feature level checks. */
#include "node/config/address.h"
#include "node/env/limit_usage.h"
#include "node/rpc/cluster_level.h"
#include "node/rpc/internal.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    DEFAULT_QUEUE_BYTES_MAX = 64 << 20,
    ARENA_LIMIT_BYTES = 64 << 20,
};

/* ---- creation ---- */

static void set_defaults(struct rpc_options *o)
{
    if (o->handshakes_max == 0)
        o->handshakes_max = (unsigned)limit_value(NULL, LIMIT_PEER_HANDSHAKES);
    if (o->queue_bytes_max == 0)
        o->queue_bytes_max = DEFAULT_QUEUE_BYTES_MAX;
    if (o->requests_max == 0)
        o->requests_max = (unsigned)limit_value(NULL, LIMIT_PEER_REQUESTS);
    if (o->request_bytes_max == 0)
        o->request_bytes_max = limit_value(NULL, LIMIT_PEER_REQUEST_BYTES);
}

static double read_relayed_links(void *data)
{
    const struct rpc *rpc = data;
    unsigned count = 0;
    for (unsigned i = 0; i < rpc->peer_count; i++)
        count += peer_is_up(rpc->index[i]) && rpc->index[i]->relay != 0;
    return count;
}

static void add_metrics(struct rpc *rpc)
{
    static const char rejected[] = "flotilla_rpc_requests_rejected_total";
    static const char rejected_help[] = "Requests between nodes rejected by this node's per-peer limits.";
    struct metrics *m = rpc->options.metrics;
    if (m == NULL)
        return;
    metrics_add_counter(m, &rpc->metrics[0], "flotilla_rpc_messages_invalid_total",
                        "Requests and responses from peers rejected because they were malformed.", "",
                        &rpc->counts.invalid_messages);
    metrics_add_counter(m, &rpc->metrics[1], rejected, rejected_help, "direction=\"outbound\"",
                        &rpc->counts.outbound_rejections);
    metrics_add_counter(m, &rpc->metrics[2], rejected, rejected_help, "direction=\"inbound\"",
                        &rpc->counts.inbound_rejections);
    metrics_add_gauge(m, &rpc->metrics[3], "flotilla_rpc_links_relayed",
                      "Peers that this node reaches only through another node.", "", read_relayed_links, rpc);
    metrics_add_counter(m, &rpc->metrics[4], "flotilla_rpc_relayed_bytes_total",
                        "Bytes that this node has relayed between two other nodes.", "",
                        &rpc->counts.relayed_bytes);
}

struct rpc *rpc_create(const struct rpc_options *options)
{
    struct rpc *rpc = memory_zalloc(sizeof *rpc);
    rpc->options = *options;
    set_defaults(&rpc->options);
    rpc->cluster_id = memory_strdup(options->cluster_id);
    rpc->options.cluster_id = rpc->cluster_id;
    env_random_bytes(options->env, &rpc->session, sizeof rpc->session);
    rpc->feature_levels = (struct feature_range){FEATURE_LEVEL_MIN, FEATURE_LEVEL_MAX};
    rpc->cluster_level = FEATURE_LEVEL_MIN;
    list_init(&rpc->peers);
    list_init(&rpc->inbounds);
    list_init(&rpc->tunnels);
    list_init(&rpc->observers);
    list_init(&rpc->channels);
    rpc->access.applied = UINT64_MAX;
    claim_init(rpc);
    liveness_init(rpc);
    security_init(rpc);
    rpc_set_message_handler(rpc, FRAME_PEER_ADDRESSES, peer_receive_addresses, rpc);
    rpc_set_message_handler(rpc, FRAME_PEER_TUNNEL, tunnel_receive, rpc);
    rpc_set_message_handler(rpc, FRAME_PEER_ACCESS, access_order_receive, rpc);
    arena_init(&rpc->arena, ARENA_LIMIT_BYTES);
    add_metrics(rpc);
    return rpc;
}

static void on_connection(void *data, struct env_stream *stream)
{
    inbound_accept(data, stream, false);
}

int rpc_listen(struct rpc *rpc, const char *host, uint16_t port)
{
    int rv = env_listen(rpc->options.env, host, port, &rpc->listener, on_connection, rpc);
    if (rv != 0 || rpc->options.siblings == NULL)
        return rv;
    rpc->local_host = memory_strdup(!host_is_wildcard(host)     ? host
                                    : strchr(host, ':') != NULL ? "::1"
                                                                : "127.0.0.1");
    siblings_set_port(rpc->options.siblings, rpc->options.node_id, rpc_port(rpc));
    if (core_of_node(rpc->options.node_id) != 0)
        peer_add_first_core(rpc);
    return 0;
}

uint16_t rpc_port(const struct rpc *rpc)
{
    return rpc->listener != NULL ? env_listener_port(rpc->listener) : 0;
}

uint64_t rpc_session(const struct rpc *rpc)
{
    return rpc->session;
}

/* ---- shutdown ---- */

static void destroy(struct rpc *rpc)
{
    void (*closed)(void *) = rpc->closed;
    void *data = rpc->closed_data;
    peer_set_close(rpc);
    if (rpc->options.metrics != NULL)
        for (size_t i = 0; i < sizeof rpc->metrics / sizeof rpc->metrics[0]; i++)
            metrics_remove(&rpc->metrics[i]);
    arena_close(&rpc->arena);
    free(rpc->local_host);
    free(rpc->cluster_id);
    free(rpc);
    closed(data);
}

static void on_closed_without_streams(struct env_task *task)
{
    destroy(container_of(task, struct rpc, close_task));
}

void rpc_stream_closed(struct rpc *rpc)
{
    rpc->open_streams--;
    if (rpc->closing && rpc->open_streams == 0)
        destroy(rpc);
}

void rpc_close(struct rpc *rpc, void (*closed)(void *data), void *data)
{
    LIST_FOR_EACH (node, &rpc->peers)
        peer_flush(LIST_ITEM(node, struct rpc_peer, node));
    rpc->closing = true;
    rpc->closed = closed;
    rpc->closed_data = data;
    while (!list_empty(&rpc->observers))
        list_remove(list_first(&rpc->observers));
    liveness_close(rpc);
    security_close(rpc);
    env_timer_stop(rpc->options.env, &rpc->gossip);
    if (rpc->local_host != NULL)
        siblings_set_port(rpc->options.siblings, rpc->options.node_id, 0);
    if (rpc->listener != NULL)
        env_listener_close(rpc->listener);
    rpc->listener = NULL;
    inbound_close_all(rpc);
    LIST_FOR_EACH (node, &rpc->peers) {
        struct rpc_peer *p = LIST_ITEM(node, struct rpc_peer, node);
        route_end_wait(p);
        peer_disconnect(p);
    }
    if (rpc->open_streams == 0)
        env_defer(rpc->options.env, &rpc->close_task, on_closed_without_streams);
}

/* ---- registration and dispatch ---- */

void rpc_add_observer(struct rpc *rpc, struct rpc_observer *observer)
{
    list_push(&rpc->observers, &observer->node);
}

void rpc_remove_observer(struct rpc_observer *observer)
{
    list_remove(&observer->node);
}

void rpc_set_status_source(struct rpc *rpc, struct rpc_node_status (*source)(void *data), void *data)
{
    rpc->status_source = source;
    rpc->status_data = data;
}

static bool is_message_type(uint16_t type)
{
    return type > FRAME_PEER_HELLO && type < FRAME_PEER_HELLO + MESSAGE_TYPES_MAX &&
           type != FRAME_PEER_PING && type != FRAME_PEER_FORWARD;
}

void rpc_set_message_handler(struct rpc *rpc, uint16_t type, rpc_message_handler handler, void *data)
{
    ASSERT(is_message_type(type));
    unsigned slot = (unsigned)type - FRAME_PEER_HELLO;
    ASSERT(handler == NULL || rpc->message_handlers[slot].handler == NULL);
    rpc->message_handlers[slot].handler = handler;
    rpc->message_handlers[slot].data = data;
}

void rpc_dispatch(struct rpc_peer *p, uint64_t session, const struct frame *frame)
{
    const struct rpc *rpc = p->rpc;
    uint16_t type = frame->head.type;
    unsigned slot = (unsigned)type - FRAME_PEER_HELLO;
    if (type == FRAME_PEER_FORWARD)
        request_receive(p, session, frame);
    else if (is_message_type(type) && rpc->message_handlers[slot].handler != NULL)
        rpc->message_handlers[slot].handler(rpc->message_handlers[slot].data, p->id, frame);
}

void *rpc_unpack(struct rpc *rpc, const ProtobufCMessageDescriptor *type, const struct frame *frame)
{
    arena_reset(&rpc->arena);
    return protobuf_c_message_unpack(type, arena_allocator(&rpc->arena), frame->head.header_length,
                                     frame->header);
}

/* ---- feature levels ---- */

int rpc_check_feature_levels(const struct rpc *rpc, uint32_t node_id, uint32_t min, uint32_t max,
                             struct error *error)
{
    const struct feature_range own = rpc->feature_levels;
    const struct feature_range peer = {min, max};
    if (peer.max >= own.min && own.max >= peer.min)
        return 0;
    bool peer_is_older = peer.max < own.min;
    return error_set(
        error, ERR_UNSUPPORTED_VERSION,
        "the cluster needs feature level %u, but node %u supports only level %u: install the version that "
        "the other nodes run",
        peer_is_older ? own.min : peer.min, host_of_node(peer_is_older ? node_id : rpc->options.node_id),
        peer_is_older ? peer.max : own.max);
}

bool rpc_is_too_old(const struct rpc *rpc, struct error *error)
{
    LIST_FOR_EACH (node, &rpc->peers) {
        const struct rpc_peer *p = LIST_ITEM(node, struct rpc_peer, node);
        if (p->max_feature_level > rpc->feature_levels.max &&
            rpc_check_feature_levels(rpc, p->id, p->min_feature_level, p->max_feature_level, error) != 0)
            return true;
    }
    return false;
}

void rpc_set_feature_levels(struct rpc *rpc, struct feature_range levels)
{
    rpc->feature_levels = levels;
    LIST_FOR_EACH (node, &rpc->peers) {
        struct rpc_peer *p = LIST_ITEM(node, struct rpc_peer, node);
        inbound_close_below_level(p, levels.min);
        if (p->state == PEER_UP && p->max_feature_level < levels.min)
            peer_fail(p, ERR_UNSUPPORTED_VERSION, "upgrade");
    }
}

void rpc_set_cluster_level(struct rpc *rpc, uint32_t level)
{
    rpc->cluster_level = level;
}

bool rpc_cluster_has_feature(const struct rpc *rpc, enum feature_kind kind, uint32_t number)
{
    return feature_level_of(kind, number) <= rpc->cluster_level;
}

uint32_t rpc_peer_max_feature_level(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL && !p->blocked ? p->max_feature_level : 0;
}
