/* The state that all connections of the native protocol share on a node: counters and their metrics. */
#ifndef FRONTEND_NATIVE_CONNECTION_NATIVE_FRONTEND_H
#define FRONTEND_NATIVE_CONNECTION_NATIVE_FRONTEND_H

#include "node/frontend/common/server.h"
#include "proto/frame.h"

enum { NATIVE_REQUEST_TYPES = FRAME_CALL + 1 };

struct native_metrics;

struct native_frontend {
    uint64_t requests[NATIVE_REQUEST_TYPES];
    uint64_t failed[NATIVE_REQUEST_TYPES];
    uint64_t pushed_bytes;
    struct histogram produce_ns; /* Time from reading the request to queueing the response. */
    struct histogram fetch_ns;
    struct native_metrics *registered; /* Private. */
};

extern const struct connection_protocol native_protocol;

static inline struct native_frontend *native_frontend(const struct server *s)
{
    return server_connection_state(s, &native_protocol);
}

#endif
