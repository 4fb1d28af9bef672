/* Handles QUEUE_SEND. Each sender of a connection is one publisher, with a reply address once it needs one.
 *
 * While a publisher is full, its requests wait in order. The connection keeps reading, so that settlements
 * and pings pass them. The waiting requests count against connection-bytes, which limits them. */
#ifndef FRONTEND_NATIVE_QUEUES_SENDERS_H
#define FRONTEND_NATIVE_QUEUES_SENDERS_H

#include "node/frontend/native/connection/request.h"

/* See ../dispatch.h for the contract of a handler. */
void native_queue_send(struct request *r, const ProtobufCMessage *message);

/* Ends the senders of a connection that closes, and their pending requests. */
void senders_close_all(struct native_connection *c);

#endif
