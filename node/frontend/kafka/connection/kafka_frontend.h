/* The state that all Kafka connections of a node share: counters, metrics and buffers. Internal to the Kafka
 * frontend. */
#ifndef FRONTEND_KAFKA_CONNECTION_KAFKA_FRONTEND_H
#define FRONTEND_KAFKA_CONNECTION_KAFKA_FRONTEND_H

#include "node/frontend/common/server.h"
#include "node/frontend/kafka/connection/fetch_session.h"
#include "node/frontend/kafka/connection/refresh.h"
#include "node/frontend/kafka/connection/unacked.h"
#include "proto/bytes.h"
#include "proto/kafka/apis.h"

enum {
    /* Size of the arrays that are indexed by API key. Entries of unsupported APIs stay zero. */
    KAFKA_KEYS = KAFKA_API_DELETE_SHARE_OFFSETS + 1,
};

struct kafka_frontend_metrics;
struct request;

struct kafka_frontend {
    void (*dispatch)(struct request *r); /* Decodes a request whose turn has come, and runs its handler. */
    struct bytes scratch;                /* Reusable buffer for encoding responses. */
    uint64_t requests[KAFKA_KEYS];
    uint64_t malformed;
    struct histogram produce_ns; /* Time from reading the request to queueing the response. */
    struct histogram fetch_ns;
    struct unacked_pool unacked;
    struct fetch_sessions fetch_sessions;
    struct share_sessions *share_sessions;
    struct refresh refresh;
    struct kafka_frontend_metrics *registered;
};

extern const struct connection_protocol kafka_protocol;

static inline struct kafka_frontend *kafka_frontend(const struct server *s)
{
    return server_connection_state(s, &kafka_protocol);
}

#endif
