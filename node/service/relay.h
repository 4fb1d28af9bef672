/* Passes a client's request to another node, for a frontend whose clients cannot follow a redirect to a
 * leader or coordinator. The other node executes the request with a session of the same user and address, so
 * it applies the ACLs and quotas itself. Traces reach the other nodes in the same way.
 *
 * The user's share (pools.h) and the limits of rpc/rpc.h apply to the requests in flight. */
#ifndef SERVICE_RELAY_H
#define SERVICE_RELAY_H

#include "node/base/buf.h"
#include "node/service/service.h"

/* Each channel has its own server and its own format of requests. A request of RELAY_API_LEADER or
 * RELAY_PARTITION is meant for a leader, and fails as soon as its node is silent. */
enum relay_channel { RELAY_API, RELAY_API_LEADER, RELAY_TRACE, RELAY_PARTITION };

/* Identifies a request that was sent. */
struct relay_ticket {
    enum relay_channel channel;
    uint32_t node_id;
    uint64_t request_id;
};

/* `status` is 0, the status of relay_respond, or an error of rpc_response_cb. `response` is valid during the
 * call. */
typedef void (*relay_cb)(void *data, int status, struct slice response);
/* Sends `request` to another node, and takes over its reference. Returns 0, and then calls `cb` exactly once,
 * never from inside this call. Otherwise nothing was sent: ERR_UNREACHABLE, ERR_OVERLOADED or ERR_TOO_LARGE.
 */
int relay_send(const struct session *session, enum relay_channel channel, uint32_t node_id,
               struct slice request, uint64_t timeout_ms, struct relay_ticket *ticket, relay_cb cb,
               void *data);
/* Asks the other node to respond soon. This can get lost, and the request then runs to its normal end. The
 * callback still runs. */
void relay_cancel(struct service *s, struct relay_ticket ticket);
/* Fails the requests that were sent with ERR_CONNECTION_LOST, while their callbacks can still use the
 * cluster. The service must be stopped, so that they send no others. */
void relay_abort_all(struct service *s);

struct relayed_request;
/* Executes a request of another node, and calls relay_respond exactly once, immediately or later. `session`
 * is valid until then, and `request` during the call. */
typedef void (*relay_handler)(void *data, struct relayed_request *r, const struct session *session,
                              struct slice request);
/* Sets the function that relay_cancel and relay_drain call. It must not call relay_respond itself. */
void relay_on_cancel(struct relayed_request *r, void (*cancel)(void *data), void *data);
const struct session *relay_session(const struct relayed_request *r);
/* Takes over the reference of `response`, and frees `r`. */
void relay_respond(struct relayed_request *r, int status, struct slice response);

/* The caller owns this, and keeps it in place until relay_stop. */
struct relay_server {
    struct service *service;
    enum relay_channel channel;
    relay_handler handler;
    void *data;
    struct list requests; /* Private. */
};
/* Starts to accept the requests of other nodes. The service's lower layers must be set. */
void relay_start(struct relay_server *server);
/* Cancels all requests in progress. */
void relay_drain(struct relay_server *server);
void relay_stop(struct relay_server *server);

#endif
