/* A tunnel is a byte stream between two nodes, carried in FRAME_PEER_TUNNEL messages on their direct links
 * with a third node, the relay (docs/decisions/0012-links-between-nodes.md):
 *
 *   source --link--> relay --link--> target
 *
 * Both ends use it like a TCP connection to the peer port, so TLS and HELLO run inside it. The relay keeps no
 * state for a tunnel, and no buffer other than its send queue. The ends limit the bytes in flight with a
 * window, and close the tunnel if the byte positions reveal a lost frame. */
#include "node/env/env_ops.h"
#include "node/rpc/internal.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    WINDOW_BYTES = 4 << 20, /* Limit of the bytes that the other end has not read yet. */
    ACKNOWLEDGE_BYTES = WINDOW_BYTES / 8,
    CHUNK_SIZE = 128 * 1024, /* The relay forwards a frame only when it is complete. */
};

struct tunnel {
    struct env_stream base;
    struct list node; /* Link in rpc.tunnels. */
    struct rpc *rpc;
    uint32_t relay, other_end;
    uint64_t id;
    bool is_accepted; /* The other end has opened it. */
    int status;       /* The error that has ended the tunnel, or 0. */
    char name[40];
    /* Runs all of the owner's callbacks. Frames arrive inside a read callback of the relay's connection, and
     * TLS streams cannot be nested there, because they share their buffers. */
    struct env_task task;

    uint64_t sent, acknowledged;
    /* The owner's writes, oldest first and linked by `private_`. Their slices shrink as they are sent. */
    struct env_write *writes, **writes_tail;
    struct env_write *unsent; /* The first write that has not been sent completely. */
    unsigned next_slice;      /* Index in `unsent`. */
    size_t unsent_bytes;

    uint64_t received, delivered, reported;
    unsigned char *input; /* Holds the bytes from `input_position` to `received`. */
    uint64_t input_position;
    struct env_stream_callbacks callbacks;
    void *data;
    bool is_reading, has_read_ended;

    bool is_closing;
    void (*close_cb)(void *data);
    void *close_data;
};

static const struct env_stream_ops stream_ops;
static void on_task(struct env_task *task);

static struct tunnel *tunnel_of(struct env_stream *stream)
{
    return container_of(stream, struct tunnel, base);
}

static void wake(struct tunnel *t)
{
    env_defer(t->rpc->options.env, &t->task, on_task);
}

static void fail(struct tunnel *t, int status)
{
    if (t->status != 0)
        return;
    t->status = status;
    list_remove(&t->node);
    wake(t);
}

/* ---- sending ---- */

static Flotilla__PeerTunnel header_of(enum tunnel_frame kind, uint32_t source, uint32_t target, uint64_t id)
{
    Flotilla__PeerTunnel header = FLOTILLA__PEER_TUNNEL__INIT;
    header.kind = kind;
    header.source = source;
    header.target = target;
    header.id = id;
    return header;
}

/* Takes over the reference of `payload`. Only a direct link is used, so tunnels never nest. */
static int send_to(struct rpc_peer *next, const Flotilla__PeerTunnel *header, struct slice payload,
                   bool ignores_queue_limit)
{
    return peer_send(peer_is_direct(next) ? next : NULL,
                     &(struct rpc_message){.type = FRAME_PEER_TUNNEL,
                                           .ignores_queue_limit = ignores_queue_limit,
                                           .body = {&header->base, .payload = &payload, .payload_count = 1}});
}

int tunnel_signal(struct rpc_peer *relay, enum tunnel_frame kind, uint32_t target, uint64_t id)
{
    const Flotilla__PeerTunnel header = header_of(kind, relay->rpc->options.node_id, target, id);
    return send_to(relay, &header, slice_none(), false);
}

static void transmit(struct tunnel *t, enum tunnel_frame kind, struct slice payload)
{
    Flotilla__PeerTunnel header = header_of(kind, t->rpc->options.node_id, t->other_end, t->id);
    header.position = t->sent;
    header.acknowledged = t->reported = t->delivered;
    t->sent += payload.size;
    /* The window limits these frames. */
    if (send_to(peer_find(t->rpc, t->relay), &header, payload, true) != 0)
        fail(t, ERR_CONNECTION_LOST);
}

