/* A connection of the native front door: HELLO first, then frames both ways, answers in any order, and push
 * streams. Internal to this room. */
#ifndef FRONTEND_NATIVE_NATIVE_CONNECTION_H
#define FRONTEND_NATIVE_NATIVE_CONNECTION_H

#include "node/base/memory.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/native/native_frontend.h"
#include "node/frontend/native/quota_gate.h"
#include "node/net/native_frame.h"
#include "node/service/groups/native_members.h"
#include <protobuf-c/protobuf-c.h>

enum {
    NATIVE_HELLO_TIMEOUT_MS = 10000,
    /* Before HELLO a stranger gets no more than this. */
    NATIVE_HELLO_MAX_SIZE = 16 * 1024,
    NATIVE_HEADER_MAX_SIZE = 1024 * 1024,
};

struct native_connection {
    struct connection base;
    struct queue requests; /* struct request, in order of arrival */

    struct quota_gate produce_gate;
    struct quota_gate fetch_gate; /* also holds back pushes */

    /* subscription.c */
    struct queue subscriptions;
    unsigned subscription_count;
    struct queue push_waiting;
    size_t push_reserved;

    struct member_channel members; /* receives the assignments of consumer group members */
};

extern const struct connection_protocol native_protocol;

/* Queues one frame; takes over the payload's references. The write follows at the end of the loop turn. */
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
