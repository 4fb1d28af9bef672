/* One request from its frame to its answer. Created by dispatch; the handler must end it exactly once, now or
 * later, with one of the request_respond, request_fail or request_finish functions. It outlives its
 * connection: answers to a client that has gone are dropped. Internal to this room. */
#ifndef FRONTEND_NATIVE_REQUEST_H
#define FRONTEND_NATIVE_REQUEST_H

#include "node/frontend/native/native_connection.h"
#include "node/service/leader_wait_queue.h"
#include "proto/arena.h"
#include "proto/client.pb-c.h"

struct request {
    struct server *server;
    struct native_connection *connection; /* NULL once it is gone */
    struct queue node;
    uint16_t type;
    uint64_t correlation;
    uint64_t started_ns;
    size_t held_bytes;    /* its frame and what that unpacked to */
    size_t charged_bytes; /* these, and what the answer may need */
    struct slice payload; /* owned by the request until a handler takes it (slice_none) */
    void *state;          /* of the handler: request_state */
    bool answered;        /* nothing more is sent for it */
    bool silent;          /* the client wants no answer */
    void (*handle)(struct request *r, const ProtobufCMessage *message);
    const ProtobufCMessage *message;
    struct parked parked;
    /* The connection is gone: end early what waits for nothing else. May be NULL. */
    void (*cancel)(struct request *r);
    /* The client is leaving: stop waiting. Must not end the request from inside. May be NULL. */
    void (*end_wait)(struct request *r);
    struct arena arena; /* the unpacked message, and what the handler builds; until the request ends. Last: it
                           is reused */
};

struct request *request_create(struct native_connection *c, const struct frame *frame);
/* It has unpacked its message, which it keeps until it ends. */
void request_hold_message(struct request *r);
/* Zeroed memory that lives as long as the request. Once per request, or after request_drop_state. */
void *request_state(struct request *r, size_t size);
void request_drop_state(struct request *r);
/* An array in the request's arena; NULL when its bound is reached. */
void *request_array(struct request *r, size_t count, size_t size);

/* To be asked before a large answer is built later than its request was read: the bound on reading has not
 * seen it, and many come due at once. 0, or the error to fail the request with. */
int request_check_output(const struct request *r);

/* Each of these ends the request. */
void request_respond(struct request *r, const ProtobufCMessage *response);
void request_respond_payload(struct request *r, const ProtobufCMessage *response, struct slice *payload,
                             unsigned payload_count);
/* Answers with an error status alone. `message` NULL: the error's own text. */
void request_fail(struct request *r, int error, const char *message);
void request_fail_status(struct request *r, const Flotilla__Status *status);
void request_finish(struct request *r); /* nothing is sent */

/* Answers, but keeps the request for a callback that is still to come; request_finish ends it. */
void request_answer_early(struct request *r, int error, const char *message);

/* Waits for the partition to have a leader; its handler will be called again with the same message, and must
 * not have taken anything from the request. */
void request_park(struct request *r, uint64_t group_id);

/* Calls `end_wait` of the connection's pending requests. */
void request_end_waits(struct native_connection *c);
/* Of a connection that closes. */
void request_detach_all(struct native_connection *c);
/* An ERROR frame; correlation 0 when it concerns the whole connection. */
void request_send_error(struct native_connection *c, uint64_t correlation, int error, const char *message);
/* Frees the spare requests. */
void request_free_spare(struct server *s);

/* A status with `message`, or the error's own text when it is NULL or empty. References `message`. */
Flotilla__Status status_make(int error, const char *message);

#endif
