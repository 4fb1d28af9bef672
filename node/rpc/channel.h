/* A channel adds flow control and the detection of loss to the messages of one frame type
 * (docs/decisions/0012-links-between-nodes.md).
 *
 * Between two resets, frames arrive in order and without gaps. If a frame may have been lost, both nodes get
 * a reset and must send their state again. A window limits the bytes that can be ahead of Raft's messages on
 * a link, and the rest waits in the peer's backlog. A channel sends nothing to a peer until one of the two
 * nodes has used it. */
#ifndef RPC_CHANNEL_H
#define RPC_CHANNEL_H

#include "node/rpc/rpc.h"

struct rpc_channel;

/* The callbacks may send, but must not destroy the channel. They never run from inside rpc_channel_send. */
struct rpc_channel_options {
    uint16_t type;            /* A value of enum frame_type. */
    size_t backlog_bytes_max; /* A longer backlog is discarded, which causes a reset. */
    uint64_t *resets;         /* If not NULL, counts the resets with peers that have used the channel. */
    void *data;
    /* `session` is the sender's rpc_session. Is called only while the link to the sender is up, so a reset
     * follows when that process ends or its node is removed. */
    void (*received)(void *data, uint32_t node_id, uint64_t session, const struct rpc_received *frame);
    /* Is also called whenever the link to a peer comes up or goes down. */
    void (*reset)(void *data, uint32_t node_id);
    /* Is called when the peer has acknowledged more bytes. May be NULL. */
    void (*acknowledged)(void *data, uint32_t node_id);
};

struct rpc_channel *rpc_channel_create(struct rpc *rpc, const struct rpc_channel_options *options);
/* Must precede rpc_close. */
void rpc_channel_destroy(struct rpc_channel *channel);

/* Sends a frame to another node. Unless `session` is 0, only that process receives it. Takes over the
 * reference of `header`, which must not be empty, and adds its own to the payload. */
void rpc_channel_send(struct rpc_channel *channel, uint32_t node_id, uint64_t session, struct slice header,
                      const struct slice *payload, unsigned payload_count);
size_t rpc_channel_backlog_bytes(const struct rpc_channel *channel, uint32_t node_id);
/* Must be called first for a received frame that may carry messages for clients. Returns true if the frame
 * has to wait for the access rules (access_order.h). The channel then passes a copy to `received` later, in
 * order, unless a reset discards it. It occupies the window meanwhile. `node_id` may be this node. */
bool rpc_channel_hold(struct rpc_channel *channel, uint32_t node_id, uint64_t session,
                      const struct rpc_received *frame);

#endif
