/* The RPC layer delivers in order but may drop frames. The link detects such a loss instead of repairing it,
 * because routers and engines must be able to start over after an election anyway.
 *
 * Both nodes count the payload bytes of the current epoch. A node that sees a gap, a new connection or a new
 * process starts the next epoch, and the other node follows when it sees the higher number. The same counts
 * implement the window. A probe reveals a loss that no later frame would. */
#include "node/queue/link.h"

#include "node/base/assert.h"
#include "node/base/memory.h"
#include "node/rpc/rpc.h"
#include "proto/arena.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    WINDOW_BYTES = 4 << 20, /* Limit on unacknowledged bytes per peer. One frame may exceed it. */
    ACKNOWLEDGE_BYTES = WINDOW_BYTES / 8,
    /* Senders limit their bytes in flight, so only a peer that has stopped reading reaches this limit. */
    BACKLOG_BYTES_MAX = 512 << 20,
    PROBE_INTERVAL_MS = 250,
    ARENA_LIMIT_BYTES = 64 << 20,
};

/* A frame that waits for the window, or for delivery within this node. */
struct outgoing {
    struct list node;
    uint64_t to_boot;
    size_t size; /* Total size of the slices. */
    unsigned count;
    struct slice slices[]; /* The packed frame, followed by its payload. */
};

struct link_peer {
    struct list node;
    struct queue_link *link;
    uint32_t id;
    uint64_t boot; /* The process that sent the last frame; 0 before the first. */
    uint64_t epoch;
    uint64_t sent, acknowledged; /* Outbound payload bytes of this epoch. */
    uint64_t received,
        reported;            /* Inbound payload bytes, and how many of them the peer knows to have arrived. */
    bool is_epoch_confirmed; /* True once the peer has sent a frame of this epoch. */
    struct list backlog;
    size_t backlog_bytes;
    struct env_timer probe;
    struct env_task overflow;
};

struct queue_link {
    struct env *env;
    struct rpc *rpc; /* NULL once the link is stopped. */
    struct queue_peer self;
    const struct queue_link_receiver *receivers[QUEUE_LINK_SIDES];
    struct list peers; /* Only the peers with which this process has exchanged queue frames. */
    struct rpc_observer observer;
    struct list local;
    struct env_task deliver_local;
    struct arena arena;
    uint64_t resets;
    bool has_metric;
    struct metric resets_metric;
};

/* ---- frames ---- */

static struct slice pack_frame(const Flotilla__QueueFrame *frame)
{
    struct buf *b = buf_create(flotilla__queue_frame__get_packed_size(frame));
    return (struct slice){b, b->data, flotilla__queue_frame__pack(frame, b->data)};
}

static struct slice concatenate(const struct slice *slices, unsigned count)
{
    size_t size = 0;
    for (unsigned i = 0; i < count; i++)
        size += slices[i].size;
    struct buf *b = buf_create(size);
    unsigned char *at = b->data;
    for (unsigned i = 0; i < count; i++)
        if (slices[i].size > 0)
            at = mempcpy(at, slices[i].data, slices[i].size);
    return (struct slice){b, b->data, size};
}

static struct outgoing *outgoing_create(uint64_t to_boot, const Flotilla__QueueFrame *frame,
                                        const struct slice *payload, unsigned payload_count)
{
    struct outgoing *o = memory_alloc(sizeof *o + (1 + payload_count) * sizeof o->slices[0]);
    o->to_boot = to_boot;
    o->count = 1 + payload_count;
    o->slices[0] = pack_frame(frame);
    o->size = o->slices[0].size;
    for (unsigned i = 0; i < payload_count; i++) {
        o->slices[1 + i] = slice_ref(payload[i]);
        o->size += payload[i].size;
    }
    return o;
}

static struct outgoing *take_first(struct list *list)
{
    struct outgoing *o = LIST_ITEM(list_first(list), struct outgoing, node);
    list_remove(&o->node);
    return o;
}

