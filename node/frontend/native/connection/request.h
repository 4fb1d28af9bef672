/* Functions with which the handlers of native requests (common/request.h) send their responses. */
#ifndef FRONTEND_NATIVE_CONNECTION_REQUEST_H
#define FRONTEND_NATIVE_CONNECTION_REQUEST_H

#include "node/frontend/common/request.h"
#include "node/frontend/native/connection/native_connection.h"
#include "node/service/partition_call.h"
#include "proto/schema/client.pb-c.h"

/* Sends the response and ends the request. request_respond_payload also takes ownership of the payload's
 * references. */
void request_respond(struct request *r, const ProtobufCMessage *response);
void request_respond_payload(struct request *r, const ProtobufCMessage *response, struct slice *payload,
                             unsigned payload_count);
/* Ends the request with a response that contains only a status; error 0 means success. If `message` is NULL,
 * the error's standard text is sent. */
void request_fail(struct request *r, int error, const char *message);
void request_fail_status(struct request *r, const Flotilla__Status *status);
/* Fails the request like request_fail, and includes the route's leader if the client should be redirected. */
void request_fail_routed(struct request *r, int error, const char *message, const struct route *route);

/* Returns true if the topic id has the right size. Otherwise fails the request. */
bool request_check_topic_id(struct request *r, const ProtobufCBinaryData *topic_id);

/* Sends an error response, but keeps the request alive for a pending callback, which must call
 * request_finish. */
void request_fail_early(struct request *r, int error, const char *message);

/* Calls `end_wait` of the connection's pending requests. */
void request_end_waits(struct native_connection *c);
/* Detaches and cancels the pending requests of a connection that is closing. */
void request_detach_all(struct native_connection *c);
/* Sends an ERROR frame. `correlation` is 0 if the error concerns the entire connection. */
void request_send_error(struct native_connection *c, uint64_t correlation, int error, const char *message);

/* Returns a status that references `message`, or the error's standard text if `message` is NULL or empty. */
Flotilla__Status status_make(int error, const char *message);
/* Returns a status like status_make, with the route's leader if the client should be redirected. */
Flotilla__Status status_routed(int error, const char *message, const struct route *route);
/* Works like request_respond for a request without effects, which fails if there is no memory for the
 * response. */
void request_respond_to_read(struct request *r, const ProtobufCMessage *response);

#endif
