/* The outbound connection to one peer:
 *
 *   DOWN -> CONNECTING -> [SECURING ->] HANDSHAKING -> UP
 *
 * SECURING is the TLS handshake and the check of the peer's identity, and HANDSHAKING is the exchange of
 * HELLO. An error or a timeout leads from every state back to DOWN. A tunnel takes the place of the TCP
 * connection if route.c decides so, and skips CONNECTING. */
#include "node/rpc/idle_links.h"
#include "node/rpc/internal.h"
#include "node/rpc/siblings.h"
#include "proto/node_id.h"
#include "proto/util/backoff.h"
#include "proto/util/units.h"
#include "proto/version.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    BACKOFF_MIN_MS = 10,
    BACKOFF_MAX_MS = 500,
    CONNECT_TIMEOUT_MS = 2000, /* Applies to each address, and excludes name resolution. */
    /* Delay before the first warning, because the nodes of a cluster do not all start at the same time. */
    UNREACHABLE_LOG_DELAY_MS = 5000,
    UNREACHABLE_LOG_INTERVAL_MS = 30000,
    HANDSHAKE_TIMEOUT_MS = 2000,
    REFRESH_INTERVAL_MS = 50,
    PING_TIMEOUT_MS = 3000, /* Detects a half-open connection. */
    GUEST_EXPIRY_MS = 60000,
    /* These take much longer than a peer needs to notice that this node's previous process is gone. */
    DUPLICATE_REJECTIONS_MAX = 20,
};

/* The correlation id of the last ping in a tunnel. */
static const uint64_t drain_correlation = UINT64_MAX;

static void peer_connect(struct rpc_peer *p);
static void on_timer(struct env_timer *timer);

static struct env *env_of(const struct rpc_peer *p)
{
    return p->rpc->options.env;
}

static void timer_start(struct rpc_peer *p, uint64_t delay_ms)
{
    env_timer_start(env_of(p), &p->timer, delay_ms * NS_PER_MS, on_timer);
}

/* ---- queries ---- */

bool rpc_peer_is_up(const struct rpc *rpc, uint32_t node_id)
{
    return peer_is_up(peer_find(rpc, node_id));
}

uint64_t rpc_peer_session(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL ? p->session : 0;
}

bool rpc_session_has_ended(const struct rpc *rpc, uint32_t node_id, uint64_t session)
{
    if (node_id == rpc->options.node_id)
        return session != rpc->session;
    /* An unknown session can belong to a new process. That holds even while the link is up, because the link
     * to a crashed host stays up until it times out. */
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL ? session == p->ended_session : peer_is_retired(rpc, node_id);
}

struct rpc_node_status rpc_peer_status(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL
               ? p->status
               : (struct rpc_node_status){.is_stopping = node_id == rpc->options.node_id && rpc->is_stopping};
}

void rpc_block_peers(struct rpc *rpc, const uint32_t *node_ids, unsigned count)
{
    LIST_FOR_EACH (node, &rpc->peers) {
        struct rpc_peer *p = LIST_ITEM(node, struct rpc_peer, node);
        p->blocked = false;
        for (unsigned i = 0; i < count; i++)
            p->blocked |=
                node_ids[i] == host_of_node(p->id) && !nodes_share_host(p->id, rpc->options.node_id);
        if (p->blocked)
            peer_drop_unflushed(p);
    }
}

/* ---- disconnecting ---- */

void peer_stream_closed(void *data)
{
    struct rpc_peer *p = data;
    struct rpc *rpc = p->rpc;
    p->open_streams--;
    peer_free_if_unused(p);
    rpc_stream_closed(rpc);
}

/* Works like peer_is_up, but ignores rpc_block_peers. */
static bool counts_as_up(const struct rpc_peer *p)
{
    return p->state == PEER_UP || p->handover != HANDOVER_NONE;
}

static void close_stream(struct rpc_peer *p)
{
    struct env_stream *stream = p->stream;
    p->state = PEER_DOWN;
    p->stream = NULL;
    p->credentials = NULL;
    p->relay = 0;
    env_timer_stop(env_of(p), &p->timer);
    frame_reader_close(&p->reader);
    if (stream != NULL)
        env_stream_close(stream, peer_stream_closed, p);
}

