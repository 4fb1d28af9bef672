/* A connection of the Kafka frontend. It keeps its requests in two queues, `waiting` and `running`:
 *
 *    4-byte length, request  ->  waiting  ->  running  ->  responded  ->  4-byte length, response
 *
 * Invariants: responses are sent in request order. A request starts only after all earlier ones have
 * responses, as Kafka clients expect. The exception is consecutive Produce requests, which clients pipeline
 * and which run concurrently. A muted connection starts no request.
 *
 * Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_CONNECTION_KAFKA_CONNECTION_H
#define FRONTEND_KAFKA_CONNECTION_KAFKA_CONNECTION_H

#include "node/frontend/common/connection.h"
#include "node/frontend/kafka/connection/refresh.h"
#include "node/frontend/kafka/connection/unacked.h"
#include "proto/util/memory.h"

enum {
    KAFKA_FRAME_MAX_SIZE = 100 * 1024 * 1024,
};

struct kafka_connection {
    struct connection base;
    struct list waiting; /* Requests that have not started, in order of arrival. */
    /* Started requests, including those whose response waits for an earlier one. */
    struct list running;
    unsigned running_others; /* Number of running requests that are not Produce requests. */
    struct unacked_table unacked;
    struct list share_sessions; /* The share sessions that end with this connection. */
    bool is_librdkafka;         /* ApiVersions has named librdkafka or a known binding. */
    bool may_be_librdkafka;     /* It has named software that is not known to be something else. */
    bool produces_without_acks; /* A Produce request with acks=0 has arrived. */
    bool fetch_was_cut;         /* A limit of the node kept a partition out of the last Fetch response. */
    bool advancing;
    struct refresh_client refresh;
    struct env_task later;
    struct env_timer muted; /* The connection is muted while this timer runs. */
    uint64_t muted_until_ns;
};

static inline struct kafka_connection *kafka_connection_of(struct connection *c)
{
    return container_of(c, struct kafka_connection, base);
}

/* Enforces the delay of a quota (KIP-219): for `ms`, nothing is read and no request begins. Responses are
 * still sent, and report the delay as throttle_time_ms. 0 has no effect. */
void kafka_connection_mute(struct kafka_connection *c, uint32_t ms);
/* Ends the delay early, and starts the requests that may run. */
void kafka_connection_unmute(struct kafka_connection *c);
/* Sends the completed responses at the head of the queue, and starts the requests that may run. */
void kafka_connection_advance(struct kafka_connection *c);
/* Calls kafka_connection_advance at the end of this loop iteration. Handlers must use this variant, because
 * starting the next request could modify data that the call stack is still iterating over. */
void kafka_connection_advance_later(struct kafka_connection *c);

#endif