static void outgoing_destroy(struct outgoing *o)
{
    for (unsigned i = 0; i < o->count; i++)
        slice_unref(&o->slices[i]);
    free(o);
}

static void discard_all(struct list *list)
{
    while (!list_empty(list))
        outgoing_destroy(take_first(list));
}

static void dispatch(struct queue_link *link, struct queue_peer from, const void *packed, size_t size,
                     const struct slice *payload)
{
    arena_reset(&link->arena);
    const Flotilla__QueueFrame *frame =
        flotilla__queue_frame__unpack(arena_allocator(&link->arena), size, packed);
    if (frame == NULL || frame->body_case == FLOTILLA__QUEUE_FRAME__BODY__NOT_SET)
        return;
    bool is_for_router = frame->body_case >= FLOTILLA__QUEUE_FRAME__BODY_RESULT;
    const struct queue_link_receiver *r =
        link->receivers[is_for_router ? QUEUE_LINK_ROUTER : QUEUE_LINK_ENGINES];
    if (r != NULL)
        r->frame(r->data, from, frame, payload);
}

/* ---- within this node ---- */

static void on_deliver_local(struct env_task *task)
{
    struct queue_link *link = container_of(task, struct queue_link, deliver_local);
    struct list due;
    list_move(&link->local, &due);
    while (!list_empty(&due)) {
        struct outgoing *o = take_first(&due);
        if (link->rpc != NULL)
            dispatch(link, link->self, o->slices[0].data, o->slices[0].size, &o->slices[1]);
        outgoing_destroy(o);
    }
}

static void send_local(struct queue_link *link, const Flotilla__QueueFrame *frame,
                       const struct slice *payload, unsigned count)
{
    /* The log stamps a batch in place, while its sender may still need the original for a retry. */
    bool is_stored = frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_APPEND ||
                     frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVE;
    struct slice whole = count == 0                 ? slice_none()
                         : count == 1 && !is_stored ? slice_ref(payload[0])
                                                    : concatenate(payload, count);
    list_push(&link->local, &outgoing_create(0, frame, &whole, 1)->node);
    slice_unref(&whole);
    env_defer(link->env, &link->deliver_local, on_deliver_local);
}

/* ---- sending to a peer ---- */

static Flotilla__PeerQueue next_header(struct link_peer *p)
{
    Flotilla__PeerQueue header = FLOTILLA__PEER_QUEUE__INIT;
    header.boot = p->link->self.boot;
    header.epoch = p->epoch;
    header.position = p->sent;
    header.acknowledged = p->reported = p->received;
    return header;
}

/* Takes over the references of the slices. A frame that the RPC layer drops shows up as a gap. */
static void transmit(struct link_peer *p, const Flotilla__PeerQueue *header, const struct slice *slices,
                     unsigned count)
{
    const struct rpc_message message = {
        .type = FRAME_PEER_QUEUE,
        .ignores_queue_limit = count > 0, /* The window limits these frames. */
        .body = {.header = &header->base, .payload = slices, .payload_count = count},
    };
    (void)rpc_send(p->link->rpc, p->id, &message);
}

static void send_status(struct link_peer *p, bool is_probe)
{
    Flotilla__PeerQueue header = next_header(p);
    header.is_probe = is_probe;
    transmit(p, &header, NULL, 0);
}

static void on_probe(struct env_timer *timer);

static void schedule_probe(struct link_peer *p)
{
    if (!env_timer_running(&p->probe))
        env_timer_start(p->link->env, &p->probe, PROBE_INTERVAL_MS * NS_PER_MS, on_probe);
}

static void on_probe(struct env_timer *timer)
{
    struct link_peer *p = container_of(timer, struct link_peer, probe);
    if (p->is_epoch_confirmed && p->acknowledged == p->sent)
        return;
    send_status(p, true);
    schedule_probe(p);
}