void peer_disconnect(struct rpc_peer *p)
{
    bool was_up = counts_as_up(p);
    p->handover = HANDOVER_NONE;
    peer_drop_unflushed(p);
    close_stream(p);
    if (!was_up)
        return;
    liveness_peer_lost(p);
    request_fail_sent(p, p->rpc->closing ? ERR_CANCELED : ERR_CONNECTION_LOST);
    NOTIFY_OBSERVERS(p->rpc, peer_changed, p->id, false);
    route_link_lost(p);
}

void peer_next_target(struct rpc_peer *p)
{
    if (is_sibling(p->rpc, p->id))
        return;
    do
        p->target = (p->target + 1) % TARGET_COUNT;
    while (p->target != TARGET_KNOWN && peer_target(p)->host == NULL);
}

static void retry_later(struct rpc_peer *p)
{
    peer_next_target(p);
    route_await_response(p);
    timer_start(p, p->backoff_ms);
    p->backoff_ms = backoff_next(BACKOFF_MIN_MS, BACKOFF_MAX_MS, p->backoff_ms);
}

/* A node sends nothing to a connection whose use of TLS it rejects, so this side can only name the likely
 * cause. */
static const char *explain_failure(const struct rpc_peer *p, int status)
{
    if (status == ERR_NOT_FOUND)
        return "name resolution failed";
    if (status == ERR_TLS)
        return "TLS failed: if the peer has peer-security off, set accept there first; otherwise compare the "
               "credentials";
    if (p->state == PEER_HANDSHAKING && p->credentials == NULL &&
        (status == ERR_CLOSED || status == ERR_CONNECTION_LOST))
        return "the peer closed the plain-text connection: if it has peer-security require, set prefer or "
               "require on this node";
    return error_text(status);
}

/* Logs, at a limited rate, why attempts to connect keep failing. `stage` is where this one failed. */
static void log_unreachable(struct rpc_peer *p, int status, const char *stage)
{
    uint64_t now_ms = env_now_ms(env_of(p));
    if (p->unreachable_log_ms == 0) {
        p->down_since_ms = now_ms;
        p->unreachable_log_ms = now_ms + UNREACHABLE_LOG_DELAY_MS;
    }
    if (now_ms < p->unreachable_log_ms)
        return;
    p->unreachable_log_ms = now_ms + UNREACHABLE_LOG_INTERVAL_MS;
    /* Core 0 names every port that it cannot reach, because a firewall may block only the further ones. */
    LOG(p->rpc->options.logger, core_of_node(p->rpc->options.node_id) == 0 ? LOG_WARN : LOG_DEBUG,
        "peer is unreachable", "peer=%u host=%s port=%u for_s=%" PRIu64 " at=%s reason=\"%s\"", p->id,
        peer_target(p)->host, peer_target(p)->port, (now_ms - p->down_since_ms) / 1000, stage,
        explain_failure(p, status));
}

/* The first reconnect is immediate, because a refused connection shows that the peer's process is dead and
 * not just slow. A peer that repeatedly disconnects right after the handshake gets the usual backoff. */
void peer_fail(struct rpc_peer *p, int status, const char *stage)
{
    uint64_t now_ms = env_now_ms(env_of(p));
    bool was_up = counts_as_up(p);
    LOG(p->rpc->options.logger, link_log_level(p->rpc->options.node_id, p->id, was_up ? LOG_WARN : LOG_DEBUG),
        "peer link down", "peer=%u at=%s cause=%s", p->id, stage, error_name(status));
    if (status != ERR_UNSUPPORTED_VERSION)
        p->max_feature_level = 0;
    log_unreachable(p, status, stage);
    route_connection_failed(p, status);
    peer_disconnect(p);
    p->suspect = p->suspect || was_up;
    if (was_up && now_ms >= p->immediate_reconnect_ms) {
        p->immediate_reconnect_ms = now_ms + BACKOFF_MAX_MS;
        p->backoff_ms = BACKOFF_MIN_MS;
        peer_connect(p);
    } else {
        retry_later(p);
    }
}

