/* Connects the parts of the native frontend to the server. Internal to that frontend. */
#ifndef FRONTEND_NATIVE_PROTOCOL_H
#define FRONTEND_NATIVE_PROTOCOL_H

#include "node/frontend/native/connection/native_frontend.h"

/* These functions implement `start` and `stop` of native_protocol. */
void *native_frontend_start(struct server *s);
void native_frontend_stop(struct server *s, void *state);

#endif
