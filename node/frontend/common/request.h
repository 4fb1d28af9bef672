/* One client request of any protocol, from its frame to its response.
 *
 * The protocol's dispatcher creates a request and passes it to a handler. The handler must end it exactly
 * once, now or later, with one of the protocol's response functions (native/request.h,
 * kafka/kafka_request.h). Finished requests go to one pool per node, so that a steady flow of small requests
 * does not allocate them.
 *
 * Invariants: a request may outlive its connection; its response is then discarded. A request's memory counts
 * against the limits of its connection (connection-bytes) and of the node (requests_bytes) until it ends. */
#ifndef FRONTEND_COMMON_REQUEST_H
#define FRONTEND_COMMON_REQUEST_H

#include "node/frontend/common/connection.h"
#include "proto/arena.h"

struct fetch_call;

struct request {
    /* Read-only. */
    struct server *server;
    struct connection *connection; /* NULL once the connection has closed. */
    uint64_t started_ns;
    size_t held_bytes;         /* Memory that the request uses. */
    size_t arena_bytes;        /* The part of held_bytes that is in the arena. */
    size_t charged_bytes;      /* held_bytes plus the memory reserved for the response. */
    struct fair_hold hold;     /* Counts held_bytes for the user. */
    struct read_ticket ticket; /* Used by a fetch. */

    /* The protocol sets these fields. */
    struct list node; /* Link in one of the connection's request queues. */
    uint16_t type;
    int16_t version; /* Message version; 0 if the protocol does not version message types. */
    uint64_t correlation;
    /* Received bytes that `message` points into. They are released when the request ends. */
    struct slice payload;
    const void *message; /* The decoded message, allocated in the arena. */
    /* True once the request was passed to its handler. Only protocols that run requests in order use this. */
    bool begun;
    bool responded; /* True once the response is complete. No other response may be sent. */
    bool silent;    /* True if the client expects no response. */
    /* The encoded response while it waits for earlier responses. The request owns the array. */
    struct slice *response;
    unsigned response_count;

    /* The handler sets these fields. Both callbacks may be NULL. */
    void *state; /* The handler's state; see request_state. */
    /* Called when the connection closes, to cancel the service calls in progress. May end the request. */
    void (*cancel)(struct request *r);
    /* Makes the request stop waiting for records or for other clients. Called, possibly repeatedly, when the
     * client disconnects or the node stops. Must not free any request before it returns. */
    void (*end_wait)(struct request *r);

    /* Holds the decoded message and the handler's allocations. It must be the last field, because the pool
     * zeroes all fields before it and reuses the arena. */
    struct arena arena;
};

/* ---- for handlers ---- */

/* Returns the client's session. Requires that the connection has not closed. */
static inline const struct session *request_session(const struct request *r)
{
    return &r->connection->session;
}

/* Allocates zeroed memory that lives until the request ends or request_drop_state is called. */
void *request_state(struct request *r, size_t size);
void request_drop_state(struct request *r);
/* Allocates a zeroed array in the arena. Returns NULL if the arena's limit is reached. */
void *request_array(struct request *r, size_t count, size_t size);
/* Counts memory that the request keeps until it ends. */
void request_hold(struct request *r, size_t bytes);
/* Counts what the arena has gained since the last call. request_array does that itself. */
void request_hold_arena(struct request *r);
/* Reserves a part of the connection's limit for a response with up to `max_bytes` of records. */
void request_reserve_records(struct request *r, size_t max_bytes);
/* Returns 0 if a large response may be built now, otherwise ERR_CANCELED or ERR_OVERLOADED. Call it before
 * building a response after a wait, because many waiting requests can complete together. */
int request_check_output(const struct request *r);
/* Runs service_fetch within the connection's memory limits, and sets `cancel` and `end_wait`. `call` must be
 * at the start of the request's state. Its `data` is set to the request. */
void request_fetch(struct request *r, struct fetch_call *call,
                   void (*cb)(struct fetch_call *call, int status));

/* ---- for protocols ---- */

/* Creates a request and appends it to `queue`. Takes ownership of the `payload` reference. */
struct request *request_create(struct connection *c, struct list *queue, struct slice payload,
                               size_t frame_bytes);
/* Removes the request from its connection and queue, if it still has them. */
void request_detach(struct request *r);
/* Ends the request without sending anything. */
void request_finish(struct request *r);
void request_pool_close(struct server *s);

#endif
