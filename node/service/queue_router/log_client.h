/* A log client sends requests to the leader of one queue log, and follows that leader across elections.
 *
 * It is connected to one leader and term at a time. Within a connection, the leader receives all frames in
 * order. When a connection ends, its pending requests are dropped without a callback, and the owner repeats
 * those that it still needs after the next `connected`. The leader never executes a frame of an earlier
 * connection after one of a later connection. */
#ifndef SERVICE_QUEUE_ROUTER_LOG_CLIENT_H
#define SERVICE_QUEUE_ROUTER_LOG_CLIENT_H

#include "node/base/retry.h"
#include "node/queue/engine.h"
#include "node/service/queue_router/router.h"

/* A leader that has rejected every request for this long is *stalled*. It is longer than a fence and a
 * consumer's grace period, and shorter than the frontends' timeouts, whose errors could not name the cause.
 */
enum { LOG_STALL_MS = 15000 };

struct log_client;

struct log_client_callbacks {
    void (*connected)(struct log_client *c); /* Never runs from inside a call to this module. */
    /* May run from inside log_client_retry and log_client_reconnect, and must not close a client. May be
     * NULL. */
    void (*disconnected)(struct log_client *c);
    /* Returns true if the client need not poll for a leader until log_client_resume. May be NULL. */
    bool (*is_idle)(struct log_client *c);
};

struct log_client {
    struct queue_router *router;    /* Read-only. */
    uint64_t log_id;                /* Read-only. */
    struct queue_log_leader leader; /* Read-only. The node id is 0 while the client is not connected. */
    char *rejection; /* Read-only. The text of the last result if that was a temporary rejection, or NULL. */

    const struct log_client_callbacks *callbacks; /* This field and the following ones are private. */
    struct known_log *log;
    struct list node;
    struct list requests;
    struct env_task check;
    struct env_timer retry;
    uint64_t backoff_ns;
    uint64_t connected_ns;
    uint64_t first_rejection_ns, last_rejection_ns; /* Of an unbroken series; the last is 0 without one. */
};

struct log_request;
typedef void (*log_request_cb)(struct log_request *req, const Flotilla__QueueResult *result,
                               const struct slice *payload);

/* The owner keeps a request in place while it is pending. It starts out zeroed. */
struct log_request {
    /* Set when an attempt ends with anything but a temporary rejection. Only the owner clears it. */
    bool may_have_effect;

    struct log_client *client; /* This field and the following ones are private. */
    uint64_t id;               /* 0 unless the request is pending. */
    log_request_cb cb;
    struct list node;
    UT_hash_handle hh;
};

void log_client_open(struct log_client *c, struct queue_router *r, uint64_t log_id,
                     const struct log_client_callbacks *callbacks);
/* Drops the pending requests and ends the callbacks. Closing a zeroed or closed client has no effect. */
void log_client_close(struct log_client *c);
/* These two end the connection. The next one starts after a back-off, or in this loop iteration. */
void log_client_retry(struct log_client *c);
void log_client_reconnect(struct log_client *c);
/* Must be called when `is_idle` becomes false. */
void log_client_resume(struct log_client *c);

static inline bool log_client_is_connected(const struct log_client *c)
{
    return c->leader.node_id != 0;
}

/* These two need a connection. They fill in the frame's log id, term and request id. `payload` may be NULL.
 */
void log_client_send(struct log_client *c, Flotilla__QueueFrame *frame, const struct slice *payload);
void log_client_request(struct log_client *c, struct log_request *req, Flotilla__QueueFrame *frame,
                        const struct slice *payload, log_request_cb cb);
/* Ignores the result of a request. Has no effect unless the request is pending. */
void log_request_stop(struct log_client *c, struct log_request *req);

static inline bool log_request_is_pending(const struct log_request *req)
{
    return req->id != 0;
}

/* ---- the rule for retries (decision 28) ---- */

/* Judges the error that the client has just received. A request with a deadline needs only retry_can_help.
 * Returns 0 if `req` is to be repeated, and otherwise the error to report, which log_result_text explains:
 *   ERR_LIMIT_REACHED  for a full table
 *   ERR_READ_ONLY      for a full disk
 *   ERR_TIMED_OUT      if the leader is stalled, and an earlier attempt may have taken effect
 *   `status`           if the leader is stalled, or the error is not temporary */
int log_client_failure(const struct log_client *c, const struct log_request *req, int status);
/* Returns true if the controller has no room for a log that a message needs. After other errors, the message
 * waits for a controller as it would for a leader. */
bool log_creation_is_rejected(int status);
/* Returns the explanation of a result's error. */
const char *log_result_text(const Flotilla__QueueResult *result);

/* ---- events of the router ---- */

void log_clients_receive(struct queue_router *r, const Flotilla__QueueFrame *frame,
                         const struct slice *payload);
void log_clients_leader_changed(struct queue_router *r, uint64_t log_id);
void log_clients_link_reset(struct queue_router *r, uint32_t node_id);

#endif
