/* The connection of a joining node: connect, secure, send the request, read the response, close. */
#include "node/rpc/internal.h"
#include "node/rpc/join.h"
#include "proto/util/units.h"
#include <stdio.h>

enum {
    CONNECT_TIMEOUT_MS = 2000,
    RESPONSE_TIMEOUT_MS = 4500,    /* The member waits 3 s for the controller, and closes after 5 s. */
    RESPONSE_SIZE_MAX = 64 * 1024, /* The longest addresses of the largest cluster fit. */
};

static uint16_t frame_type_of(const struct rpc_join_request *req)
{
    return req->is_probe ? FRAME_PEER_PING : FRAME_PEER_JOIN;
}

static void on_closed(void *data)
{
    struct rpc_join_request *req = data;
    frame_reader_close(&req->reader);
    req->cb(req, req->error.code);
}

static void on_not_started(struct env_timer *timer)
{
    on_closed(container_of(timer, struct rpc_join_request, timer));
}

static void finish(struct rpc_join_request *req, int status, const char *reason)
{
    if (req->is_finished)
        return;
    req->is_finished = true;
    if (status != 0)
        error_set(&req->error, status, "%s", reason);
    env_timer_stop(req->env, &req->timer);
    if (req->stream != NULL)
        env_stream_close(req->stream, on_closed, req);
    else
        env_timer_start(req->env, &req->timer, 0, on_not_started);
}

static void on_timeout(struct env_timer *timer)
{
    finish(container_of(timer, struct rpc_join_request, timer), ERR_TIMED_OUT, "it does not respond");
}

/* ---- sending ---- */

static void on_written(struct env_write *write, int status)
{
    (void)write;
    (void)status; /* The read callback handles a broken stream. */
}

static void send_request(struct rpc_join_request *req)
{
    size_t size = protobuf_c_message_get_packed_size(req->header);
    struct buf *b = buf_create(FRAME_HEAD_SIZE + size);
    frame_head_encode(b->data, frame_type_of(req), 0, 1, size, 0);
    protobuf_c_message_pack(req->header, b->data + FRAME_HEAD_SIZE);
    req->frame = (struct slice){b, b->data, FRAME_HEAD_SIZE + size};
    req->is_sent = true;
    if (env_stream_write(req->stream, &req->write, &req->frame, 1, on_written) != 0)
        buf_unref(b);
}

static void on_tls_established(struct env_write *write, int status)
{
    struct rpc_join_request *req = container_of(write, struct rpc_join_request, tls_wait);
    if (status != 0 || req->is_finished)
        return;
    /* The CA may sign the certificates of clients too. Their holders must not pose as the cluster. */
    if (tls_stream_used_psk(req->stream) || security_certified_node(req->stream, req->cluster_id) != 0)
        send_request(req);
    else
        finish(req, ERR_TLS,
               "its certificate does not name a node of the cluster in this node's certificate");
}

/* ---- receiving ---- */

/* A node sends nothing to a connection that it does not accept, so this side can only name likely causes. */
static void on_broken(struct rpc_join_request *req, int status)
{
    struct error error;
    if (req->credentials != NULL && status == ERR_TLS)
        error_set(
            &error, status,
            "TLS failed (%s): this node needs the cluster's peer-secret-file or a certificate of its CA, "
            "and neither if the cluster has peer-security off",
            tls_stream_failure(req->stream));
    else
        error_set(
            &error, status,
            "it closed the connection; its log has the reason. Check that this is a peer port, that the "
            "node runs this version, and that this node has the cluster's %s",
            req->credentials != NULL ? "peer-security" : "peer-secret-file or certificate, if it uses one");
    finish(req, status, error.message);
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct rpc_join_request *req = data;
    frame_reader_space(&req->reader, into, size);
}

static void on_read(void *data, ssize_t n)
{
    struct rpc_join_request *req = data;
    struct frame frame;
    if (n < 0) {
        on_broken(req, (int)n);
        return;
    }
    frame_reader_filled(&req->reader, (size_t)n);
    int rv = req->is_sent ? native_frame_next(&req->reader, &frame) : ERR_PROTOCOL;
    if (rv == 0) {
        frame_reader_settle(&req->reader);
        return;
    }
    if (rv == 1 && frame.head.type == frame_type_of(req))
        req->response =
            protobuf_c_message_unpack(req->response_type, NULL, frame.head.header_length, frame.header);
    if (rv == 1)
        slice_unref(&frame.payload);
    if (req->response != NULL)
        finish(req, 0, "");
    else if (rv == ERR_UNSUPPORTED_VERSION)
        finish(req, rv, FRAME_MAGIC_MISSING);
    else
        finish(req, ERR_PROTOCOL, "this is not the peer port of a Flotilla node");
}

/* ---- connecting ---- */

static const struct env_stream_callbacks stream_callbacks = {.alloc = on_alloc, .read = on_read};

static void on_connected(void *data, struct env_stream *stream, int status)
{
    struct rpc_join_request *req = data;
    if (req->is_finished)
        return;
    if (status != 0) {
        finish(req, status, status == ERR_NOT_FOUND ? "name resolution failed" : error_text(status));
        return;
    }
    req->was_connected = true;
    env_timer_start(req->env, &req->timer, RESPONSE_TIMEOUT_MS * NS_PER_MS, on_timeout);
    if (req->credentials != NULL)
        req->stream = tls_stream_wrap(req->credentials, TLS_CONNECT, stream, NULL, 0);
    env_stream_read_start(req->stream, &stream_callbacks, req);
    if (req->credentials == NULL)
        send_request(req);
    else /* An empty write completes when the TLS handshake has finished. */
        (void)env_stream_write(req->stream, &req->tls_wait, NULL, 0, on_tls_established);
}

void rpc_join_send(struct rpc_join_request *req, const struct address *member,
                   void (*cb)(struct rpc_join_request *req, int status))
{
    req->cb = cb;
    req->response = NULL;
    error_clear(&req->error);
    req->was_connected = req->is_sent = req->is_finished = false;
    frame_reader_init(&req->reader, NULL, native_frame_end, RESPONSE_SIZE_MAX);
    int rv = env_connect(req->env, member->host, member->port, CONNECT_TIMEOUT_MS * NS_PER_MS, &req->stream,
                         on_connected, req);
    if (rv != 0) {
        req->stream = NULL;
        finish(req, rv, error_text(rv));
    }
}

void rpc_join_cancel(struct rpc_join_request *req)
{
    finish(req, ERR_CANCELED, error_text(ERR_CANCELED));
}