/* Moves past the slices that are used up. Returns the next one with unsent bytes, or NULL. */
static struct slice *next_unsent(struct tunnel *t)
{
    for (; t->unsent != NULL; t->unsent = t->unsent->private_, t->next_slice = 0)
        for (; t->next_slice < t->unsent->n; t->next_slice++)
            if (t->unsent->slices[t->next_slice].size > 0)
                return &t->unsent->slices[t->next_slice];
    return NULL;
}

static struct slice take_chunk(struct tunnel *t, size_t size)
{
    struct buf *b = buf_create(size);
    for (size_t taken = 0; taken < size;) {
        struct slice *slice = next_unsent(t);
        size_t n = min_size(slice->size, size - taken);
        memcpy(b->data + taken, slice->data, n);
        slice->data += n;
        slice->size -= n;
        taken += n;
    }
    t->unsent_bytes -= size;
    return (struct slice){b, b->data, size};
}

static void send_chunks(struct tunnel *t)
{
    while (t->status == 0 && next_unsent(t) != NULL && t->sent - t->acknowledged < WINDOW_BYTES) {
        size_t window = WINDOW_BYTES - (size_t)(t->sent - t->acknowledged);
        transmit(t, TUNNEL_DATA, take_chunk(t, min_size(min_size(t->unsent_bytes, window), CHUNK_SIZE)));
    }
}

/* ---- the owner's callbacks ---- */

/* Completes the writes that were sent, and all others if the tunnel has ended. */
static void complete_writes(struct tunnel *t)
{
    while (t->writes != NULL && (t->writes != t->unsent || t->status != 0)) {
        struct env_write *req = t->writes;
        int status = 0;
        if (req == t->unsent) {
            status = t->is_closing ? ERR_CANCELED : t->status;
            t->unsent = req->private_;
        }
        t->writes = req->private_;
        if (t->writes == NULL)
            t->writes_tail = &t->writes;
        for (unsigned i = 0; i < req->n; i++)
            slice_unref(&req->slices[i]);
        free(req->slices);
        req->cb(req, status);
    }
}

static void deliver(struct tunnel *t)
{
    while (t->is_reading && t->delivered < t->received) {
        unsigned char *into;
        size_t size;
        t->callbacks.alloc(t->data, &into, &size);
        size = min_size(size, (size_t)(t->received - t->delivered));
        memcpy(into, t->input + (t->delivered - t->input_position), size);
        t->delivered += size;
        t->callbacks.read(t->data, (ssize_t)size);
    }
    if (t->delivered < t->received)
        return;
    free(t->input);
    t->input = NULL;
    t->input_position = t->delivered;
    if (t->status == 0 && t->delivered - t->reported >= ACKNOWLEDGE_BYTES)
        transmit(t, TUNNEL_DATA, slice_none());
    if (t->status != 0 && t->is_reading) {
        t->is_reading = false;
        t->has_read_ended = true;
        t->callbacks.read(t->data, t->status);
    }
}

static void on_task(struct env_task *task)
{
    struct tunnel *t = container_of(task, struct tunnel, task);
    send_chunks(t);
    deliver(t);
    complete_writes(t);
    if (!t->is_closing)
        return;
    env_task_stop(t->rpc->options.env, &t->task);
    if (t->close_cb != NULL)
        t->close_cb(t->close_data);
    free(t->input);
    free(t);
}

/* ---- the stream ---- */

static void stream_read_resume(struct env_stream *stream)
{
    struct tunnel *t = tunnel_of(stream);
    if (t->is_reading || t->is_closing || t->has_read_ended)
        return;
    t->is_reading = true;
    wake(t);
}

static void stream_read_start(struct env_stream *stream, const struct env_stream_callbacks *callbacks,
                              void *data)
{
    tunnel_of(stream)->callbacks = *callbacks;
    tunnel_of(stream)->data = data;
    stream_read_resume(stream);
}

static void stream_read_stop(struct env_stream *stream)
{
    tunnel_of(stream)->is_reading = false;
}

