/* A connection of the Kafka front door.
 *
 *   4-byte length, request  ->  waiting  ->  running  ->  answered  ->  4-byte length, response
 *
 * Answers leave in the order of the requests. A request begins when the ones before it are answered, as a
 * client may count on; only produce requests run side by side, which is what a client pipelines. A muted
 * connection begins none. Internal to this room. */
#ifndef FRONTEND_KAFKA_KAFKA_CONNECTION_H
#define FRONTEND_KAFKA_KAFKA_CONNECTION_H

#include "node/base/memory.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/kafka/data/unacked.h"

enum {
    KAFKA_FRAME_MAX_SIZE = 100 * 1024 * 1024,
};

struct kafka_connection {
    struct connection base;
    struct queue waiting;    /* struct request, in order of arrival */
    struct queue running;    /* begun, also those whose answer waits for an earlier one's */
    unsigned running_others; /* of these, not produce requests */
    struct unacked_table unacked;
    bool advancing;
    struct env_task later;
    struct env_timer muted; /* while it runs */
    uint64_t muted_until_ns;
};

extern const struct connection_protocol kafka_protocol;

static inline struct kafka_connection *kafka_connection_of(struct connection *c)
{
    return container_of(c, struct kafka_connection, base);
}

/* Enforces the delay of a quota (KIP-219): for `ms`, nothing is read and no request begins. Responses are
 * still sent, and report the delay as throttle_time_ms. 0 has no effect. */
void kafka_connection_mute(struct kafka_connection *c, uint32_t ms);
/* Answers at the head of the line go out, and requests begin that may. */
void kafka_connection_advance(struct kafka_connection *c);
/* The same at the end of this loop turn: a request that begins may change what whoever has answered this one
 * is still going through. */
void kafka_connection_advance_later(struct kafka_connection *c);

#endif
