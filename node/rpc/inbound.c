/* Accepted connections and tunnels:
 *
 *   1. The first two bytes show whether the connection uses TLS, which peer-security may require or exclude.
 *   2. With TLS, the other side proves its membership. Nothing is parsed before that.
 *   3. The first frame must be a HELLO that identifies a node of this cluster, a join (join.h), or a probe
 *      of the direct path (route.c).
 *
 * Until then, the number of such connections, their lifetime and their frame size are limited, and they have
 * no effect on the state of any peer. */
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/rpc/internal.h"
#include "proto/directory_advice.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    HANDSHAKE_TIMEOUT_MS = 5000,
    /* A peer that keeps sending pings without reading the responses is disconnected. */
    UNWRITTEN_RESPONSES_MAX = 64,
    /* On a congested link, pings wait behind data. Once one is late, the peer gets a response at this
     * interval while data arrives, so that it does not take the link for broken. */
    PROGRESS_INTERVAL_MS = 150,
};

/* The start of a TLS handshake record. As the start of a frame, it would be a length that no HELLO has. */
static const unsigned char tls_prefix[2] = {0x16, 0x03};

struct inbound {
    struct list node; /* Link in rpc.inbounds. */
    struct rpc *rpc;
    struct rpc_peer *peer; /* NULL before the handshake. */
    uint64_t session;
    uint32_t max_feature_level;
    struct env_timer handshake_timer;
    struct env_stream *stream;
    const struct tls_context *credentials; /* The context that `stream` references, or NULL. */
    char remote_host[REMOTE_HOST_SIZE];
    bool is_from_peer_host;
    /* Its HELLO was rejected or it has sent a join or a probe. It stays open only to deliver the response. */
    bool is_finished;
    struct rpc_join_call *join; /* The join that awaits its response, or NULL. */
    unsigned char prefix[sizeof tls_prefix];
    size_t prefix_size;
    struct frame_reader reader;
    unsigned unwritten_responses;
    uint64_t progress_due_ms;
};

