/* What the connections of the Kafka front door share on a node. Internal to this room. */
#ifndef FRONTEND_KAFKA_KAFKA_FRONTEND_H
#define FRONTEND_KAFKA_KAFKA_FRONTEND_H

#include "node/frontend/common/server.h"
#include "node/frontend/kafka/data/unacked.h"
#include "node/service/quota.h"
#include "proto/bytes.h"
#include "proto/kafka/apis.h"

enum {
    /* Keys from 0 on; those that are not served have no requests. */
    KAFKA_KEYS = KAFKA_API_DESCRIBE_TOPIC_PARTITIONS + 1,
    /* Finished requests whose memory is kept for the next ones. */
    KAFKA_SPARE_REQUESTS = 256,
};

struct kafka_front_metrics;

struct kafka_quota {
    struct quota table;
    struct histogram waits_ns;
};

struct kafka_front {
    struct queue spare_requests;
    unsigned spare_count;
    struct bytes scratch; /* where answers are encoded */
    uint64_t requests[KAFKA_KEYS];
    uint64_t malformed;
    struct histogram produce_ns; /* request read to answer queued */
    struct histogram fetch_ns;
    struct kafka_quota produce_quota, fetch_quota;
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
