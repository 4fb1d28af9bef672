/* Accepted connections. The first frame must be a HELLO that identifies a configured peer of this cluster.
 * Until then, the number of such connections, their lifetime and their frame size are limited. */
#include "node/rpc/internal.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    HANDSHAKE_TIMEOUT_MS = 5000,
    HANDSHAKE_FRAME_SIZE_MAX = 16 * 1024,
    /* A peer that keeps sending pings without reading the responses is disconnected. */
    UNWRITTEN_RESPONSES_MAX = 64,
};

struct inbound {
    struct queue node; /* Link in rpc.inbounds. */
    struct rpc *rpc;
    struct rpc_peer *peer; /* NULL before the handshake. */
    uint64_t session;
    uint32_t max_feature_level;
    struct env_timer handshake_timer;
    struct env_stream *stream;
    struct frame_reader reader;
    unsigned unwritten_responses;
};

static uint32_t peer_id(const struct inbound *in)
{
    return in->peer != NULL ? in->peer->id : 0;
}

/* ---- responses to HELLO and PING ---- */

struct response {
    struct env_write req;
    struct inbound *inbound;
    struct slice slice;
};

static void on_response_written(struct env_write *req, int status)
{
    struct response *r = container_of(req, struct response, req);
    (void)status; /* The read callback handles a broken stream. */
    r->inbound->unwritten_responses--;
    free(r);
}

static void respond(struct inbound *in, const struct frame *request, const ProtobufCMessage *header)
{
    size_t header_size = protobuf_c_message_get_packed_size(header);
    struct buf *b = buf_create(FRAME_HEAD_SIZE + header_size);
    frame_head_encode(b->data, request->head.type, FRAME_RESPONSE, request->head.correlation, header_size, 0);
    protobuf_c_message_pack(header, b->data + FRAME_HEAD_SIZE);
    struct response *r = memory_zalloc(sizeof *r);
    r->inbound = in;
    r->slice = (struct slice){b, b->data, b->capacity};
    if (env_stream_write(in->stream, &r->req, &r->slice, 1, on_response_written) == 0) {
        in->unwritten_responses++;
    } else {
        buf_unref(b);
        free(r);
    }
}

/* ---- closing ---- */

static void on_stream_closed(void *data)
{
    struct inbound *in = data;
    struct rpc *rpc = in->rpc;
    free(in);
    rpc_stream_closed(rpc);
}

static void end_handshake(struct inbound *in)
{
    in->rpc->handshakes--;
    env_timer_stop(in->rpc->options.env, &in->handshake_timer);
}

static void inbound_close(struct inbound *in)
{
    if (in->peer == NULL)
        end_handshake(in);
    queue_remove(&in->node);
    frame_reader_close(&in->reader);
    env_stream_close(in->stream, on_stream_closed, in);
}

/* Returns the oldest connection of `p` or, if `p` is NULL, the oldest one without a handshake. Returns NULL
 * if there is none. */
static struct inbound *inbound_find(const struct rpc *rpc, const struct rpc_peer *p)
{
    QUEUE_FOREACH (node, &rpc->inbounds) {
        struct inbound *in = QUEUE_ENTRY(node, struct inbound, node);
        if (in->peer == p)
            return in;
    }
    return NULL;
}

void inbound_close_other_session(const struct rpc_peer *p)
{
    struct inbound *in = inbound_find(p->rpc, p);
    if (in != NULL && in->session != p->session)
        inbound_close(in);
}

void inbound_close_below_level(const struct rpc_peer *p, uint32_t level)
{
    struct inbound *in = inbound_find(p->rpc, p);
    if (in != NULL && in->max_feature_level < level)
        inbound_close(in);
}

void inbound_close_all(struct rpc *rpc)
{
    while (!queue_empty(&rpc->inbounds))
        inbound_close(QUEUE_ENTRY(queue_first(&rpc->inbounds), struct inbound, node));
}

/* ---- handshake ---- */

