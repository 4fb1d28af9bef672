/* Handles QUEUE_RECEIVE and QUEUE_SETTLE, and sends QUEUE_DELIVER. The messages that a receiver gets in one
 * loop iteration travel in one frame. */
#ifndef FRONTEND_NATIVE_QUEUES_RECEIVERS_H
#define FRONTEND_NATIVE_QUEUES_RECEIVERS_H

#include "node/frontend/native/connection/request.h"

/* See ../dispatch.h for the contract of a handler. */
void native_queue_receive(struct request *r, const ProtobufCMessage *message);
void native_queue_settle(struct request *r, const ProtobufCMessage *message);

/* Resumes the receivers that paused because of unsent output. */
void receivers_resume(struct native_connection *c);
/* Closes all receivers, and reports `error` to the client if the connection is still open. */
void receivers_end_all(struct native_connection *c, int error);

#endif
