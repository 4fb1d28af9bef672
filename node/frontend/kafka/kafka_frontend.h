/* What the connections of the Kafka front door share on a node. Internal to this room. */
#ifndef FRONTEND_KAFKA_KAFKA_FRONTEND_H
#define FRONTEND_KAFKA_KAFKA_FRONTEND_H

#include "node/frontend/common/server.h"
#include "node/frontend/kafka/data/unacked.h"
#include "proto/bytes.h"
#include "proto/kafka/apis.h"

enum {
    /* Keys from 0 on; those that are not served have no requests. */
    KAFKA_KEYS = KAFKA_API_DESCRIBE_TOPIC_PARTITIONS + 1,
};

struct kafka_front_metrics;

struct kafka_front {
    struct bytes scratch; /* where answers are encoded */
    uint64_t requests[KAFKA_KEYS];
    uint64_t malformed;
    struct histogram produce_ns; /* request read to answer queued */
    struct histogram fetch_ns;
    struct unacked_pool unacked;
    struct kafka_front_metrics *registered;
};

/* The `start` and `stop` functions of kafka_protocol. */
void *kafka_frontend_start(struct server *s);
void kafka_frontend_stop(struct server *s, void *state);

static inline struct kafka_front *kafka_frontend(const struct server *s)
{
    return s->frontends[LISTENER_KAFKA].state;
}

#endif
