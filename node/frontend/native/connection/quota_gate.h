/* Enforces the delay that a quota imposes on a native connection.
 *
 * The connection must not simply stop reading: its client would get no response to pings and group
 * heartbeats, and would consider the node dead. So only the requests that the quota covers are held back, in
 * a queue. They count against connection-bytes meanwhile, which limits the queue. At that limit, the
 * connection sends keepalives (native_connection.c).
 *
 * Invariant: requests pass a gate in their order of arrival. */
#ifndef FRONTEND_NATIVE_CONNECTION_QUOTA_GATE_H
#define FRONTEND_NATIVE_CONNECTION_QUOTA_GATE_H

#include "node/frontend/common/request.h"

/* All fields are private. */
struct quota_gate {
    struct connection *connection;
    enum quota_kind kind;
    struct list held; /* Delayed requests, oldest first. */
    struct env_timer timer;
    uint64_t blocked_until_ns;
    void (*opened)(struct quota_gate *gate);
};

/* Initializes an open gate. `opened`, which may be NULL, is called when a delay has ended and the held
 * requests have started. */
void quota_gate_init(struct quota_gate *gate, struct connection *c, enum quota_kind kind,
                     void (*opened)(struct quota_gate *gate));
/* Stops the gate's timer. The held requests must have been canceled. */
void quota_gate_close(struct quota_gate *gate);

/* Calls `start` now, or when the gate opens. Uses the request's state until then. If the connection closes
 * first, the request ends without a response. */
void quota_gate_enter(struct quota_gate *gate, struct request *r, void (*start)(struct request *r));
/* Fails the held requests with a retriable error, which shows the client that they had no effect. */
void quota_gate_reject(struct quota_gate *gate);
/* Blocks the gate for at least `delay_ms` from now. 0 has no effect. */
void quota_gate_block(struct quota_gate *gate, uint32_t delay_ms);
bool quota_gate_is_blocked(const struct quota_gate *gate);
bool quota_gate_holds_requests(const struct quota_gate *gate);
/* Ends the current delay in the next loop iteration. */
void quota_gate_expire(struct quota_gate *gate);

#endif
