/* The responses of the native protocol, for the handlers of its requests (common/request.h). */
#ifndef FRONTEND_NATIVE_REQUEST_H
#define FRONTEND_NATIVE_REQUEST_H

#include "node/frontend/common/request.h"
#include "node/frontend/native/native_connection.h"
#include "node/service/partition_call.h"
#include "proto/client.pb-c.h"

/* Each of these ends the request. */
void request_respond(struct request *r, const ProtobufCMessage *response);
void request_respond_payload(struct request *r, const ProtobufCMessage *response, struct slice *payload,
                             unsigned payload_count);
/* Answers with an error status alone. `message` NULL: the error's own text. */
void request_fail(struct request *r, int error, const char *message);
void request_fail_status(struct request *r, const Flotilla__Status *status);
/* Like request_fail, with the status of status_routed. */
void request_fail_routed(struct request *r, int error, const char *message, const struct route *route);

/* Returns true if the topic id has the right size. Otherwise fails the request. */
bool request_check_topic_id(struct request *r, const ProtobufCBinaryData *topic_id);

/* Answers, but keeps the request for a callback that is still to come; request_finish ends it. */
void request_answer_early(struct request *r, int error, const char *message);

/* Calls `end_wait` of the connection's pending requests. */
void request_end_waits(struct native_connection *c);
/* Of a connection that closes. */
void request_detach_all(struct native_connection *c);
/* An ERROR frame; correlation 0 when it concerns the whole connection. */
void request_send_error(struct native_connection *c, uint64_t correlation, int error, const char *message);

/* A status with `message`, or the error's own text when it is NULL or empty. References `message`. */
Flotilla__Status status_make(int error, const char *message);
/* The same, with the route's leader if the error calls for a redirect. */
Flotilla__Status status_routed(int error, const char *message, const struct route *route);

#endif
