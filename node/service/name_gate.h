/* The gate that a request passes before it resolves a name. A request that has passed sees every change of
 * definitions that completed before it arrived, on any node (decision 34).
 *
 * The gate is open while the node holds its routing lease, and passing it then costs one read of the clock.
 * Otherwise the request waits as long as its `name_need` allows. Handlers do not call the gate. The code that
 * dispatches to them does:
 *
 *   all input of a connection, of any protocol      frontend/common/connection.c
 *   all operations of the HTTP APIs and the tool    api/call.c
 *   all calls on queues, exchanges and policies     service/queues/definitions/definition_op.c
 *   the requests of Kafka, SQS, SNS, JetStream and Pulsar, in their dispatchers
 *
 * A connection continues without the lease after a while, because heartbeats, acknowledgements and records
 * need no majority of the metadata log. The other places then stop the requests that do. */
#ifndef SERVICE_NAME_GATE_H
#define SERVICE_NAME_GATE_H

#include "node/cluster/routing/routing_lease.h"

struct service;

/* A request that only prefers current names runs after a failed wait too, but must then not report that
 * something is missing. Its limit counts from the moment when the gate was found closed, so an outage delays
 * such requests once, and not each of them. */
enum name_need {
    NAMES_REQUIRED,          /* The request fails after its own timeout. */
    NAMES_PREFERRED,         /* NAMES_PREFERRED_WAIT_MS, which outlasts a reconnect or an election. */
    NAMES_PREFERRED_BRIEFLY, /* NAMES_BRIEF_WAIT_MS, for the traffic of partitions. */
};

enum { NAMES_REQUIRED_WAIT_MS = 10000, NAMES_PREFERRED_WAIT_MS = 2000, NAMES_BRIEF_WAIT_MS = 500 };
enum { NAMES_PENDING = 1 }; /* Unlike a result, it is positive. */

struct name_wait;
typedef void (*name_wait_cb)(struct name_wait *wait, int status);

/* The caller owns the wait, zeroes it before its first use, and keeps it in place until the callback. */
struct name_wait {
    uint32_t timeout_ms; /* The request's own timeout. 0 selects NAMES_REQUIRED_WAIT_MS. */

    /* Private. */
    int64_t remaining_ms;
    struct name_gate *gate;
    struct list node;
    struct routing_wait lease;
    name_wait_cb cb;
};

/* Returns the result, or NAMES_PENDING and passes it to `cb` later. The result is 0 if the node has every
 * change that completed before this call, and otherwise ERR_LEADER_NOT_AVAILABLE or ERR_SHUTTING_DOWN. */
int names_await(struct service *s, struct name_wait *wait, enum name_need need, name_wait_cb cb);
/* Returns true if names_await would return 0. */
bool names_are_current(const struct service *s);
/* Returns the static message for an error of names_await. */
const char *names_error_text(int status);

static inline bool name_wait_is_pending(const struct name_wait *wait)
{
    return wait->cb != NULL;
}
/* Ends the wait without a callback. Does nothing unless it is pending. */
void name_wait_stop(struct name_wait *wait);

/* Only service.c calls these. name_gate_drain fails the pending waits. */
struct name_gate *name_gate_create(struct service *s);
void name_gate_drain(struct name_gate *gate);
void name_gate_destroy(struct name_gate *gate);

#endif