/* Returns 0, or an error code and an explanation in `message`. */
static int check_hello(const struct rpc *rpc, const Flotilla__PeerHello *hello, char *message, size_t size)
{
    if (hello->min_version > FRAME_PROTOCOL_MAX || hello->max_version < FRAME_PROTOCOL_MIN) {
        snprintf(
            message, size, "node %u supports peer protocol %u to %u, this node %d to %d: upgrade one of them",
            hello->node_id, hello->min_version, hello->max_version, FRAME_PROTOCOL_MIN, FRAME_PROTOCOL_MAX);
        return ERR_UNSUPPORTED_VERSION;
    }
    if (strcmp(hello->cluster_id, rpc->cluster_id) != 0) {
        snprintf(message, size,
                 "node %u belongs to cluster %.60s, this node to %.60s: check the addresses in --peers",
                 hello->node_id, hello->cluster_id, rpc->cluster_id);
        return ERR_CLUSTER_MISMATCH;
    }
    if (hello->to_node_id != rpc->options.node_id) {
        snprintf(message, size, "node %u expects node %u at this address, but this is node %u",
                 hello->node_id, hello->to_node_id, rpc->options.node_id);
        return ERR_NODE_MISMATCH;
    }
    if (hello->node_id == 0 || hello->node_id == rpc->options.node_id) {
        snprintf(message, size, "two nodes use id %u", hello->node_id);
        return ERR_NODE_MISMATCH;
    }
    const struct rpc_peer *p = peer_find(rpc, hello->node_id);
    if (p == NULL) {
        snprintf(message, size, "node %u is not in node %u's peers: they must be the same on every node",
                 hello->node_id, rpc->options.node_id);
        return ERR_NODE_MISMATCH;
    }
    if (p->state == PEER_UP && p->session != hello->session) {
        snprintf(message, size,
                 "node %u runs at %.100s:%u already: set node-id to the number that peers gives to this host",
                 hello->node_id, p->host, p->port);
        return ERR_NODE_MISMATCH;
    }
    return rpc_check_feature_levels(rpc, hello->node_id, hello->min_feature_level, hello->max_feature_level,
                                    message, size);
}

/* Makes this the peer's only inbound connection. Any previous one is closed, because a peer reconnects only
 * after abandoning it. */
static void attach_to_peer(struct inbound *in, struct rpc_peer *p, uint64_t session)
{
    struct inbound *previous = inbound_find(in->rpc, p);
    if (previous != NULL)
        inbound_close(previous);
    end_handshake(in);
    in->peer = p;
    in->session = session;
    in->reader.max_frame_size = FRAME_MAX_SIZE;
    in->reader.max_header_size = FRAME_MAX_HEADER_SIZE;
}

static int on_hello(struct inbound *in, const struct frame *frame)
{
    struct rpc *rpc = in->rpc;
    char message[256] = "";
    const Flotilla__PeerHello *hello = rpc_unpack(rpc, &flotilla__peer_hello__descriptor, frame);
    if (hello == NULL)
        return ERR_PROTOCOL;
    Flotilla__PeerHelloResponse response = FLOTILLA__PEER_HELLO_RESPONSE__INIT;
    response.error = check_hello(rpc, hello, message, sizeof message);
    response.message = message;
    response.version = FRAME_PROTOCOL_MAX;
    response.node_id = rpc->options.node_id;
    response.session = rpc->session;
    response.wall_ms = env_wall_ms(rpc->options.env);
    response.min_feature_level = rpc->feature_levels.min;
    response.max_feature_level = rpc->feature_levels.max;
    respond(in, frame, &response.base);
    if (response.error != 0) {
        char quoted[300];
        LOG_LIMITED(&rpc->log_limit, env_now_ms(rpc->options.env), env_stream_peer(in->stream),
                    rpc->options.logger, LOG_ERROR, "rejected a peer", "from=%s reason=%s",
                    env_stream_peer(in->stream), logger_quote(quoted, sizeof quoted, message));
        return 0; /* The other node closes the connection after it has read the reason. */
    }
    in->max_feature_level = feature_level_decode(hello->max_feature_level);
    attach_to_peer(in, peer_find(rpc, hello->node_id), hello->session);
    return 0;
}

