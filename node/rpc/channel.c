/* The RPC layer delivers in order but may drop frames. A channel detects such a loss instead of repairing it,
 * because its users must be able to start over after a restart anyway.
 *
 * Both nodes count the payload bytes of the current epoch. A node that sees a gap, a new connection or a new
 * process starts the next epoch, and the other node follows when it sees the higher number. The same counts
 * implement the window. A probe reveals a loss that no later frame would. */
#include "node/rpc/channel.h"
#include "node/rpc/access_order.h"
#include "node/rpc/internal.h"
#include "proto/schema/queue_peer.pb-c.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum {
    WINDOW_BYTES = 4 << 20, /* Limit on unacknowledged bytes per peer. One frame may exceed it. */
    ACKNOWLEDGE_BYTES = WINDOW_BYTES / 8,
    PROBE_INTERVAL_MS = 250,
};

/* A frame that waits for the window. */
struct outgoing {
    struct list node;
    uint64_t to_boot;
    size_t size; /* Total size of the slices. */
    unsigned count;
    struct slice slices[]; /* The header, followed by the payload. */
};

/* A received frame that waits for the access rules. */
struct held_frame {
    struct list node;
    struct channel_peer *peer; /* NULL for this node. */
    uint64_t session, version;
    struct rpc_received frame; /* The payload's buffer contains the header too. */
};

struct channel_peer {
    struct list node;
    struct rpc_channel *channel;
    uint32_t id;
    uint64_t boot; /* The process that sent the last frame; 0 before the first. */
    uint64_t epoch;
    uint64_t sent, acknowledged; /* Outbound payload bytes of this epoch. */
    uint64_t received,
        reported;            /* Inbound payload bytes, and how many of them the peer knows to have arrived. */
    bool is_epoch_confirmed; /* True once the peer has sent a frame of this epoch. */
    struct list backlog;
    size_t backlog_bytes;
    size_t held_bytes;
    struct env_timer probe;
    struct env_task overflow;
};

struct rpc_channel {
    struct env *env;
    struct rpc *rpc;
    struct rpc_channel_options options;
    struct list peers; /* Only the peers with which this process has exchanged frames. */
    struct rpc_observer observer;
    struct list node;
    struct list held;
    struct env_task release;
    bool is_releasing;
};

/* ---- frames ---- */