static void send_backlog(struct link_peer *p)
{
    while (!list_empty(&p->backlog) && p->sent - p->acknowledged < WINDOW_BYTES) {
        struct outgoing *o = take_first(&p->backlog);
        Flotilla__PeerQueue header = next_header(p);
        header.to_boot = o->to_boot;
        header.frame_size = (uint32_t)o->slices[0].size;
        transmit(p, &header, o->slices, o->count);
        p->sent += o->size;
        p->backlog_bytes -= o->size;
        free(o);
        schedule_probe(p);
    }
}

/* ---- epochs ---- */

static void report_reset(struct queue_link *link, uint32_t node_id)
{
    for (int side = 0; side < QUEUE_LINK_SIDES; side++)
        if (link->receivers[side] != NULL)
            link->receivers[side]->reset(link->receivers[side]->data, node_id);
}

static void start_epoch(struct link_peer *p, uint64_t epoch)
{
    p->epoch = epoch;
    p->sent = p->acknowledged = p->received = p->reported = 0;
    p->is_epoch_confirmed = false;
    discard_all(&p->backlog);
    p->backlog_bytes = 0;
    env_task_cancel(p->link->env, &p->overflow);
    p->link->resets++;
    send_status(p, true);
    schedule_probe(p);
    report_reset(p->link, p->id);
}

static void on_overflow(struct env_task *task)
{
    struct link_peer *p = container_of(task, struct link_peer, overflow);
    start_epoch(p, p->epoch + 1);
}

static struct link_peer *find_peer(const struct queue_link *link, uint32_t id)
{
    LIST_FOR_EACH (node, &link->peers)
        if (LIST_ITEM(node, struct link_peer, node)->id == id)
            return LIST_ITEM(node, struct link_peer, node);
    return NULL;
}

static struct link_peer *need_peer(struct queue_link *link, uint32_t id)
{
    struct link_peer *p = find_peer(link, id);
    if (p == NULL) {
        p = memory_zalloc(sizeof *p);
        p->link = link;
        p->id = id;
        list_init(&p->backlog);
        list_push(&link->peers, &p->node);
    }
    return p;
}

static void on_peer_changed(void *data, uint32_t node_id, bool up)
{
    struct queue_link *link = data;
    struct link_peer *p = find_peer(link, node_id);
    (void)up;
    if (p != NULL)
        start_epoch(p, p->epoch + 1);
    else
        report_reset(link, node_id);
}

static void free_peer(struct link_peer *p)
{
    list_remove(&p->node);
    env_timer_stop(p->link->env, &p->probe);
    env_task_cancel(p->link->env, &p->overflow);
    discard_all(&p->backlog);
    free(p);
}

static void on_peer_removed(void *data, uint32_t node_id)
{
    struct link_peer *p = find_peer(data, node_id);
    if (p != NULL)
        free_peer(p);
}

/* ---- receiving from a peer ---- */

/* Returns true if the frame continues the current epoch, which it may have started. */
static bool follow_epoch(struct link_peer *p, const Flotilla__PeerQueue *header)
{
    bool is_new_process = p->boot != 0 && p->boot != header->boot;
    p->boot = header->boot;
    /* A new process counts from 0, so an equal epoch is a coincidence. */
    if (is_new_process && header->epoch == p->epoch && p->is_epoch_confirmed) {
        start_epoch(p, p->epoch + 1);
        return false;
    }
    if (header->epoch < p->epoch) {
        if (is_new_process || header->is_probe)
            send_status(p, false);
        return false;
    }
    if (header->epoch > p->epoch)
        start_epoch(p, header->epoch);
    if (header->position != p->received || header->acknowledged > p->sent) {
        start_epoch(p, p->epoch + 1);
        return false;
    }
    p->is_epoch_confirmed = true;
    return true;
}

