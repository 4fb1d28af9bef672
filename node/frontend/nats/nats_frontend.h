/* The NATS frontend (docs/reference/nats.md): core NATS on subjects/, and JetStream in jetstream/.
 * This header has the state that a node's NATS connections share. */
#ifndef FRONTEND_NATS_NATS_FRONTEND_H
#define FRONTEND_NATS_NATS_FRONTEND_H

#include "node/frontend/common/connection.h"
#include "node/frontend/nats/operation.h"

extern const struct connection_protocol nats_protocol;

enum nats_failure {
    NATS_FAILURE_PROTOCOL,
    NATS_FAILURE_LOGIN,
    NATS_FAILURE_UNAVAILABLE,
    NATS_FAILURE_STALE,
    NATS_FAILURE_SLOW_CONSUMER,
    NATS_FAILURES
};

struct nats_frontend {
    struct server *server;
    struct jetstream *jetstream;
    struct list informed;       /* The connections that accept further INFO operations. */
    struct env_timer info_poll; /* Runs while `informed` is not empty. */
    uint32_t nodes_digest;      /* Checksum of the cluster's NATS addresses at the last poll. */
    struct slice large_payload; /* The last large payload that was delivered, which its subscribers share. */
    const void *last_payload;   /* Only compared, to count the consecutive deliveries of one message. */
    uint64_t
        last_payload_ns; /* Identifies the loop iteration, because a later message may have that address. */
    size_t payload_repeats;

    uint64_t operations[NATS_VERBS], failures[NATS_FAILURES];
    uint64_t deliveries, rejections, no_responders;
    struct metric operation_metrics[NATS_VERBS], failure_metrics[NATS_FAILURES];
    struct metric deliveries_metric, rejections_metric, no_responders_metric;
};

void *nats_frontend_start(struct server *s);
void nats_frontend_stop(struct server *s, void *state);

#endif