static struct outgoing *outgoing_create(uint64_t to_boot, struct slice header, const struct slice *payload,
                                        unsigned payload_count)
{
    struct outgoing *o = memory_alloc(sizeof *o + (1 + payload_count) * sizeof o->slices[0]);
    o->to_boot = to_boot;
    o->count = 1 + payload_count;
    o->slices[0] = header;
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

static void free_held(struct held_frame *h)
{
    if (h->peer != NULL)
        h->peer->held_bytes -= h->frame.header_size + h->frame.payload.size;
    list_remove(&h->node);
    slice_unref(&h->frame.payload);
    free(h);
}

static void discard_held(struct rpc_channel *channel, const struct channel_peer *p)
{
    for (struct list *node = list_first(&channel->held), *next; node != &channel->held; node = next) {
        struct held_frame *h = LIST_ITEM(node, struct held_frame, node);
        next = node->next;
        if (h->peer == p)
            free_held(h);
    }
}

/* ---- sending to a peer ---- */

static uint64_t bytes_to_acknowledge(const struct channel_peer *p)
{
    return max_u64(p->reported, p->received - p->held_bytes);
}

static Flotilla__PeerQueue next_header(struct channel_peer *p)
{
    Flotilla__PeerQueue header = FLOTILLA__PEER_QUEUE__INIT;
    header.boot = p->channel->rpc->session;
    header.epoch = p->epoch;
    header.position = p->sent;
    header.acknowledged = p->reported = bytes_to_acknowledge(p);
    return header;
}

/* Takes over the references of the slices. A frame that the RPC layer drops shows up as a gap. */
static void transmit(struct channel_peer *p, const Flotilla__PeerQueue *header, const struct slice *slices,
                     unsigned count)
{
    const struct rpc_message message = {
        .type = p->channel->options.type,
        .ignores_queue_limit = count > 0, /* The window limits these frames. */
        .body = {.header = &header->base, .payload = slices, .payload_count = count},
    };
    (void)rpc_send(p->channel->rpc, p->id, &message);
}

static void send_status(struct channel_peer *p, bool is_probe)
{
    Flotilla__PeerQueue header = next_header(p);
    header.is_probe = is_probe;
    transmit(p, &header, NULL, 0);
}

static void on_probe(struct env_timer *timer);

static void schedule_probe(struct channel_peer *p)
{
    if (!env_timer_running(&p->probe))
        env_timer_start(p->channel->env, &p->probe, PROBE_INTERVAL_MS * NS_PER_MS, on_probe);
}

static void on_probe(struct env_timer *timer)
{
    struct channel_peer *p = container_of(timer, struct channel_peer, probe);
    if (p->is_epoch_confirmed && p->acknowledged == p->sent)
        return;
    send_status(p, true);
    schedule_probe(p);
}

static void send_backlog(struct channel_peer *p)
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

static void start_epoch(struct channel_peer *p, uint64_t epoch)
{
    discard_held(p->channel, p);
    p->epoch = epoch;
    p->sent = p->acknowledged = p->received = p->reported = 0;
    p->is_epoch_confirmed = false;
    discard_all(&p->backlog);
    p->backlog_bytes = 0;
    env_task_stop(p->channel->env, &p->overflow);
    if (p->channel->options.resets != NULL)
        ++*p->channel->options.resets;
    send_status(p, true);
    schedule_probe(p);
    p->channel->options.reset(p->channel->options.data, p->id);
}

static void on_overflow(struct env_task *task)
{
    struct channel_peer *p = container_of(task, struct channel_peer, overflow);
    start_epoch(p, p->epoch + 1);
}

static struct channel_peer *find_peer(const struct rpc_channel *channel, uint32_t id)
{
    LIST_FOR_EACH (node, &channel->peers)
        if (LIST_ITEM(node, struct channel_peer, node)->id == id)
            return LIST_ITEM(node, struct channel_peer, node);
    return NULL;
}

static struct channel_peer *need_peer(struct rpc_channel *channel, uint32_t id)
{
    struct channel_peer *p = find_peer(channel, id);
    if (p == NULL) {
        p = memory_zalloc(sizeof *p);
        p->channel = channel;
        p->id = id;
        list_init(&p->backlog);
        list_push(&channel->peers, &p->node);
    }
    return p;
}

static void on_peer_changed(void *data, uint32_t node_id, bool up)
{
    struct rpc_channel *channel = data;
    struct channel_peer *p = find_peer(channel, node_id);
    (void)up;
    if (p != NULL)
        start_epoch(p, p->epoch + 1);
    else
        channel->options.reset(channel->options.data, node_id);
}

static void free_peer(struct channel_peer *p)
{
    list_remove(&p->node);
    discard_held(p->channel, p);
    env_timer_stop(p->channel->env, &p->probe);
    env_task_stop(p->channel->env, &p->overflow);
    discard_all(&p->backlog);
    free(p);
}

static void on_peer_removed(void *data, uint32_t node_id)
{
    struct channel_peer *p = find_peer(data, node_id);
    if (p != NULL)
        free_peer(p);
}

/* ---- receiving from a peer ---- */

/* Returns true if the frame continues the current epoch, which it may have started. */
static bool follow_epoch(struct channel_peer *p, const Flotilla__PeerQueue *header)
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
    struct rpc_channel *channel = data;
    const Flotilla__PeerQueue *unpacked = rpc_unpack(channel->rpc, &flotilla__peer_queue__descriptor, frame);
    if (unpacked == NULL || unpacked->frame_size > frame->payload.size)
        return;
    const Flotilla__PeerQueue header = *unpacked; /* A callback may reuse the arena. */
    struct channel_peer *p = need_peer(channel, from);
    if (!follow_epoch(p, &header))
        return;
    bool has_advanced = header.acknowledged > p->acknowledged;
    p->acknowledged = header.acknowledged;
    p->received += frame->payload.size;
    send_backlog(p);
    if (header.is_probe || bytes_to_acknowledge(p) - p->reported >= ACKNOWLEDGE_BYTES)
        send_status(p, false);
    if (has_advanced && channel->options.acknowledged != NULL)
        channel->options.acknowledged(channel->options.data, from);
    if (header.frame_size == 0 || (header.to_boot != 0 && header.to_boot != channel->rpc->session))
        return;
    /* The receiver may keep state for the sender, and only a link that goes down ends that state. Both nodes
     * get a reset when the link comes up, which reports this loss. */
    if (!rpc_peer_is_up(channel->rpc, from))
        return;
    const struct slice payload = {frame->payload.owner, frame->payload.data + header.frame_size,
                                  frame->payload.size - header.frame_size};
    channel->options.received(channel->options.data, from, header.boot,
                              &(struct rpc_received){frame->payload.data, header.frame_size, payload});
}