struct rpc_join_call {
    struct inbound *inbound; /* NULL once the connection has closed. */
    struct frame request;    /* Only its head is set. */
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

static void expect_next_ping(struct inbound *in)
{
    in->progress_due_ms = env_now_ms(in->rpc->options.env) + PING_INTERVAL_MS + PROGRESS_INTERVAL_MS;
}

static void report_progress(struct inbound *in)
{
    const Flotilla__PeerPingResponse empty = FLOTILLA__PEER_PING_RESPONSE__INIT;
    uint64_t now_ms = env_now_ms(in->rpc->options.env);
    if (in->peer == NULL || in->peer->blocked || now_ms < in->progress_due_ms || in->unwritten_responses > 0)
        return;
    in->progress_due_ms = now_ms + PROGRESS_INTERVAL_MS;
    respond(in, &(struct frame){.head = {.type = FRAME_PEER_PING, .correlation = PROGRESS_CORRELATION}},
            &empty.base);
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
    else
        in->peer->inbound = NULL;
    if (in->join != NULL)
        in->join->inbound = NULL;
    list_remove(&in->node);
    frame_reader_close(&in->reader);
    env_stream_close(in->stream, on_stream_closed, in);
}

/* Closes a connection that has not passed the handshake. `reason` is logged unless it is NULL. */
static void reject(struct inbound *in, enum rejection rejection, const char *reason)
{
    if (!in->is_finished)
        security_report_rejection(in->rpc, in->stream, rejection, reason);
    inbound_close(in);
}

void inbound_close_other_session(const struct rpc_peer *p)
{
    struct inbound *in = p->inbound;
    if (in != NULL && in->session != p->session)
        inbound_close(in);
}

void inbound_close_below_level(const struct rpc_peer *p, uint32_t level)
{
    struct inbound *in = p->inbound;
    if (in != NULL && in->max_feature_level < level)
        inbound_close(in);
}

void inbound_close_peer(const struct rpc_peer *p)
{
    struct inbound *in = p->inbound;
    if (in != NULL)
        inbound_close(in);
}

const struct env_stream *inbound_stream(const struct rpc_peer *p, const struct tls_context **credentials)
{
    const struct inbound *in = p->inbound;
    *credentials = in != NULL ? in->credentials : NULL;
    return in != NULL ? in->stream : NULL;
}

void inbound_close_all(struct rpc *rpc)
{
    while (!list_empty(&rpc->inbounds))
        inbound_close(LIST_ITEM(list_first(&rpc->inbounds), struct inbound, node));
}

/* ---- handshake ---- */

/* Returns true if the link to the sender's id reaches another process. */
static bool is_duplicate(const struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    const struct rpc_peer *p = peer_find(rpc, hello->node_id);
    return p != NULL && p->state == PEER_UP && p->session != hello->session;
}

/* The successor must have stopped. Until then, the sender is a duplicate and keeps its directory as it is. */
static bool is_superseded(const struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    const struct rpc_peer *p = peer_find(rpc, hello->node_id);
    const struct generation generation = {hello->directory_id, hello->generation};

    return p != NULL && hello->to_node_id == rpc->options.node_id && !is_duplicate(rpc, hello) &&
           generation_is_superseded(generation, p->generation) &&
           !env_sabotaged(rpc->options.env, SABOTAGE_FORMER_DIRECTORY_VOTES);
}

static bool has_valid_claim(const struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    return claim_is_valid(rpc, hello->node_id, hello->claim, hello->host, hello->port);
}

/* Returns 0 if this node accepts the sender as a peer, or the error for the response. */
static int check_hello(const struct rpc *rpc, const Flotilla__PeerHello *hello, struct error *error)
{
    if (strcmp(hello->cluster_id, rpc->cluster_id) != 0)
        return error_set(
            error, ERR_CLUSTER_MISMATCH,
            "node %u belongs to cluster %.60s, this node to %.60s: check the addresses in --peers",
            hello->node_id, hello->cluster_id, rpc->cluster_id);
    if (founding_differs(rpc, hello->founding_id))
        return error_set(error, ERR_CLUSTER_MISMATCH,
                         "nodes %u and %u belong to separately founded clusters with the same cluster id: "
                         "check that each runs on its original data directory, and keep all directories",
                         host_of_node(hello->node_id), host_of_node(rpc->options.node_id));
    if (hello->min_version > PEER_PROTOCOL_VERSION || hello->max_version < PEER_PROTOCOL_VERSION)
        return error_set(
            error, ERR_UNSUPPORTED_VERSION,
            "node %u (%.40s) supports peer protocols %u to %u, and node %u only %d: these versions "
            "cannot form a cluster; install the later one on all nodes",
            host_of_node(hello->node_id), hello->software, hello->min_version, hello->max_version,
            host_of_node(rpc->options.node_id), PEER_PROTOCOL_VERSION);
    if (peer_is_retired(rpc, hello->node_id))
        return error_set(error, ERR_NODE_RETIRED, "node %u reports that node %u is retired",
                         host_of_node(rpc->options.node_id), host_of_node(hello->node_id));
    if (hello->to_node_id != rpc->options.node_id)
        return error_set(
            error, ERR_NODE_MISMATCH, "node %s expects node %s at this address, but this is node %s",
            NODE_LABEL(hello->node_id), NODE_LABEL(hello->to_node_id), NODE_LABEL(rpc->options.node_id));
    if (host_of_node(hello->node_id) == 0 || hello->node_id == rpc->options.node_id)
        return error_set(error, ERR_NODE_MISMATCH, "two nodes use id %u", hello->node_id);
    const struct rpc_peer *p = peer_find(rpc, hello->node_id);
    if (p == NULL && !peer_may_be_guest(rpc, hello))
        return error_set(
            error, ERR_NODE_MISMATCH,
            "node %u is not in node %u's peers: they must be the same on every founder, and other nodes "
            "start with --join",
            hello->node_id, rpc->options.node_id);
    if (claim_is_displaced(rpc, hello))
        return error_set(
            error, ERR_NODE_MISMATCH,
            "node %u has returned with its former data directory, which may have records that this one "
            "lacks: "
            "leave this process stopped, and never start its data directory again",
            host_of_node(hello->node_id));
    if (is_duplicate(rpc, hello) && hello->directory_id != 0 &&
        hello->directory_id != p->generation.directory_id)
        return error_set(
            error, ERR_NODE_MISMATCH,
            "node %u runs at %.80s:%u already, on another data directory that has taken over its "
            "replicas: check node-id, or leave this directory stopped",
            host_of_node(hello->node_id), peer_target(p)->host, peer_target(p)->port);
    if (is_duplicate(rpc, hello))
        return error_set(
            error, ERR_NODE_MISMATCH,
            "node %u runs at %.100s:%u already: check node-id, and never start a copy of a running "
            "node's data directory",
            host_of_node(hello->node_id), peer_target(p)->host, peer_target(p)->port);
    if (!has_valid_claim(rpc, hello))
        return error_set(
            error, ERR_NODE_MISMATCH,
            "node %u has its data at another address, and this data directory is empty: add a new node "
            "with --join and an unused id, or add --replaces %u if that data is lost for good",
            hello->node_id, hello->node_id);
    if (peer_is_outdated(rpc, hello))
        return error_set(
            error, ERR_NODE_MISMATCH,
            "node %u has run on newer data than this copy of its data directory. " OUTDATED_COPY_ADVICE,
            host_of_node(hello->node_id));
    if (is_superseded(rpc, hello))
        return error_set(
            error, ERR_NODE_MISMATCH,
            "node %u has run on another data directory meanwhile: it will connect again as a node that "
            "must be repaired",
            host_of_node(hello->node_id));
    return rpc_check_feature_levels(rpc, hello->node_id, hello->min_feature_level, hello->max_feature_level,
                                    error);
}

/* Makes this the peer's only inbound connection. Any previous one is closed, because a peer reconnects only
 * after abandoning it. */
static void attach_to_peer(struct inbound *in, struct rpc_peer *p, uint64_t session)
{
    inbound_close_peer(p);
    end_handshake(in);
    in->peer = p;
    p->inbound = in;
    in->session = session;
    expect_next_ping(in);
    in->reader.max_frame_size = FRAME_MAX_SIZE;
    in->reader.max_header_size = FRAME_MAX_HEADER_SIZE;
}

/* Checks that the connection's TLS state entitles it to send this HELLO. Otherwise closes it without a
 * response and returns false. */
static bool authenticate_hello(struct inbound *in, const Flotilla__PeerHello *hello)
{
    struct rpc *rpc = in->rpc;
    struct error error;
    bool is_own_core = is_sibling(rpc, hello->node_id);
    if (is_own_core &&
        !siblings_key_matches(rpc->options.siblings, hello->sibling_key.data, hello->sibling_key.len)) {
        reject(in, REJECTION_HELLO, "another process uses this node's id: check node-id");
        return false;
    }
    if (in->credentials == NULL) {
        const struct rpc_peer *p = peer_find(rpc, hello->node_id);
        const struct inbound *previous = p != NULL ? p->inbound : NULL;
        if (p == NULL && !is_own_core && rpc->options.guests_need_tls) {
            reject(in, REJECTION_PLAINTEXT,
                   "it is an unknown node without credentials, which would bypass access control");
            return false;
        }
        /* If the peer has really restarted without TLS, inbound_close_other_session clears the way. */
        if (previous == NULL || previous->credentials == NULL)
            return true;
        error_set(&error, ERR_TLS, "plain text cannot replace the TLS connection of node %u", p->id);
        reject(in, REJECTION_PLAINTEXT, error.message);
    } else if (in->credentials != keyring_peer_context(rpc->options.keyring)) {
        reject(in, REJECTION_TLS, NULL); /* The credentials changed during the handshake. The peer retries. */
    } else if (security_check_identity(rpc, in->stream, hello->node_id, &error) != 0) {
        reject(in, REJECTION_CERTIFICATE, error.message);
    } else {
        return true;
    }
    return false;
}

/* The session lets its holder pass as this node in an open cluster, so no rejection contains it. A sender
 * that does not know the cluster id gets no fact about this node at all. */
static void respond_to_hello(struct inbound *in, const struct frame *frame, const Flotilla__PeerHello *hello,
                             struct error *error)
{
    const struct rpc *rpc = in->rpc;
    int status = error->code;
    const bool knows_cluster_id = strcmp(hello->cluster_id, rpc->cluster_id) == 0;
    char other_cluster[] =
        "it belongs to another cluster: check the addresses in --peers; its log has both ids. "
        "If this node replaces a lost one at a new address, set replaces to its id";
    Flotilla__PeerHelloResponse response = FLOTILLA__PEER_HELLO_RESPONSE__INIT;
    response.error = status;
    response.message = knows_cluster_id ? error->message : other_cluster;
    if (status != ERR_CLUSTER_MISMATCH) {
        response.version = PEER_PROTOCOL_VERSION;
        response.min_feature_level = rpc->feature_levels.min;
        response.max_feature_level = rpc->feature_levels.max;
    }
    if (!knows_cluster_id && claim_earns_cluster_id(rpc, hello, in->credentials != NULL))
        response.cluster_id = rpc->cluster_id;
    if (status == ERR_NODE_MISMATCH) {
        response.is_duplicate = is_duplicate(rpc, hello) || !has_valid_claim(rpc, hello);
        response.is_outdated = peer_is_outdated(rpc, hello) || claim_is_displaced(rpc, hello);
        response.is_superseded = is_superseded(rpc, hello);
    }
    if (status == 0 && rpc->address.host != NULL) {
        response.host = rpc->address.host;
        response.port = rpc->address.port;
        response.address_version = rpc->address_version;
    }
    if (status == 0) {
        response.node_id = rpc->options.node_id;
        response.session = rpc->session;
        response.founding_id = rpc->founding_id;
        response.claim = claim_of_self(rpc);
        response.restore_id = rpc->restore.id;
        response.restore_version = rpc->restore.version;
    }
    respond(in, frame, &response.base);
}

/* While the link is up, only the process at its other end speaks for the peer. */
static void note_founding_id(struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    struct rpc_peer *p = peer_find(rpc, hello->node_id);
    if (p != NULL && p->state != PEER_UP && strcmp(hello->cluster_id, rpc->cluster_id) == 0)
        p->founding_id = hello->founding_id;
}

/* Returns 0, ERR_PROTOCOL, or ERR_CLOSED if it has closed the connection. */
static int on_hello(struct inbound *in, const struct frame *frame)
{
    struct rpc *rpc = in->rpc;
    struct error error = {0};
    const Flotilla__PeerHello *hello = rpc_unpack(rpc, &flotilla__peer_hello__descriptor, frame);
    if (hello == NULL)
        return ERR_PROTOCOL;
    if (!authenticate_hello(in, hello))
        return ERR_CLOSED;
    int status = check_hello(rpc, hello, &error);
    if (status == ERR_NODE_MISMATCH && hello->to_node_id == rpc->options.node_id) {
        claim_displace_stand_in(rpc, hello);
        if (is_duplicate(rpc, hello))
            claim_note_rival(rpc, hello);
    }
    if (status == 0 &&
        peer_has_switched(rpc, (struct rpc_restore){hello->restore_id, hello->restore_version})) {
        inbound_close(in);
        return ERR_CLOSED;
    }
    struct rpc_peer *p = status == 0 ? peer_accept_hello(rpc, hello) : NULL;
    note_founding_id(rpc, hello);
    respond_to_hello(in, frame, hello, &error);
    if (status != 0) {
        security_report_rejection(rpc, in->stream, REJECTION_HELLO, error.message);
        in->is_finished = true;
        return 0; /* The other node closes the connection after it has read the reason. */
    }
    in->max_feature_level = hello->max_feature_level;
    attach_to_peer(in, p, hello->session);
    return 0;
}

/* ---- joins ---- */

void rpc_set_join_handler(struct rpc *rpc, rpc_join_handler handler, void *data)
{
    rpc->join_handler = handler;
    rpc->join_data = data;
}

void rpc_join_respond(struct rpc_join_call *call, const ProtobufCMessage *response)
{
    if (call->inbound != NULL) {
        call->inbound->join = NULL;
        respond(call->inbound, &call->request, response);
    }
    free(call);
}

/* Returns like on_hello. on_read has checked that a certificate names a node of this cluster. */
static int on_join(struct inbound *in, const struct frame *frame)
{
    struct rpc *rpc = in->rpc;
    if (rpc->join_handler == NULL)
        return ERR_PROTOCOL;
    if (in->credentials != NULL && in->credentials != keyring_peer_context(rpc->options.keyring)) {
        reject(in, REJECTION_TLS, NULL); /* The credentials changed during the handshake. The node retries. */
        return ERR_CLOSED;
    }
    const struct rpc_join_sender sender = {.address = env_stream_peer(in->stream),
                                           .is_encrypted = in->credentials != NULL,
                                           .is_on_loopback = env_stream_is_loopback(in->stream),
                                           .certified_id =
                                               security_certified_node(in->stream, rpc->cluster_id)};
    in->is_finished = true;
    in->join = memory_alloc(sizeof *in->join);
    *in->join = (struct rpc_join_call){.inbound = in, .request.head = frame->head};
    rpc->join_handler(
        rpc->join_data, in->join, &sender,
        &(struct rpc_received){.header = frame->header, .header_size = frame->head.header_length});
    return 0;
}

/* ---- reading ---- */

/* Confirms to a node whose link is relayed that the direct path leads to this node. Returns like on_hello. */
static int on_probe(struct inbound *in, const struct frame *frame)
{
    const Flotilla__PeerProbe empty = FLOTILLA__PEER_PROBE__INIT;
    const Flotilla__PeerProbe *probe = rpc_unpack(in->rpc, &flotilla__peer_probe__descriptor, frame);
    if (probe == NULL || probe->to_node_id != in->rpc->options.node_id ||
        strcmp(probe->cluster_id, in->rpc->cluster_id) != 0)
        return ERR_PROTOCOL;
    in->is_finished = true;
    respond(in, frame, &empty.base);
    return 0;
}

static void on_ping(struct inbound *in, const struct frame *frame)
{
    const struct rpc *rpc = in->rpc;
    Flotilla__PeerPingResponse response = FLOTILLA__PEER_PING_RESPONSE__INIT;
    /* Only periodic pings get the status. Computing it can take time, and a liveness probe must be fast
     * because a client is waiting for it. */
    if (frame->head.correlation == KEEPALIVE_CORRELATION && rpc->status_source != NULL) {
        struct rpc_node_status status = rpc->status_source(rpc->status_data);
        response.disk_is_full = status.disk_is_full;
        response.disk_space = status.disk_space;
        response.disk_bytes = status.disk_bytes;
        response.disk_used_bytes = status.disk_used_bytes;
        response.disk_latency_us = status.disk_latency_us;
        response.disk_is_slow = status.disk_is_slow;
        response.loading_groups = status.loading_groups;
    }
    expect_next_ping(in);
    response.is_stopping = rpc->is_stopping;
    response.directory_id = rpc->generation.directory_id;
    response.generation = rpc->generation.count;
    response.stands_in = claim_yields(rpc);
    response.founding_id = rpc->founding_id;
    respond(in, frame, &response.base);
}

/* Responds ahead of each peer's next ping, which may be seconds away. */
void rpc_announce_stop(struct rpc *rpc)
{
    rpc->is_stopping = true;
    LIST_FOR_EACH (node, &rpc->inbounds) {
        struct inbound *in = LIST_ITEM(node, struct inbound, node);
        if (in->peer != NULL && !in->peer->blocked)
            on_ping(in,
                    &(struct frame){.head = {.type = FRAME_PEER_PING, .correlation = KEEPALIVE_CORRELATION}});
    }
}

/* Returns 0, ERR_CLOSED if it has closed the connection, or the error for which it must be closed. */
static int on_frame(struct inbound *in, const struct frame *frame)
{
    if (in->unwritten_responses == UNWRITTEN_RESPONSES_MAX)
        return ERR_OVERLOADED;
    if (in->is_finished)
        return ERR_PROTOCOL;
    if (in->peer == NULL && frame->head.type == FRAME_PEER_JOIN)
        return on_join(in, frame);
    if (in->peer == NULL && frame->head.type == FRAME_PEER_PING)
        return on_probe(in, frame);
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
    if (p == NULL && status == ERR_TLS) {
        reject(in, REJECTION_TLS, tls_stream_failure(in->stream));
        return;
    }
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

static void on_invalid_frame(struct inbound *in, int status)
{
    struct rpc *rpc = in->rpc;
    if (in->peer == NULL) {
        reject(in, REJECTION_MALFORMED,
               status == ERR_UNSUPPORTED_VERSION
                   ? FRAME_MAGIC_MISSING
                   : "its first frame is not a peer's HELLO: clients must use another port");
        return;
    }
    LOG_LIMITED(&rpc->log_limit, env_now_ms(rpc->options.env), env_stream_peer(in->stream),
                rpc->options.logger, LOG_WARN, "closing a peer connection that sent no valid frame",
                "from=%s peer=%u cause=%s", env_stream_peer(in->stream), in->peer->id, error_name(status));
    inbound_close(in);
}

static void on_read(void *data, ssize_t n)
{
    struct inbound *in = data;
    struct error error;
    if (n < 0) {
        on_disconnected(in, (int)n);
        return;
    }
    /* The CA may sign the certificates of clients too. Their holders must not reach the parser. */
    if (in->peer == NULL && security_check_identity(in->rpc, in->stream, 0, &error) != 0) {
        reject(in, REJECTION_CERTIFICATE, error.message);
        return;
    }
    if (in->peer != NULL && !in->peer->blocked)
        in->peer->received_ms = env_now_ms(in->rpc->options.env);
    frame_reader_filled(&in->reader, (size_t)n);
    int rv = read_frames(in);
    if (rv == 0) {
        frame_reader_settle(&in->reader);
        report_progress(in);
    } else if (rv != ERR_CLOSED) {
        on_invalid_frame(in, rv);
    }
}

static const struct env_stream_callbacks stream_callbacks = {.alloc = on_alloc, .read = on_read};

/* ---- TLS or plain text ---- */

static void start_tls(struct inbound *in)
{
    if (in->rpc->options.security == PEER_SECURITY_OFF) {
        reject(in, REJECTION_TLS_OFF,
               "it uses TLS, but this node has peer-security off: give this node its credentials and set "
               "accept, prefer or require");
        return;
    }
    struct tls_context *context = keyring_peer_context(in->rpc->options.keyring);
    in->credentials = context;
    in->stream = tls_stream_wrap(context, TLS_ACCEPT, in->stream, in->prefix, sizeof in->prefix);
    env_stream_read_start(in->stream, &stream_callbacks, in);
}

static void start_plaintext(struct inbound *in)
{
    unsigned char *into;
    size_t size;
    if (in->rpc->options.security == PEER_SECURITY_REQUIRE) {
        reject(
            in, REJECTION_PLAINTEXT,
            "it uses plain text, but this node has peer-security require: if it is a node of this cluster, "
            "set prefer or require there");
        return;
    }
    frame_reader_space(&in->reader, &into, &size);
    ASSERT(size >= sizeof in->prefix);
    memcpy(into, in->prefix, sizeof in->prefix);
    frame_reader_filled(&in->reader, sizeof in->prefix);
    env_stream_read_start(in->stream, &stream_callbacks, in);
}

static void on_prefix_alloc(void *data, unsigned char **into, size_t *size)
{
    struct inbound *in = data;
    *into = in->prefix + in->prefix_size;
    *size = sizeof in->prefix - in->prefix_size;
}

static void on_prefix_read(void *data, ssize_t n)
{
    struct inbound *in = data;
    if (n < 0) {
        on_disconnected(in, (int)n);
        return;
    }
    in->prefix_size += (size_t)n;
    if (in->prefix_size < sizeof in->prefix)
        return;
    env_stream_read_stop(in->stream);
    if (memcmp(in->prefix, tls_prefix, sizeof tls_prefix) == 0)
        start_tls(in);
    else
        start_plaintext(in);
}

static const struct env_stream_callbacks prefix_callbacks = {.alloc = on_prefix_alloc,
                                                             .read = on_prefix_read};

/* ---- accepting ---- */

static void on_handshake_timeout(struct env_timer *timer)
{
    reject(container_of(timer, struct inbound, handshake_timer), REJECTION_TIMEOUT, NULL);
}

/* Returns the pending handshake to close in favour of `newest`, which may be `newest` itself. Connections
 * from the address of a peer go last, so no other host can evict them. Next, a host displaces its own
 * connections first. Among equals the oldest goes, because a real peer finishes quickly. */
static struct inbound *choose_eviction(struct inbound *newest)
{
    struct inbound *chosen = NULL;
    unsigned chosen_rank = 0;
    LIST_FOR_EACH (node, &newest->rpc->inbounds) {
        struct inbound *in = LIST_ITEM(node, struct inbound, node);
        if (in->peer != NULL)
            continue;
        bool is_same_host = in != newest && strcmp(in->remote_host, newest->remote_host) == 0;
        unsigned rank = (in->is_from_peer_host ? 0u : 2u) + is_same_host;
        if (chosen == NULL || rank > chosen_rank) {
            chosen = in;
            chosen_rank = rank;
        }
    }
    return chosen;
}

void inbound_accept(struct rpc *rpc, struct env_stream *stream, bool is_tunnel)
{
    struct inbound *in = memory_zalloc(sizeof *in);
    in->rpc = rpc;
    in->stream = stream;
    stream_remote_host(stream, in->remote_host);
    in->is_from_peer_host = is_tunnel || security_is_peer_host(rpc, in->remote_host);
    frame_reader_init(&in->reader, NULL, native_frame_end, HANDSHAKE_FRAME_SIZE_MAX);
    list_push(&rpc->inbounds, &in->node);
    rpc->open_streams++;
    rpc->handshakes++;
    env_timer_start(rpc->options.env, &in->handshake_timer, HANDSHAKE_TIMEOUT_MS * NS_PER_MS,
                    on_handshake_timeout);
    env_stream_read_start(stream, &prefix_callbacks, in);
    if (!limit_admits_up_to(rpc->options.env, LIMIT_PEER_HANDSHAKES, rpc->options.handshakes_max,
                            rpc->handshakes))
        reject(choose_eviction(in), REJECTION_EVICTED, NULL);
}