static void on_frame(void *data, uint32_t from, const struct frame *frame)
{
    struct queue_link *link = data;
    arena_reset(&link->arena);
    const Flotilla__PeerQueue *unpacked =
        flotilla__peer_queue__unpack(arena_allocator(&link->arena), frame->head.header_length, frame->header);
    if (unpacked == NULL || unpacked->frame_size > frame->payload.size)
        return;
    const Flotilla__PeerQueue header = *unpacked; /* dispatch reuses the arena. */
    struct link_peer *p = need_peer(link, from);
    if (!follow_epoch(p, &header))
        return;
    p->acknowledged = header.acknowledged;
    p->received += frame->payload.size;
    send_backlog(p);
    if (header.is_probe || p->received - p->reported >= ACKNOWLEDGE_BYTES)
        send_status(p, false);
    if (header.frame_size == 0 || (header.to_boot != 0 && header.to_boot != link->self.boot))
        return;
    const struct slice payload = {frame->payload.owner, frame->payload.data + header.frame_size,
                                  frame->payload.size - header.frame_size};
    dispatch(link, (struct queue_peer){from, header.boot}, frame->payload.data, header.frame_size, &payload);
}

/* ---- public functions ---- */

struct queue_link *queue_link_create(struct env *env, struct metrics *metrics, struct rpc *rpc,
                                     uint32_t node_id)
{
    struct queue_link *link = memory_zalloc(sizeof *link);
    link->env = env;
    link->rpc = rpc;
    link->self = (struct queue_peer){node_id, rpc_session(rpc)};
    list_init(&link->peers);
    list_init(&link->local);
    arena_init(&link->arena, ARENA_LIMIT_BYTES);
    link->observer =
        (struct rpc_observer){.data = link, .peer_changed = on_peer_changed, .peer_removed = on_peer_removed};
    rpc_add_observer(rpc, &link->observer);
    rpc_set_message_handler(rpc, FRAME_PEER_QUEUE, on_frame, link);
    link->has_metric = metrics != NULL;
    if (link->has_metric)
        metrics_add_counter(
            metrics, &link->resets_metric, "flotilla_queue_link_resets_total",
            "Times that queue traffic with a peer started over because frames may have been lost.", NULL,
            &link->resets);
    return link;
}

void queue_link_stop(struct queue_link *link)
{
    rpc_set_message_handler(link->rpc, FRAME_PEER_QUEUE, NULL, NULL);
    rpc_remove_observer(&link->observer);
    link->rpc = NULL;
    env_task_cancel(link->env, &link->deliver_local);
    discard_all(&link->local);
    while (!list_empty(&link->peers))
        free_peer(LIST_ITEM(list_first(&link->peers), struct link_peer, node));
}

void queue_link_destroy(struct queue_link *link)
{
    ASSERT(link->rpc == NULL);
    if (link->has_metric)
        metrics_remove(&link->resets_metric);
    arena_close(&link->arena);
    free(link);
}

void queue_link_set_receiver(struct queue_link *link, enum queue_link_side side,
                             const struct queue_link_receiver *receiver)
{
    link->receivers[side] = receiver;
}

struct queue_peer queue_link_self(const struct queue_link *link)
{
    return link->self;
}

bool queue_link_is_up(const struct queue_link *link, uint32_t node_id)
{
    return link->rpc != NULL && (node_id == link->self.node_id || rpc_peer_is_up(link->rpc, node_id));
}

void queue_link_send(struct queue_link *link, struct queue_peer to, const Flotilla__QueueFrame *frame,
                     const struct slice *payload, unsigned payload_count)
{
    if (link->rpc == NULL || to.node_id == 0)
        return;
    if (to.node_id == link->self.node_id) {
        if (to.boot == 0 || to.boot == link->self.boot)
            send_local(link, frame, payload, payload_count);
        return;
    }
    struct link_peer *p = need_peer(link, to.node_id);
    if (!rpc_peer_is_up(link->rpc, to.node_id)) {
        p->sent++; /* The peer sees the dropped frame as a gap. */
        schedule_probe(p);
        return;
    }
    struct outgoing *o = outgoing_create(to.boot, frame, payload, payload_count);
    list_push(&p->backlog, &o->node);
    p->backlog_bytes += o->size;
    if (p->backlog_bytes > BACKLOG_BYTES_MAX)
        env_defer(link->env, &p->overflow, on_overflow);
    send_backlog(p);
}