static int stream_write(struct env_stream *stream, struct env_write *req, const struct slice *slices,
                        unsigned n, void (*cb)(struct env_write *req, int status))
{
    struct tunnel *t = tunnel_of(stream);
    if (t->status != 0)
        return t->status;
    req->cb = cb;
    req->slices = memory_dup(slices, n * sizeof *slices);
    req->n = n;
    req->private_ = NULL;
    for (unsigned i = 0; i < n; i++)
        t->unsent_bytes += slices[i].size;
    *t->writes_tail = req;
    t->writes_tail = (struct env_write **)&req->private_;
    if (t->unsent == NULL)
        t->unsent = req;
    send_chunks(t);
    wake(t);
    return 0;
}

static size_t stream_pending(const struct env_stream *stream)
{
    return ((const struct tunnel *)stream)->unsent_bytes;
}

static const char *stream_peer(const struct env_stream *stream)
{
    return ((const struct tunnel *)stream)->name;
}

static bool stream_is_loopback(const struct env_stream *stream)
{
    (void)stream;
    return false;
}

/* Ends the tunnel at both ends. */
static void reset(struct tunnel *t, int status)
{
    if (t->status == 0)
        transmit(t, TUNNEL_CLOSE, slice_none());
    fail(t, status);
}

static void stream_close(struct env_stream *stream, void (*cb)(void *data), void *data)
{
    struct tunnel *t = tunnel_of(stream);
    ASSERT(!t->is_closing);
    reset(t, ERR_CLOSED);
    t->is_closing = true;
    t->is_reading = false;
    t->close_cb = cb;
    t->close_data = data;
    wake(t);
}

static const struct env_stream_ops stream_ops = {
    .read_start = stream_read_start,
    .read_stop = stream_read_stop,
    .read_resume = stream_read_resume,
    .write = stream_write,
    .pending = stream_pending,
    .peer = stream_peer,
    .is_loopback = stream_is_loopback,
    .close = stream_close,
};

/* ---- opening and ending ---- */

static struct tunnel *tunnel_create(struct rpc *rpc, uint32_t relay, uint32_t other_end, uint64_t id)
{
    struct tunnel *t = memory_alloc(sizeof *t);
    *t = (struct tunnel){.base.ops = &stream_ops,
                         .rpc = rpc,
                         .relay = relay,
                         .other_end = other_end,
                         .id = id,
                         .writes_tail = &t->writes};
    snprintf(t->name, sizeof t->name, "node-%" PRIu32 "-via-%" PRIu32, other_end, relay);
    list_push(&rpc->tunnels, &t->node);
    return t;
}

struct env_stream *tunnel_open(struct rpc *rpc, uint32_t relay, uint32_t target)
{
    struct tunnel *t = tunnel_create(rpc, relay, target, env_random(rpc->options.env));
    transmit(t, TUNNEL_OPEN, slice_none());
    return &t->base;
}

/* Ends the tunnels through `relay` to `other_end`, or to any node if that is 0. */
static void fail_through(struct rpc *rpc, uint32_t relay, uint32_t other_end, bool only_accepted)
{
    for (struct list *node = list_first(&rpc->tunnels), *next; node != &rpc->tunnels; node = next) {
        struct tunnel *t = LIST_ITEM(node, struct tunnel, node);
        next = node->next;
        if (t->relay == relay && (other_end == 0 || t->other_end == other_end) &&
            (t->is_accepted || !only_accepted))
            fail(t, ERR_CONNECTION_LOST);
    }
}

/* A node opens a tunnel only after abandoning its previous one. The limit on handshakes applies too. */
static void accept_tunnel(struct rpc *rpc, uint32_t relay, const Flotilla__PeerTunnel *header)
{
    fail_through(rpc, relay, header->source, true);
    struct tunnel *t = tunnel_create(rpc, relay, header->source, header->id);
    t->is_accepted = true;
    inbound_accept(rpc, &t->base, true);
}

static void report_unreachable(struct rpc_peer *to, uint32_t unreachable)
{
    const Flotilla__PeerTunnel header = header_of(TUNNEL_UNREACHABLE, unreachable, to->id, 0);
    (void)send_to(to, &header, slice_none(), false);
}

void tunnel_link_lost(struct rpc_peer *p)
{
    fail_through(p->rpc, p->id, 0, false);
    for (size_t i = 0; i < p->relayed_sources.count; i++) {
        struct rpc_peer *source = peer_find(p->rpc, p->relayed_sources.ids[i]);
        if (source != NULL)
            report_unreachable(source, p->id);
    }
    id_set_close(&p->relayed_sources);
}