/* ---- waiting for the access rules ---- */

bool rpc_channel_hold(struct rpc_channel *channel, uint32_t node_id, uint64_t session,
                      const struct rpc_received *frame)
{
    if (channel->is_releasing || (list_empty(&channel->held) && !rpc_access_is_behind(channel->rpc)))
        return false;
    size_t size = frame->header_size + frame->payload.size;
    struct buf *copy = buf_create(size); /* A reference could keep a much larger buffer alive. */
    unsigned char *payload = mempcpy(copy->data, frame->header, frame->header_size);
    if (frame->payload.size > 0)
        memcpy(payload, frame->payload.data, frame->payload.size);
    struct held_frame *h = memory_alloc(sizeof *h);
    *h = (struct held_frame){.peer = find_peer(channel, node_id),
                             .session = session,
                             .version = channel->rpc->access.required,
                             .frame = {copy->data, frame->header_size, {copy, payload, frame->payload.size}}};
    if (h->peer != NULL)
        h->peer->held_bytes += size;
    list_push(&channel->held, &h->node);
    return true;
}

/* Each frame needs only the version at its arrival, so continuous changes cannot starve it. */
static void on_release(struct env_task *task)
{
    struct rpc_channel *channel = container_of(task, struct rpc_channel, release);
    channel->is_releasing = true;
    while (!list_empty(&channel->held)) {
        struct held_frame *h = LIST_ITEM(list_first(&channel->held), struct held_frame, node);
        struct channel_peer *p = h->peer;
        if (h->version > channel->rpc->access.applied)
            break;
        channel->options.received(channel->options.data, p != NULL ? p->id : channel->rpc->options.node_id,
                                  h->session, &h->frame);
        free_held(h);
        if (p != NULL && bytes_to_acknowledge(p) - p->reported >= ACKNOWLEDGE_BYTES)
            send_status(p, false);
    }
    channel->is_releasing = false;
}

void channels_resume(struct rpc *rpc)
{
    LIST_FOR_EACH (node, &rpc->channels) {
        struct rpc_channel *channel = LIST_ITEM(node, struct rpc_channel, node);
        if (!list_empty(&channel->held))
            env_defer(channel->env, &channel->release, on_release);
    }
}

/* ---- public functions ---- */

struct rpc_channel *rpc_channel_create(struct rpc *rpc, const struct rpc_channel_options *options)
{
    struct rpc_channel *channel = memory_alloc(sizeof *channel);
    *channel = (struct rpc_channel){.env = rpc->options.env, .rpc = rpc, .options = *options};
    list_init(&channel->peers);
    list_init(&channel->held);
    list_push(&rpc->channels, &channel->node);
    channel->observer = (struct rpc_observer){
        .data = channel, .peer_changed = on_peer_changed, .peer_removed = on_peer_removed};
    rpc_add_observer(rpc, &channel->observer);
    rpc_set_message_handler(rpc, channel->options.type, on_frame, channel);
    return channel;
}

void rpc_channel_destroy(struct rpc_channel *channel)
{
    rpc_set_message_handler(channel->rpc, channel->options.type, NULL, NULL);
    rpc_remove_observer(&channel->observer);
    while (!list_empty(&channel->peers))
        free_peer(LIST_ITEM(list_first(&channel->peers), struct channel_peer, node));
    discard_held(channel, NULL);
    env_task_stop(channel->env, &channel->release);
    list_remove(&channel->node);
    free(channel);
}

size_t rpc_channel_backlog_bytes(const struct rpc_channel *channel, uint32_t node_id)
{
    const struct channel_peer *p = find_peer(channel, node_id);
    return p != NULL ? p->backlog_bytes : 0;
}

void rpc_channel_send(struct rpc_channel *channel, uint32_t node_id, uint64_t session, struct slice header,
                      const struct slice *payload, unsigned payload_count)
{
    struct channel_peer *p = need_peer(channel, node_id);
    if (!rpc_peer_is_up(channel->rpc, node_id)) {
        slice_unref(&header);
        p->sent++; /* The peer sees the dropped frame as a gap. */
        schedule_probe(p);
        return;
    }
    struct outgoing *o = outgoing_create(session, header, payload, payload_count);
    list_push(&p->backlog, &o->node);
    p->backlog_bytes += o->size;
    if (p->backlog_bytes > channel->options.backlog_bytes_max)
        env_defer(channel->env, &p->overflow, on_overflow);
    send_backlog(p);
}
