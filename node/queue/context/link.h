/* The queue link carries QueueFrames (proto/schema/queue_peer.proto) between the routers and engines of all
 * nodes, including this one. The frames to a node arrive once and in order, and never from inside the sending
 * call. If some may have been lost, in either direction, both nodes get a `reset` before any later frame.
 *
 * The link shares the connections of Raft, and keeps only a small window of bytes in them, so that it neither
 * delays heartbeats nor fills their send queues. Senders limit their own bytes in flight.
 *
 * All functions and callbacks run on the event loop. */
#ifndef QUEUE_CONTEXT_LINK_H
#define QUEUE_CONTEXT_LINK_H

#include "node/base/buf.h"
#include "proto/schema/queue_peer.pb-c.h"
#include <stdbool.h>

struct env;
struct metrics;
struct queue_link;
struct rpc;

/* One process of a node. */
struct queue_peer {
    uint32_t node_id;
    uint64_t boot;
};

/* `metrics` may be NULL. */
struct queue_link *queue_link_create(struct env *env, struct metrics *metrics, struct rpc *rpc,
                                     uint32_t node_id);
/* Stops using the RPC layer. All later frames are dropped. */
void queue_link_stop(struct queue_link *link);
void queue_link_destroy(struct queue_link *link); /* The link must be stopped. */

enum queue_link_side { QUEUE_LINK_ENGINES, QUEUE_LINK_ROUTER, QUEUE_LINK_SIDES };

struct queue_link_receiver {
    void *data;
    /* The arguments are valid during the call; use slice_ref to keep the payload. They are not validated. */
    void (*frame)(void *data, struct queue_peer from, const Flotilla__QueueFrame *frame,
                  const struct slice *payload);
    /* Reports that frames may have been lost, or that the node has become reachable or unreachable. */
    void (*reset)(void *data, uint32_t node_id);
};
/* Sets or, with NULL, removes the receiver of one side's frames. It must stay in place until it is removed.
 */
void queue_link_set_receiver(struct queue_link *link, enum queue_link_side side,
                             const struct queue_link_receiver *receiver);

struct queue_peer queue_link_self(const struct queue_link *link);
bool queue_link_is_up(const struct queue_link *link, uint32_t node_id);
/* Returns the bytes that wait to be sent to another node. */
size_t queue_link_backlog_bytes(const struct queue_link *link, uint32_t node_id);

/* Sends a frame whose payload is the concatenation of the slices. The frame is copied and the slices are
 * referenced. A `to.boot` of 0 addresses the node's current process. The frame is dropped if the link is down
 * or that process has ended. A receiver within this node may modify the payload only if it is an append or a
 * move, which the link copies. */
void queue_link_send(struct queue_link *link, struct queue_peer to, const Flotilla__QueueFrame *frame,
                     const struct slice *payload, unsigned payload_count);

#endif