/* ---- receiving ---- */

static void forward(struct rpc_peer *source, const Flotilla__PeerTunnel *header, struct slice payload)
{
    struct rpc *rpc = source->rpc;
    struct rpc_peer *target = peer_find(rpc, header->target);
    /* The copy leaves out unknown fields, whose size the sender controls. */
    Flotilla__PeerTunnel copy = header_of(header->kind, source->id, header->target, header->id);
    copy.position = header->position;
    copy.acknowledged = header->acknowledged;
    if (send_to(target, &copy, slice_ref(payload), false) != 0) {
        report_unreachable(source, header->target);
        return;
    }
    id_set_add(&target->relayed_sources, source->id);
    rpc->counts.relayed_bytes += payload.size;
}

static struct tunnel *find(struct rpc *rpc, uint32_t relay, const Flotilla__PeerTunnel *header)
{
    LIST_FOR_EACH (node, &rpc->tunnels) {
        struct tunnel *t = LIST_ITEM(node, struct tunnel, node);
        if (t->id == header->id && t->relay == relay && t->other_end == header->source)
            return t;
    }
    return NULL;
}

static void receive_data(struct tunnel *t, const Flotilla__PeerTunnel *header, struct slice payload)
{
    if (header->position != t->received || header->acknowledged < t->acknowledged ||
        header->acknowledged > t->sent || t->received - t->input_position + payload.size > WINDOW_BYTES) {
        reset(t, ERR_CONNECTION_LOST);
        return;
    }
    t->acknowledged = header->acknowledged;
    if (payload.size > 0) {
        size_t held = (size_t)(t->received - t->input_position);
        t->input = memory_realloc(t->input, held + payload.size);
        memcpy(t->input + held, payload.data, payload.size);
        t->received += payload.size;
    }
    wake(t);
}

static void receive(struct rpc_peer *relay, const Flotilla__PeerTunnel *header, struct slice payload)
{
    struct rpc *rpc = relay->rpc;
    struct rpc_peer *source = peer_find(rpc, header->source);
    struct tunnel *t = find(rpc, relay->id, header);
    if (source != NULL && source->blocked)
        return;
    if (header->kind == TUNNEL_ECHO) {
        (void)tunnel_signal(relay, TUNNEL_ECHO_RESPONSE, header->source, header->id);
    } else if (header->kind == TUNNEL_ECHO_RESPONSE && source != NULL) {
        route_peer_reached(source, relay->id, header->id);
    } else if (header->kind == TUNNEL_UNREACHABLE) {
        fail_through(rpc, relay->id, header->source, false);
        if (source != NULL)
            route_peer_not_reached(source, relay->id);
    } else if (header->kind == TUNNEL_OPEN && t == NULL) {
        accept_tunnel(rpc, relay->id, header);
    } else if (header->kind == TUNNEL_DATA && t == NULL) {
        (void)tunnel_signal(relay, TUNNEL_CLOSE, header->source, header->id);
    } else if (header->kind == TUNNEL_DATA) {
        receive_data(t, header, payload);
    } else if (header->kind == TUNNEL_CLOSE && t != NULL) {
        fail(t, ERR_CLOSED);
    }
}

void tunnel_receive(void *data, uint32_t from, const struct frame *frame)
{
    struct rpc *rpc = data;
    struct rpc_peer *sender = peer_find(rpc, from);
    uint32_t self = rpc->options.node_id;
    const Flotilla__PeerTunnel *unpacked = rpc_unpack(rpc, &flotilla__peer_tunnel__descriptor, frame);
    if (unpacked == NULL || frame->payload.size > CHUNK_SIZE) {
        rpc->counts.invalid_messages++;
        return;
    }
    const Flotilla__PeerTunnel header = *unpacked; /* An observer may reuse the arena. */
    /* A frame is forwarded only for its source, which limits it to one relay. */
    if (header.source == from && header.target != self && header.target != from &&
        header.kind != TUNNEL_UNREACHABLE)
        forward(sender, &header, frame->payload);
    else if (header.target == self && header.source != from && header.source != self && header.source != 0)
        receive(sender, &header, frame->payload);
    else
        rpc->counts.invalid_messages++;
}