void peer_connect_anew(struct rpc_peer *p)
{
    peer_disconnect(p);
    p->backoff_ms = BACKOFF_MIN_MS;
    peer_connect(p);
}

void peer_reconnect(struct rpc_peer *p)
{
    p->suspect = true; /* The peer may exit just now. */
    peer_connect_anew(p);
}

/* ---- handshake and pings ---- */

static void send_hello(struct rpc_peer *p)
{
    const struct rpc *rpc = p->rpc;
    Flotilla__PeerHello hello = FLOTILLA__PEER_HELLO__INIT;
    hello.min_version = hello.max_version = PEER_PROTOCOL_VERSION;
    hello.cluster_id = rpc->cluster_id;
    hello.founding_id = rpc->founding_id;
    hello.node_id = rpc->options.node_id;
    hello.to_node_id = p->id;
    hello.session = rpc->session;
    hello.software = (char *)version_of_node;
    hello.min_feature_level = rpc->feature_levels.min;
    hello.max_feature_level = rpc->feature_levels.max;
    if (rpc->address.host != NULL) {
        hello.host = rpc->address.host;
        hello.port = rpc->address.port;
        hello.address_version = rpc->address_version;
    }
    hello.directory_id = rpc->generation.directory_id;
    hello.generation = rpc->generation.count;
    hello.claim = claim_of_self(rpc);
    hello.duplicate_rejections = p->duplicate_rejections;
    hello.seeks_cluster_id = claim_seeks_cluster_id(rpc);
    hello.restore_id = rpc->restore.id;
    hello.restore_version = rpc->restore.version;
    hello.to_address_version = p->address_version;
    hello.to_address_has_failed = p->relay == 0 && p->target != TARGET_KNOWN;
    if (is_sibling(rpc, p->id))
        hello.sibling_key =
            (ProtobufCBinaryData){SIBLING_KEY_SIZE, (uint8_t *)siblings_key(rpc->options.siblings)};
    p->state = PEER_HANDSHAKING;
    p->last_ping_ms = env_now_ms(env_of(p));
    peer_write_now(p, FRAME_PEER_HELLO, 1, &hello.base);
}

static void log_tls_failure(struct rpc_peer *p, const char *reason)
{
    struct rpc *rpc = p->rpc;
    char quoted[512];
    LOG_LIMITED(&rpc->log_limit, env_now_ms(env_of(p)), env_stream_peer(p->stream), rpc->options.logger,
                LOG_ERROR, "cannot secure the link to a peer", "peer=%u host=%s port=%u reason=%s", p->id,
                peer_target(p)->host, peer_target(p)->port, logger_quote(quoted, sizeof quoted, reason));
}

struct tls_wait {
    struct env_write req; /* Its `data` is the stream. */
    struct rpc_peer *peer;
};

static void on_tls_established(struct env_write *req, int status)
{
    struct tls_wait *wait = container_of(req, struct tls_wait, req);
    struct rpc_peer *p = wait->peer;
    bool is_current = req->data == p->stream;
    struct error error;
    free(wait);
    if (!is_current || status != 0)
        return; /* The read callback handles a failed handshake. */
    if (security_check_identity(p->rpc, p->stream, p->id, &error) == 0) {
        send_hello(p);
        return;
    }
    log_tls_failure(p, error.message);
    p->backoff_ms = BACKOFF_MAX_MS;
    peer_fail(p, ERR_NODE_MISMATCH, "tls");
}

/* HELLO contains the session, so it must wait until the peer's identity is checked. An empty write completes
 * when the TLS handshake has finished. */
static void await_tls(struct rpc_peer *p)
{
    struct tls_wait *wait = memory_alloc(sizeof *wait);
    p->state = PEER_SECURING;
    *wait = (struct tls_wait){.req.data = p->stream, .peer = p};
    if (env_stream_write(p->stream, &wait->req, NULL, 0, on_tls_established) != 0)
        free(wait); /* The read callback handles a broken stream. */
}

static void log_rejection(struct rpc_peer *p, const char *reason)
{
    struct rpc *rpc = p->rpc;
    char quoted[256];
    LOG_LIMITED(&rpc->log_limit, env_now_ms(env_of(p)), env_stream_peer(p->stream), rpc->options.logger,
                LOG_ERROR, "rejected a peer", "from=%s reason=%s", env_stream_peer(p->stream),
                logger_quote(quoted, sizeof quoted, reason));
}

