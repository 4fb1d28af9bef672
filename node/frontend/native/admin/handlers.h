/* The handlers that inspect, control and recover nodes. ../dispatch.h states their contract. */
#ifndef FRONTEND_NATIVE_ADMIN_HANDLERS_H
#define FRONTEND_NATIVE_ADMIN_HANDLERS_H

#include "node/frontend/native/connection/request.h"

void native_cluster_status(struct request *r, const ProtobufCMessage *message);
void native_recover(struct request *r, const ProtobufCMessage *message);
void native_node_control(struct request *r, const ProtobufCMessage *message);

#endif
