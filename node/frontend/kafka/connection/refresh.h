/* Makes librdkafka refresh its metadata when a node has become silent (decision 10). The library would wait
 * a minute for that node, but it requests Metadata when it loses any connection, and drops a broker that is
 * no longer listed. Each other node therefore closes its connections once, in a *round*:
 *
 *    IDLE -> WAITING for this host's turn -> CLOSING at the next Produce or Fetch -> closes idle ones -> IDLE
 *
 * An idle producer may keep its connection until its next Produce request, which is a surer occasion.
 * A connection ends only after every request that has begun has its response. It stays open if it requests
 * Metadata first, or if closing would lose or repeat records. Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_CONNECTION_REFRESH_H
#define FRONTEND_KAFKA_CONNECTION_REFRESH_H

#include "node/base/id_set.h"
#include "node/base/state_machine.h"
#include "node/frontend/common/server.h"

enum {
    /* How long a frozen or cut-off node stays listed. Its partitions have new leaders by then, and a shorter
     * stall costs no client its connection. */
    KAFKA_SILENT_LISTED_MS = 2000,
};

struct refresh {
    uint64_t closed; /* Number of closed connections. The other fields are private. */
    struct server *server;
    struct list clients;
    struct env_timer timer; /* Runs while there are clients. */
    struct state_machine round;
    bool has_first_turn;
    uint64_t stale_until_ms; /* The last round closes nothing after this time. */
    struct id_set handled;   /* The silent nodes that a round has covered. */
    uint64_t debt_until_ms;  /* Each round adds a fixed interval, which limits their rate. */
};

/* The part of a connection. Zeroed, it takes no part in rounds. */
struct refresh_client {
    struct list node;
    struct state_machine life;
    bool has_produced;
    int16_t last_api_key;
};

struct kafka_connection;

void refresh_init(struct refresh *refresh, struct server *server);
/* All clients must have been removed. */
void refresh_close(struct refresh *refresh);
/* These two may be called repeatedly. */
void refresh_add(struct kafka_connection *c);
void refresh_remove(struct kafka_connection *c);
/* Records that the client gets the current list of brokers. */
void refresh_note_listing(struct kafka_connection *c);
/* Call it for each request that arrives. Returns false if the connection is ending, and the request must be
 * dropped. The client then sends it again. */
bool refresh_admits(struct kafka_connection *c, int16_t api_key);

#endif