/* ---- reading ---- */

static void on_ping(struct inbound *in, const struct frame *frame)
{
    const struct rpc *rpc = in->rpc;
    Flotilla__PeerPingResponse response = FLOTILLA__PEER_PING_RESPONSE__INIT;
    /* Only periodic pings get the status. Computing it can take time, and a liveness probe must be fast
     * because a client is waiting for it. */
    if (frame->head.correlation == KEEPALIVE_CORRELATION && rpc->status_source != NULL)
        response.disk_is_full = rpc->status_source(rpc->status_data).disk_is_full;
    response.wall_ms = env_wall_ms(rpc->options.env);
    respond(in, frame, &response.base);
}

/* Returns 0, or the error for which the connection must be closed. */
static int on_frame(struct inbound *in, const struct frame *frame)
{
    if (in->unwritten_responses == UNWRITTEN_RESPONSES_MAX)
        return ERR_OVERLOADED;
    if (in->peer == NULL)
        return frame->head.type == FRAME_PEER_HELLO ? on_hello(in, frame) : ERR_PROTOCOL;
    if (in->peer->blocked)
        return 0;
    if (frame->head.type == FRAME_PEER_PING)
        on_ping(in, frame);
    else
        rpc_dispatch(in->peer, in->session, frame);
    return 0;
}

static int read_frames(struct inbound *in)
{
    struct frame frame;
    int rv;
    while ((rv = native_frame_next(&in->reader, &frame)) == 1) {
        rv = on_frame(in, &frame);
        slice_unref(&frame.payload);
        if (rv != 0)
            break;
    }
    return rv;
}

static void on_disconnected(struct inbound *in, int status)
{
    struct rpc_peer *p = in->peer;
    LOG(in->rpc->options.logger, LOG_DEBUG, "peer closed its link", "peer=%u cause=%s", peer_id(in),
        error_name(status));
    inbound_close(in);
    if (p != NULL)
        peer_suspect(p);
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct inbound *in = data;
    frame_reader_space(&in->reader, into, size);
}

static void on_read(void *data, ssize_t n)
{
    struct inbound *in = data;
    if (n < 0) {
        on_disconnected(in, (int)n);
        return;
    }
    frame_reader_filled(&in->reader, (size_t)n);
    int rv = read_frames(in);
    if (rv == 0) {
        frame_reader_settle(&in->reader);
        return;
    }
    struct rpc *rpc = in->rpc;
    LOG_LIMITED(&rpc->log_limit, env_now_ms(rpc->options.env), env_stream_peer(in->stream),
                rpc->options.logger, LOG_WARN, "closing a peer connection that sent no valid frame",
                "from=%s peer=%u cause=%s", env_stream_peer(in->stream), peer_id(in), error_name(rv));
    inbound_close(in);
}

static const struct env_stream_callbacks stream_callbacks = {.alloc = on_alloc, .read = on_read};

/* ---- accepting ---- */

static void on_handshake_timeout(struct env_timer *timer)
{
    inbound_close(container_of(timer, struct inbound, handshake_timer));
}

void inbound_accept(struct rpc *rpc, struct env_stream *stream)
{
    /* A real peer sends its HELLO immediately, so the oldest waiting connection is the least likely to be a
     * peer. */
    if (rpc->handshakes >= rpc->options.handshakes_max)
        inbound_close(inbound_find(rpc, NULL));
    struct inbound *in = memory_zalloc(sizeof *in);
    in->rpc = rpc;
    in->stream = stream;
    frame_reader_init(&in->reader, NULL, native_frame_end, HANDSHAKE_FRAME_SIZE_MAX);
    queue_push(&rpc->inbounds, &in->node);
    rpc->open_streams++;
    rpc->handshakes++;
    env_timer_start(rpc->options.env, &in->handshake_timer, HANDSHAKE_TIMEOUT_MS * NS_PER_MS,
                    on_handshake_timeout);
    env_stream_read_start(stream, &stream_callbacks, in);
}