/* Returns true if the peer's feature levels overlap ours; otherwise fails the link. This node's range may
 * have shrunk since it sent its HELLO. */
static bool accept_feature_levels(struct rpc_peer *p, const Flotilla__PeerHelloResponse *r)
{
    struct rpc *rpc = p->rpc;
    struct error error;
    int status = rpc_check_feature_levels(rpc, p->id, r->min_feature_level, r->max_feature_level, &error);
    if (status == 0)
        return true;
    log_rejection(p, error.message);
    p->backoff_ms = BACKOFF_MAX_MS;
    peer_fail(p, status, "hello");
    return false;
}

/* Of two processes with one id, only the one that no peer has ever accepted gives up. An outdated
 * one retries once, because the peer reports it only then (claim_note_rival). */
static void report_expulsion(struct rpc_peer *p, const Flotilla__PeerHelloResponse *r)
{
    p->duplicate_rejections = r->is_duplicate ? p->duplicate_rejections + 1 : 0;
    const bool is_outdated = r->is_outdated && p->duplicate_rejections != 1;

    if (r->error == ERR_NODE_RETIRED)
        NOTIFY_OBSERVERS(p->rpc, expelled, ERR_NODE_RETIRED, r->message);
    else if (is_outdated || (p->duplicate_rejections >= DUPLICATE_REJECTIONS_MAX && !p->rpc->was_accepted))
        NOTIFY_OBSERVERS(p->rpc, expelled, ERR_NODE_MISMATCH, r->message);
    else if (r->is_superseded)
        NOTIFY_OBSERVERS(p->rpc, expelled, ERR_FENCED_MEMBER, r->message);
}

static void start_link(struct rpc_peer *p, const Flotilla__PeerHelloResponse *r)
{
    struct rpc *rpc = p->rpc;
    bool restarted = p->session != r->session;
    bool was_up = p->handover != HANDOVER_NONE;
    if (restarted)
        p->ended_session = p->session;
    else if (p->ended_session == r->session)
        p->ended_session = 0; /* A firewall, not an exit, had rejected the connection. */
    p->session = r->session;
    p->founding_id = r->founding_id;
    p->state = PEER_UP;
    rpc->was_accepted = true;
    p->handover = HANDOVER_NONE;
    if (p->relay == 0) /* A tunnel proves nothing about an address. */
        peer_learn_address(p, r);
    p->unreachable_log_ms = 0;
    p->suspect = false;
    p->last_response_ms = env_now_ms(env_of(p));
    timer_start(p, PING_INTERVAL_MS);
    LOG(rpc->options.logger, link_log_level(p->rpc->options.node_id, p->id, LOG_INFO), "peer link up",
        "peer=%u host=%s port=%u encrypted=%s relay=%u", p->id, peer_target(p)->host, peer_target(p)->port,
        p->credentials != NULL ? "yes" : "no", p->relay);
    route_link_up(p);
    if (was_up) {
        peer_resume_output(p);
        return;
    }
    inbound_close_other_session(p);
    request_report_lost_responses(p);
    peer_send_addresses(p);
    if (restarted)
        NOTIFY_OBSERVERS(rpc, peer_restarted, p->id);
    NOTIFY_OBSERVERS(rpc, peer_changed, p->id, true);
}

