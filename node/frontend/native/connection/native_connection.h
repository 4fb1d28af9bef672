/* A connection of the native frontend. `struct native_connection` holds its pending requests, subscriptions
 * and quota gates. The first frame must be HELLO. After it, responses may be sent in any order and are
 * interleaved with pushed frames. Internal to the native frontend. */
#ifndef FRONTEND_NATIVE_CONNECTION_NATIVE_CONNECTION_H
#define FRONTEND_NATIVE_CONNECTION_NATIVE_CONNECTION_H

#include "node/frontend/common/connection.h"
#include "node/frontend/native/connection/native_frontend.h"
#include "node/frontend/native/connection/quota_gate.h"
#include "node/net/native_frame.h"
#include "node/service/groups/native_members.h"
#include "proto/util/memory.h"
#include <protobuf-c/protobuf-c.h>

enum {
    NATIVE_HELLO_TIMEOUT_MS = 10000,
    /* Limit on the frame size until the handshake has completed. */
    NATIVE_HELLO_MAX_SIZE = 16 * 1024,
    NATIVE_HEADER_MAX_SIZE = 1024 * 1024,
    NATIVE_KEEPALIVE_MIN_MS = 10,
};

struct native_connection {
    struct connection base;
    struct list requests; /* Pending requests, in order of arrival. */

    struct quota_gate produce_gate;
    struct quota_gate fetch_gate; /* Delays fetches and subscription pushes. */
    uint32_t keepalive_ms;        /* The interval that the client requested in HELLO, or 0. */
    struct env_timer keepalive;   /* Sends keepalives while a quota or a queue is delaying requests. */

    /* subscription.c owns these fields. */
    struct list subscriptions;
    unsigned subscription_count;
    struct list push_waiting;
    size_t push_reserved;

    /* queues/senders.c and queues/receivers.c own these fields. */
    struct list senders;
    unsigned sender_count;
    unsigned pending_sends; /* QUEUE_SEND requests without a response. */
    struct list receivers;
    unsigned receiver_count;

    struct member_channel members; /* Receives the assignments of consumer group members. */
};

/* Queues one frame, which is written at the end of the loop iteration. Takes ownership of the payload's
 * references. */
void native_send(struct native_connection *c, uint16_t type, uint16_t flags, uint64_t correlation,
                 const ProtobufCMessage *header, struct slice *payload, unsigned payload_count);

static inline struct native_connection *native_connection_of(struct connection *c)
{
    return container_of(c, struct native_connection, base);
}

static inline bool native_is_open(const struct native_connection *c)
{
    return connection_is_open(&c->base);
}

#endif
