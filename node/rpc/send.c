/* The send queue of a link. Frame heads and headers are packed into a shared buffer, payloads are referenced,
 * and a deferred task passes everything to the socket in one write at the end of the loop iteration. */
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/flush_task.h"
#include "node/rpc/cluster_level.h"
#include "node/rpc/internal.h"
#include <stdlib.h>
#include <string.h>

enum { HEADS_BUFFER_SIZE = 64 * 1024, BATCH_SIZE_MAX = 32 * 1024 };

/* ---- bodies ---- */

size_t body_header_size(const struct rpc_body *body)
{
    return body->header != NULL ? protobuf_c_message_get_packed_size(body->header) : body->packed_header_size;
}

size_t body_payload_size(const struct rpc_body *body)
{
    size_t size = 0;
    for (unsigned i = 0; i < body->payload_count; i++)
        size += body->payload[i].size;
    return size;
}

static void release_slices(const struct slice *slices, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        buf_unref(slices[i].owner);
}

void body_release(const struct rpc_body *body)
{
    release_slices(body->payload, body->payload_count);
}

/* ---- flushing ---- */

struct link_write {
    struct env_write req; /* Its `data` is the stream. */
    struct rpc_peer *peer;
    size_t size;
    struct slice slices[];
};

static void on_written(struct env_write *req, int status)
{
    struct link_write *w = container_of(req, struct link_write, req);
    struct rpc_peer *p = w->peer;
    const struct env_stream *stream = req->data;
    p->output.queued_bytes -= w->size;
    free(w);
    if (status != 0 && stream == p->stream)
        peer_fail(p, status, "write");
}

static void clear_unflushed(struct send_queue *q)
{
    q->count = 0;
    q->batch_size = 0;
    q->unflushed_bytes = 0;
}

static void on_flush(struct env_task *task)
{
    struct rpc_peer *p = container_of(task, struct rpc_peer, output.flush);
    struct send_queue *q = &p->output;
    unsigned count = q->count;
    if (p->handover != HANDOVER_NONE)
        return;
    struct link_write *w = memory_alloc(sizeof *w + count * sizeof w->slices[0]);
    w->req = (struct env_write){.data = p->stream};
    w->peer = p;
    w->size = q->unflushed_bytes;
    memcpy(w->slices, q->slices, count * sizeof w->slices[0]);
    clear_unflushed(q);
    int rv = env_stream_write(p->stream, &w->req, w->slices, count, on_written);
    if (rv != 0) {
        release_slices(w->slices, count);
        on_written(&w->req, rv);
    }
}

void peer_resume_output(struct rpc_peer *p)
{
    if (p->output.count > 0)
        env_defer_flush(p->rpc->options.env, &p->output.flush, on_flush);
}

void peer_flush(struct rpc_peer *p)
{
    env_task_stop(p->rpc->options.env, &p->output.flush);
    if (p->output.count > 0)
        on_flush(&p->output.flush);
}

static void on_written_now(struct env_write *req, int status)
{
    (void)status;
    free(req);
}

void peer_write_now(struct rpc_peer *p, uint16_t type, uint64_t correlation, const ProtobufCMessage *header)
{
    if (p->blocked)
        return;
    size_t header_size = header != NULL ? protobuf_c_message_get_packed_size(header) : 0;
    struct buf *b = buf_create(FRAME_HEAD_SIZE + header_size);
    struct env_write *req = memory_zalloc(sizeof *req);
    frame_head_encode(b->data, type, 0, correlation, header_size, 0);
    if (header != NULL)
        protobuf_c_message_pack(header, b->data + FRAME_HEAD_SIZE);
    const struct slice frame = {b, b->data, FRAME_HEAD_SIZE + header_size};
    if (env_stream_write(p->stream, req, &frame, 1, on_written_now) != 0) {
        buf_unref(b);
        free(req);
    }
}

void peer_drop_unflushed(struct rpc_peer *p)
{
    struct send_queue *q = &p->output;
    release_slices(q->slices, q->count);
    q->queued_bytes -= q->unflushed_bytes;
    clear_unflushed(q);
    env_task_stop(p->rpc->options.env, &q->flush);
    buf_unref(q->heads);
    q->heads = NULL;
    q->access_version = 0;
}

/* ---- queueing ---- */

static void reserve_slices(struct send_queue *q, unsigned count)
{
    if (q->count + count <= q->capacity)
        return;
    q->capacity = (q->count + count) * 2;
    q->slices = memory_realloc(q->slices, q->capacity * sizeof *q->slices);
}

static void count_bytes(struct send_queue *q, size_t size)
{
    q->unflushed_bytes += size;
    q->queued_bytes += size;
}

/* Queues `size` bytes of the heads buffer and returns them for the caller to fill. Bytes that are adjacent to
 * the last slice extend it. */
