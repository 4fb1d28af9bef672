/* Dispatches frames of the native protocol to their handlers. The table of request types is in dispatch.c,
 * and related handlers share a source file. */
#ifndef FRONTEND_NATIVE_DISPATCH_H
#define FRONTEND_NATIVE_DISPATCH_H

#include "node/frontend/native/connection/request.h"

/* Creates a request from the frame and calls its handler. Takes ownership of the frame's payload. */
void dispatch_frame(struct native_connection *c, struct frame *frame);
/* Returns the protobuf descriptor for the header of this frame type, or NULL if the type is not a request. */
const ProtobufCMessageDescriptor *dispatch_request_descriptor(uint16_t type);

/* Implements connection_protocol.send_login_result. */
void native_send_login_result(struct connection *c, struct request *r, const struct login_result *result);

/* The request handlers. `message` is the request's protobuf message, unpacked in the request's arena. */
void native_hello(struct request *r, const ProtobufCMessage *message);
void native_authenticate(struct request *r, const ProtobufCMessage *message);
void native_ping(struct request *r, const ProtobufCMessage *message);
void native_call(struct request *r, const ProtobufCMessage *message);
void native_metadata(struct request *r, const ProtobufCMessage *message);
void native_produce(struct request *r, const ProtobufCMessage *message);
void native_fetch(struct request *r, const ProtobufCMessage *message);
void native_list_offset(struct request *r, const ProtobufCMessage *message);
void native_subscribe(struct request *r, const ProtobufCMessage *message);
void native_credit(struct request *r, const ProtobufCMessage *message);
void native_unsubscribe(struct request *r, const ProtobufCMessage *message);
void native_init_producer(struct request *r, const ProtobufCMessage *message);
void native_commit_offsets(struct request *r, const ProtobufCMessage *message);
void native_fetch_offsets(struct request *r, const ProtobufCMessage *message);
void native_join_group(struct request *r, const ProtobufCMessage *message);
void native_group_heartbeat(struct request *r, const ProtobufCMessage *message);
void native_leave_group(struct request *r, const ProtobufCMessage *message);
void native_transaction_init(struct request *r, const ProtobufCMessage *message);
void native_transaction_end(struct request *r, const ProtobufCMessage *message);

#endif