static void on_hello_response(struct rpc_peer *p, const struct frame *frame)
{
    struct rpc *rpc = p->rpc;
    bool is_direct = p->relay == 0;
    const Flotilla__PeerHelloResponse *r = rpc_unpack(rpc, &flotilla__peer_hello_response__descriptor, frame);
    if (r == NULL) {
        peer_fail(p, ERR_PROTOCOL, "hello");
        return;
    }
    p->min_feature_level = r->min_feature_level;
    p->max_feature_level = r->max_feature_level;
    if (r->error == ERR_CLUSTER_MISMATCH && r->cluster_id[0] != '\0' && claim_seeks_cluster_id(rpc)) {
        NOTIFY_OBSERVERS(rpc, expelled, ERR_CLUSTER_MISMATCH, r->cluster_id);
        peer_fail(p, ERR_CLUSTER_MISMATCH, "hello");
        route_hello_rejected(p, is_direct);
        return;
    }
    if (r->error != 0 || r->node_id != p->id) {
        char quoted[256];
        LOG_LIMITED(
            &rpc->log_limit, env_now_ms(env_of(p)), env_stream_peer(p->stream), rpc->options.logger,
            LOG_ERROR, "peer rejected the connection", "peer=%u host=%s port=%u reason=%s", p->id,
            peer_target(p)->host, peer_target(p)->port,
            logger_quote(quoted, sizeof quoted, r->error ? r->message : "responded with another node id"));
        report_expulsion(p, r);
        p->backoff_ms = BACKOFF_MAX_MS;
        peer_fail(p, r->error ? (int)r->error : ERR_NODE_MISMATCH, "hello");
        route_hello_rejected(p, is_direct);
        return;
    }
    if (founding_differs(rpc, r->founding_id)) { /* This node has learned its own since its HELLO. */
        peer_fail(p, ERR_CLUSTER_MISMATCH, "hello");
        route_hello_rejected(p, is_direct);
        return;
    }
    if (peer_has_switched(rpc, (struct rpc_restore){r->restore_id, r->restore_version})) {
        peer_fail(p, ERR_SHUTTING_DOWN, "hello");
        route_hello_rejected(p, is_direct);
        return;
    }
    if (!claim_is_valid(rpc, p->id, r->claim, r->host, r->port)) {
        log_rejection(p, "it has an empty data directory, and the id of a member at another address");
        p->backoff_ms = BACKOFF_MAX_MS;
        peer_fail(p, ERR_NODE_MISMATCH, "hello");
        route_hello_rejected(p, is_direct);
        return;
    }
    if (!accept_feature_levels(p, r)) {
        route_hello_rejected(p, is_direct);
        return;
    }
    if (p->handover != HANDOVER_NONE && p->session != r->session)
        peer_fail(p, ERR_CONNECTION_LOST, "hello"); /* The held frames are for the previous process. */
    else
        start_link(p, r);
}

static void send_ping(struct rpc_peer *p)
{
    p->last_ping_ms = env_now_ms(env_of(p));
    route_await_response(p);
    peer_send(p, &(struct rpc_message){.type = FRAME_PEER_PING, .correlation = KEEPALIVE_CORRELATION});
    timer_start(p, PING_INTERVAL_MS);
}

/* All idle links of a node are pinged in one loop iteration. Only a response postpones a ping, so a lost one
 * is followed up at the usual rate. */
static void postpone_ping(struct rpc_peer *p)
{
    uint64_t phase_ms =
        (env_now_ms(env_of(p)) + p->rpc->session % IDLE_PING_INTERVAL_MS) % IDLE_PING_INTERVAL_MS;
    timer_start(p, IDLE_PING_INTERVAL_MS - phase_ms);
}

void rpc_set_link_idle(struct rpc *rpc, uint32_t node_id, bool is_idle)
{
    struct rpc_peer *p = peer_find(rpc, node_id);
    if (p == NULL || p->is_idle == is_idle)
        return;
    p->is_idle = is_idle;
    if (!is_idle && p->state == PEER_UP && p->handover == HANDOVER_NONE)
        timer_start(p, 0);
}

/* These pings leave the peers' timers alone, which detect half-open connections. */
void rpc_refresh_status(struct rpc *rpc)
{
    uint64_t now_ns = env_now_ns(rpc->options.env);
    if (now_ns < rpc->next_refresh_ns)
        return;
    rpc->next_refresh_ns = now_ns + REFRESH_INTERVAL_MS * NS_PER_MS;
    LIST_FOR_EACH (node, &rpc->peers) {
        struct rpc_peer *p = LIST_ITEM(node, struct rpc_peer, node);
        if (!p->is_idle) /* It shares no partition with this node. */
            peer_send(p,
                      &(struct rpc_message){.type = FRAME_PEER_PING, .correlation = KEEPALIVE_CORRELATION});
    }
}

