/* A stream is the part that senders and receivers share: the state that they have on one node, under an id,
 * for as long as one connection lasts. Private to client/core/queues. */
#ifndef CLIENT_CORE_QUEUES_STREAM_H
#define CLIENT_CORE_QUEUES_STREAM_H

#include "client/core/base/state.h"

struct core_stream {
    struct core *core;
    TAILQ_ENTRY(core_stream) link;
    struct core_work work;
    struct core_timer timer; /* Queues `work`. */
    uint16_t push_type;      /* The type of the frames that the node sends to this stream. */

    struct core_endpoint *endpoint; /* NULL unless the stream is attached. */
    uint64_t connection;
    uint64_t id; /* Each attachment has a new id, so frames for an earlier one are ignored. */
    bool is_watching;
};

void core_stream_init(struct core_stream *stream, struct core *core, uint16_t push_type,
                      void (*run)(struct core *core, struct core_work *work));
void core_stream_close(struct core_stream *stream);

/* Attaches the stream to any connected node. If there is none, starts connecting and returns false; the
 * stream's work runs when a connection opens. */
bool core_stream_attach(struct core_stream *stream);
/* Starts to connect to the nodes other than the one to which the stream is attached. */
void core_stream_seek_other_nodes(struct core_stream *stream);
/* Returns the next connected node after the one to which the stream is attached, or NULL. */
struct core_endpoint *core_stream_other_node(const struct core_stream *stream);
void core_stream_attach_to(struct core_stream *stream, struct core_endpoint *e); /* `e` must be connected. */
void core_stream_detach(struct core_stream *stream);
/* Returns true if the stream is attached, and its connection has ended. */
bool core_stream_is_lost(const struct core_stream *stream);
/* Turns the connection's liveness check on or off, for a stream that waits for frames without a request. */
void core_stream_watch(struct core_stream *stream, bool is_watching);
/* Sends a request whose response is ignored, if the stream has a connection. */
void core_stream_notify(struct core_stream *stream, uint16_t type, const ProtobufCMessage *message);
/* Runs the stream's work at this time, or never for UINT64_MAX. */
void core_stream_wake_at(struct core_stream *stream, uint64_t at_ns);
/* Returns the stream that a frame from this endpoint addresses, or NULL if it has detached. */
struct core_stream *core_stream_find(struct core_endpoint *e, uint16_t push_type, uint64_t id);

/* These two functions handle a QUEUE_DELIVER frame and a QUEUE_REPLY frame. */
void core_receiver_on_deliver(struct core_endpoint *e, const struct core_frame *frame);
void core_sender_on_reply(struct core_endpoint *e, const struct core_frame *frame);

#endif