static unsigned char *queue_head_bytes(struct send_queue *q, size_t size)
{
    /* Once everything is written, start over in the bytes that the CPU's cache still has. */
    if (q->heads != NULL && q->heads->references == 1)
        q->heads_used = 0;
    if (q->heads == NULL || q->heads->capacity - q->heads_used < size) {
        buf_unref(q->heads);
        q->heads = buf_create(size > HEADS_BUFFER_SIZE ? size : HEADS_BUFFER_SIZE);
        q->heads_used = 0;
    }
    unsigned char *at = q->heads->data + q->heads_used;
    q->heads_used += size;
    struct slice *last = q->count > 0 ? &q->slices[q->count - 1] : NULL;
    if (last != NULL && last->owner == q->heads && last->data + last->size == at)
        last->size += size;
    else
        q->slices[q->count++] = slice_of(q->heads, at, size);
    count_bytes(q, size);
    return at;
}

static void queue_frame(struct send_queue *q, const struct rpc_message *message)
{
    const struct rpc_body *body = &message->body;
    size_t header_size = body_header_size(body);
    size_t payload_size = body_payload_size(body);
    q->batch_size = 0;
    reserve_slices(q, 1 + body->payload_count);
    unsigned char *head = queue_head_bytes(q, FRAME_HEAD_SIZE + header_size);
    frame_head_encode(head, message->type, message->flags, message->correlation, header_size, payload_size);
    if (body->header != NULL)
        protobuf_c_message_pack(body->header, head + FRAME_HEAD_SIZE);
    else if (header_size > 0)
        memcpy(head + FRAME_HEAD_SIZE, body->packed_header, header_size);
    for (unsigned i = 0; i < body->payload_count; i++) {
        if (body->payload[i].size > 0)
            q->slices[q->count++] = body->payload[i];
        else
            buf_unref(body->payload[i].owner);
    }
    count_bytes(q, payload_size);
}

static bool is_full(const struct rpc_peer *p)
{
    return !limit_admits_up_to(p->rpc->options.env, LIMIT_PEER_QUEUE_BYTES, p->rpc->options.queue_bytes_max,
                               p->output.queued_bytes + 1);
}

static int check_link(const struct rpc_peer *p, const struct rpc_message *message)
{
    if (!peer_is_up(p))
        return ERR_CLOSED;
    if (!rpc_cluster_has_feature(p->rpc, FEATURE_PEER_FRAME, message->type) &&
        !env_sabotaged(p->rpc->options.env, SABOTAGE_FRAME_UNGATED))
        return ERR_UNSUPPORTED;
    return is_full(p) && !message->ignores_queue_limit ? ERR_OVERLOADED : 0;
}

static bool has_access_version(const struct rpc_peer *p)
{
    return p->output.access_version == p->rpc->access.required;
}

int peer_send(struct rpc_peer *p, const struct rpc_message *message)
{
    int rv = check_link(p, message);
    if (rv != 0) {
        body_release(&message->body);
        return rv;
    }
    if (!has_access_version(p)) {
        p->output.access_version = p->rpc->access.required;
        queue_frame(&p->output, &(struct rpc_message){.type = FRAME_PEER_ACCESS,
                                                      .correlation = p->output.access_version});
    }
    queue_frame(&p->output, message);
    env_defer_flush(p->rpc->options.env, &p->output.flush, on_flush);
    return 0;
}

int rpc_send(struct rpc *rpc, uint32_t node_id, const struct rpc_message *message)
{
    return peer_send(peer_find(rpc, node_id), message);
}

void rpc_broadcast(struct rpc *rpc, const struct rpc_message *message)
{
    ASSERT(message->body.payload_count == 0);
    LIST_FOR_EACH (node, &rpc->peers)
        peer_send(LIST_ITEM(node, struct rpc_peer, node), message);
}

/* ---- batching ---- */

/* Returns true if the item can be added to the last frame. Only that frame can grow, because an item must not
 * overtake later frames. */
static bool fits_last_frame(const struct send_queue *q, uint16_t type, size_t size)
{
    return q->batch_size > 0 && q->batch_type == type && q->batch_size + size <= BATCH_SIZE_MAX &&
           q->heads->capacity - q->heads_used >= size;
}

static void extend_last_frame(struct send_queue *q, const void *item, size_t size)
{
    unsigned char *at = queue_head_bytes(q, size);
    memcpy(at, item, size);
    frame_head_encode(at - q->batch_size - FRAME_HEAD_SIZE, q->batch_type, 0, 0, q->batch_size + size, 0);
    q->batch_size += size;
}

int rpc_send_batched(struct rpc *rpc, uint32_t node_id, uint16_t type, const void *item, size_t size)
{
    struct rpc_peer *p = peer_find(rpc, node_id);
    if (peer_is_up(p) && !is_full(p) && has_access_version(p) && fits_last_frame(&p->output, type, size)) {
        extend_last_frame(&p->output, item, size);
        return 0;
    }
    const struct rpc_message message = {.type = type,
                                        .body = {.packed_header = item, .packed_header_size = size}};
    int rv = peer_send(p, &message);
    if (rv == 0) {
        p->output.batch_type = type;
        p->output.batch_size = size;
    }
    return rv;
}

size_t rpc_queued_bytes_max(const struct rpc *rpc, size_t *limit_bytes)
{
    size_t longest = 0;
    *limit_bytes = rpc->options.queue_bytes_max;
    LIST_FOR_EACH (node, &rpc->peers) {
        size_t queued = LIST_ITEM(node, struct rpc_peer, node)->output.queued_bytes;
        longest = queued > longest ? queued : longest;
    }
    return longest;
}