void peer_leave_tunnel(struct rpc_peer *p)
{
    p->handover = HANDOVER_DRAINING;
    peer_write_now(p, FRAME_PEER_PING, drain_correlation, NULL);
}

static void on_ping_response(struct rpc_peer *p, const struct frame *frame)
{
    route_peer_responded(p);
    if (frame->head.correlation == PROGRESS_CORRELATION)
        return;
    p->last_response_ms = env_now_ms(env_of(p));
    if (frame->head.correlation == drain_correlation && p->handover == HANDOVER_DRAINING) {
        p->handover = HANDOVER_CONNECTING;
        close_stream(p);
        peer_connect(p);
        return;
    }
    if (frame->head.correlation == RIVAL_CORRELATION) {
        claim_confirm_rival(p);
        return;
    }
    liveness_peer_responded(p, frame->head.correlation);
    if (frame->head.correlation != KEEPALIVE_CORRELATION)
        return;
    const Flotilla__PeerPingResponse *r =
        rpc_unpack(p->rpc, &flotilla__peer_ping_response__descriptor, frame);
    p->status.disk_is_full = r != NULL && r->disk_is_full;
    p->status.disk_space = r != NULL ? r->disk_space : 0;
    p->status.disk_bytes = r != NULL ? r->disk_bytes : 0;
    p->status.disk_used_bytes = r != NULL ? r->disk_used_bytes : 0;
    p->status.disk_latency_us = r != NULL ? r->disk_latency_us : 0;
    p->status.disk_is_slow = r != NULL && r->disk_is_slow;
    p->status.loading_groups = r != NULL ? r->loading_groups : 0;
    p->status.is_stopping = r != NULL && r->is_stopping;
    if (p->is_idle && p->handover == HANDOVER_NONE)
        postpone_ping(p);
    if (r == NULL)
        return;
    p->founding_id = r->founding_id;
    if (founding_differs(p->rpc, p->founding_id)) {
        founding_check_peer(p);
        return;
    }

    p->stand_in_session = r->stands_in ? p->session : 0;
    peer_learn_generation(p, (struct generation){r->directory_id, r->generation});
}

/* ---- the stream ---- */

/* Returns 0, or the error for which the link must be closed. A failed handshake closes the reader, which ends
 * the loop. */
static int read_frames(struct rpc_peer *p)
{
    struct frame frame;
    int rv;
    while ((rv = native_frame_next(&p->reader, &frame)) == 1) {
        if (frame.head.type == FRAME_PEER_HELLO && p->state == PEER_HANDSHAKING)
            on_hello_response(p, &frame);
        else if (frame.head.type == FRAME_PEER_PING && p->state == PEER_UP)
            on_ping_response(p, &frame);
        slice_unref(&frame.payload);
    }
    return rv;
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct rpc_peer *p = data;
    frame_reader_space(&p->reader, into, size);
}

static void on_read(void *data, ssize_t n)
{
    struct rpc_peer *p = data;
    /* A peer that exits also breaks a handshake, so only a failure that persists is logged. */
    if (n == ERR_TLS && p->backoff_ms == BACKOFF_MAX_MS)
        log_tls_failure(p, tls_stream_failure(p->stream));
    if (n < 0) {
        peer_fail(p, (int)n, "read");
        return;
    }
    if (p->state == PEER_SECURING) {
        peer_fail(p, ERR_PROTOCOL, "tls"); /* A real peer sends nothing before it has received HELLO. */
        return;
    }
    if (p->blocked)
        return;
    frame_reader_filled(&p->reader, (size_t)n);
    int rv = read_frames(p);
    if (rv == ERR_UNSUPPORTED_VERSION)
        log_rejection(p, FRAME_MAGIC_MISSING);
    if (rv == 0)
        frame_reader_settle(&p->reader);
    else
        peer_fail(p, rv, "read");
}

static const struct env_stream_callbacks stream_callbacks = {.alloc = on_alloc, .read = on_read};

