/* The frontend of Pulsar's binary protocol (docs/reference/pulsar.md, decision 48). This header has the
 * state that a node's Pulsar connections share. */
#ifndef FRONTEND_PULSAR_CONNECTION_PULSAR_FRONTEND_H
#define FRONTEND_PULSAR_CONNECTION_PULSAR_FRONTEND_H

#include "node/frontend/common/connection.h"
#include "proto/arena.h"
#include "proto/bytes.h"

extern const struct connection_protocol pulsar_protocol;

#define PULSAR_ADMIN_REJECTION                                                                               \
    "Flotilla does not serve Pulsar's REST API for administration, lookups and functions; use a pulsar:// "  \
    "URL for clients, and the flotilla command or its HTTP API for administration"

enum pulsar_counter {
    PULSAR_COMMANDS,
    PULSAR_PUBLISHED,
    PULSAR_DUPLICATES,
    PULSAR_DELIVERIES,
    PULSAR_REJECTIONS,
    PULSAR_REDELIVERY_REQUESTS,
    PULSAR_SEEKS,
    PULSAR_DISCONNECTS,
    PULSAR_COUNTERS
};

struct pulsar_frontend {
    struct arena arena; /* Holds the command that is being executed. */
    uint64_t counters[PULSAR_COUNTERS];
    struct metric metrics[PULSAR_COUNTERS];
};

#endif
