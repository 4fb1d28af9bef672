#include "node/rpc/channel.h"
#include "node/service/peer_channel.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct peer_channel {
    struct peer_channel_options options;
    struct rpc *rpc;
    struct rpc_channel *channel;
};

static void on_received(void *data, uint32_t node_id, uint64_t session, const struct rpc_received *frame)
{
    const struct peer_channel *c = data;
    if (!rpc_channel_hold(c->channel, node_id, session, frame))
        c->options.received(c->options.data, node_id, frame->header, frame->header_size);
}

static void on_reset(void *data, uint32_t node_id)
{
    const struct peer_channel *c = data;
    c->options.reset(c->options.data, node_id, rpc_peer_is_up(c->rpc, node_id));
}

static void on_acknowledged(void *data, uint32_t node_id)
{
    const struct peer_channel *c = data;
    c->options.acknowledged(c->options.data, node_id);
}

struct peer_channel *peer_channel_create(struct service *s, const struct peer_channel_options *options)
{
    struct peer_channel *c = memory_alloc(sizeof *c);
    const struct rpc_channel_options inner = {.type = (uint16_t)options->type,
                                              .backlog_bytes_max = options->backlog_bytes_max,
                                              .data = c,
                                              .received = on_received,
                                              .reset = on_reset,
                                              .acknowledged = on_acknowledged};
    *c = (struct peer_channel){.options = *options, .rpc = s->rpc};
    c->channel = rpc_channel_create(s->rpc, &inner);
    return c;
}

void peer_channel_destroy(struct peer_channel *c)
{
    rpc_channel_destroy(c->channel);
    free(c);
}

void peer_channel_send(struct peer_channel *c, uint32_t node_id, struct slice frame)
{
    rpc_channel_send(c->channel, node_id, 0, frame, NULL, 0);
}

size_t peer_channel_backlog_bytes(const struct peer_channel *c, uint32_t node_id)
{
    return rpc_channel_backlog_bytes(c->channel, node_id);
}