static void start_handshake(struct rpc_peer *p)
{
    const struct rpc_options *options = &p->rpc->options;
    bool uses_tls = options->security >= PEER_SECURITY_PREFER;
    if (uses_tls) {
        struct tls_context *context = keyring_peer_context(options->keyring);
        p->credentials = context;
        p->stream = tls_stream_wrap(context, TLS_CONNECT, p->stream, NULL, 0);
    }
    timer_start(p, HANDSHAKE_TIMEOUT_MS);
    env_stream_read_start(p->stream, &stream_callbacks, p);
    if (uses_tls)
        await_tls(p);
    else
        send_hello(p);
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    struct rpc_peer *p = data;
    if (stream != p->stream)
        return; /* The stream was closed during the connect. */
    if (status == 0) {
        stream_remote_host(p->stream, p->remote_host);
        start_handshake(p);
        return;
    }
    bool is_dead = status == ERR_CONNECTION_REFUSED && p->suspect && !p->blocked && p->target == TARGET_KNOWN;
    peer_fail(p, status, "connect");
    if (is_dead)
        route_confirm_exit(p);
}

void peer_report_dead(struct rpc_peer *p)
{
    p->suspect = false;
    p->ended_session = p->session;
    LOG(p->rpc->options.logger, link_log_level(p->rpc->options.node_id, p->id, LOG_WARN),
        "peer process is dead", "peer=%u", p->id);
    NOTIFY_OBSERVERS(p->rpc, peer_dead, p->id);
}

static void peer_connect(struct rpc_peer *p)
{
    env_timer_stop(env_of(p), &p->timer);
    route_await_response(p);
    bool has_stopped = is_sibling(p->rpc, p->id) && !peer_locate_sibling(p);
    int rv = has_stopped ? ERR_CONNECTION_REFUSED
                         : env_connect(env_of(p), peer_target(p)->host, peer_target(p)->port,
                                       CONNECT_TIMEOUT_MS * NS_PER_MS, &p->stream, on_connected, p);
    if (rv != 0) {
        p->stream = NULL;
        log_unreachable(p, rv, "connect");
        route_connection_failed(p, rv);
        peer_disconnect(p);
        retry_later(p);
        if (has_stopped && p->suspect && !p->blocked)
            peer_report_dead(p);
        return;
    }
    p->state = PEER_CONNECTING;
    p->open_streams++;
    p->rpc->open_streams++;
}

void peer_connect_through(struct rpc_peer *p, uint32_t relay)
{
    p->suspect = p->suspect || counts_as_up(p);
    peer_disconnect(p);
    if (relay == 0) {
        peer_connect(p);
        return;
    }
    p->relay = relay;
    p->stream = tunnel_open(p->rpc, relay, p->id);
    p->open_streams++;
    p->rpc->open_streams++;
    start_handshake(p);
}

static bool is_expired_guest(const struct rpc_peer *p)
{
    const struct tls_context *credentials;
    return p->is_guest && p->state == PEER_DOWN &&
           env_now_ms(env_of(p)) - p->down_since_ms > GUEST_EXPIRY_MS &&
           inbound_stream(p, &credentials) == NULL;
}

/* Also counts the ping intervals, which last longer while this node is stalled or starved of CPU time. A
 * link that it dropped for its own delay would wake all Raft groups, and so add to the load. */
static bool has_timed_out(struct rpc_peer *p)
{
    p->unanswered_pings = p->last_response_ms >= p->last_ping_ms ? 0 : p->unanswered_pings + 1;
    return env_now_ms(env_of(p)) - p->last_response_ms > PING_TIMEOUT_MS &&
           p->unanswered_pings >= PING_TIMEOUT_MS / PING_INTERVAL_MS - 1;
}

static void on_timer(struct env_timer *timer)
{
    struct rpc_peer *p = container_of(timer, struct rpc_peer, timer);
    if (is_expired_guest(p))
        peer_remove(p);
    else if (p->state == PEER_DOWN)
        peer_connect(p);
    else if (p->state != PEER_UP)
        peer_fail(p, ERR_TIMED_OUT, "hello");
    else if (has_timed_out(p))
        peer_fail(p, ERR_TIMED_OUT, "ping");
    else
        send_ping(p);
}

void peer_suspect(struct rpc_peer *p)
{
    p->suspect = true;
    if (p->state == PEER_DOWN)
        peer_connect(p);
}
