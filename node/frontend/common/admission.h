/* Limits the number of client connections, and keeps the node administrable when that limit is reached.
 *
 * Beyond max-connections, a new connection is closed, unless its protocol has administrative clients. It is
 * then kept briefly as an overflow connection: if its handshake identifies an administrative client it gets
 * one of a few reserved slots, otherwise an error. When there are too many overflow connections the oldest is
 * closed, so idle ones cannot block a new one. If a login is required, the connection remains an overflow
 * connection until the login has succeeded, so that a reserved slot cannot be taken without one.
 *
 * A connection that has logged in also counts against its user's share of max-connections. With access
 * control, the reserved slots are for users who may alter the cluster. */
#ifndef FRONTEND_COMMON_ADMISSION_H
#define FRONTEND_COMMON_ADMISSION_H

#include "node/frontend/common/connection.h"

/* Returns the connections that count against max-connections, on all cores of the host. */
unsigned admission_client_count(const struct server *s);
/* Takes ownership of a newly accepted stream. */
void admission_accept(struct listener *listener, struct env_stream *stream);
/* Call this when the handshake arrives, and again after a login. Returns false if the connection was rejected
 * and is being closed. */
bool admission_confirm(struct connection *c, bool is_admin);

#endif
