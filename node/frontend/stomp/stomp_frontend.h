/* The STOMP frontend (docs/reference/stomp.md), on common/destinations/. */
#ifndef FRONTEND_STOMP_STOMP_FRONTEND_H
#define FRONTEND_STOMP_STOMP_FRONTEND_H

#include "node/frontend/common/connection.h"

extern const struct connection_protocol stomp_protocol;

/* Returns the commands of a connected client, for the tests that cover them all, and then NULL. */
const char *stomp_command_name(size_t index);

#endif
