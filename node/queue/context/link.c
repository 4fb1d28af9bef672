/* Encodes queue frames, and passes them through a channel (rpc/channel.h) or within this node. */
#include "node/queue/context/link.h"

#include "node/base/assert.h"
#include "node/rpc/channel.h"
#include "proto/arena.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    /* Senders limit their bytes in flight, so only a peer that has stopped reading reaches this limit. */
    BACKLOG_BYTES_MAX = 512 << 20,
    ARENA_LIMIT_BYTES = 64 << 20,
};

/* A frame that waits for delivery within this node. */
struct local_frame {
    struct list node;
    struct slice packed, payload;
};

struct queue_link {
    struct env *env;
    struct rpc *rpc; /* NULL once the link is stopped. */
    struct queue_peer self;
    const struct queue_link_receiver *receivers[QUEUE_LINK_SIDES];
    struct rpc_channel *channel;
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

static void dispatch(struct queue_link *link, struct queue_peer from, const void *packed, size_t size,
                     const struct slice *payload)
{
    arena_reset(&link->arena);
    const Flotilla__QueueFrame *frame =
        flotilla__queue_frame__unpack(arena_allocator(&link->arena), size, packed);
    if (frame == NULL || frame->body_case == FLOTILLA__QUEUE_FRAME__BODY__NOT_SET)
        return;
    bool is_for_router = frame->body_case >= FLOTILLA__QUEUE_FRAME__BODY_RESULT;
    /* The engines go on, because they also serve the clients of other nodes. */
    if (is_for_router && rpc_channel_hold(link->channel, from.node_id, from.boot,
                                          &(struct rpc_received){packed, size, *payload}))
        return;
    const struct queue_link_receiver *r =
        link->receivers[is_for_router ? QUEUE_LINK_ROUTER : QUEUE_LINK_ENGINES];
    if (r != NULL)
        r->frame(r->data, from, frame, payload);
}

/* ---- within this node ---- */

static void free_local(struct local_frame *f)
{
    list_remove(&f->node);
    slice_unref(&f->packed);
    slice_unref(&f->payload);
    free(f);
}

static void on_deliver_local(struct env_task *task)
{
    struct queue_link *link = container_of(task, struct queue_link, deliver_local);
    struct list due;
    list_move(&link->local, &due);
    while (!list_empty(&due)) {
        struct local_frame *f = LIST_ITEM(list_first(&due), struct local_frame, node);
        if (link->rpc != NULL)
            dispatch(link, link->self, f->packed.data, f->packed.size, &f->payload);
        free_local(f);
    }
}

static void send_local(struct queue_link *link, const Flotilla__QueueFrame *frame,
                       const struct slice *payload, unsigned count)
{
    /* The log stamps a batch in place, while its sender may still need the original for a retry. */
    bool is_stored = frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_APPEND ||
                     frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_MOVE;
    struct local_frame *f = memory_alloc(sizeof *f);
    f->packed = pack_frame(frame);
    if (count == 0)
        f->payload = slice_none();
    else if (count == 1 && !is_stored)
        f->payload = slice_ref(payload[0]);
    else
        f->payload = concatenate(payload, count);
    list_push(&link->local, &f->node);
    env_defer(link->env, &link->deliver_local, on_deliver_local);
}

/* ---- from a peer ---- */

static void on_received(void *data, uint32_t node_id, uint64_t session, const struct rpc_received *frame)
{
    dispatch(data, (struct queue_peer){node_id, session}, frame->header, frame->header_size, &frame->payload);
}

static void on_reset(void *data, uint32_t node_id)
{
    struct queue_link *link = data;
    for (int side = 0; side < QUEUE_LINK_SIDES; side++)
        if (link->receivers[side] != NULL)
            link->receivers[side]->reset(link->receivers[side]->data, node_id);
}

/* ---- public functions ---- */

struct queue_link *queue_link_create(struct env *env, struct metrics *metrics, struct rpc *rpc,
                                     uint32_t node_id)
{
    struct queue_link *link = memory_zalloc(sizeof *link);
    link->env = env;
    link->rpc = rpc;
    link->self = (struct queue_peer){node_id, rpc_session(rpc)};
    list_init(&link->local);
    arena_init(&link->arena, ARENA_LIMIT_BYTES);
    const struct rpc_channel_options options = {.type = FRAME_PEER_QUEUE,
                                                .backlog_bytes_max = BACKLOG_BYTES_MAX,
                                                .resets = &link->resets,
                                                .data = link,
                                                .received = on_received,
                                                .reset = on_reset};
    link->channel = rpc_channel_create(rpc, &options);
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
    rpc_channel_destroy(link->channel);
    link->rpc = NULL;
    env_task_stop(link->env, &link->deliver_local);
    while (!list_empty(&link->local))
        free_local(LIST_ITEM(list_first(&link->local), struct local_frame, node));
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

size_t queue_link_backlog_bytes(const struct queue_link *link, uint32_t node_id)
{
    return link->rpc != NULL && node_id != link->self.node_id
               ? rpc_channel_backlog_bytes(link->channel, node_id)
               : 0;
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
    rpc_channel_send(link->channel, to.node_id, to.boot, pack_frame(frame), payload, payload_count);
}
