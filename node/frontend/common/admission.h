/* Limits the number of client connections, and keeps the node administrable when that limit is reached.
 *
 * Beyond max-connections, a new connection is kept briefly as an overflow connection, because most clients
 * accept an error only as the result of their handshake. If the protocol has no handshake, it is closed.
 *
 * An administrative client gets one of a few reserved slots instead of the error. If a login is required, it
 * remains an overflow connection until the login has succeeded. When there are too many overflow connections,
 * a new one of its protocol displaces the oldest, so idle ones cannot block it. The other protocols may fill
 * only half of the overflow, and displace nothing.
 *
 * A connection that has logged in also counts against its user's share of max-connections. With access
 * control, the reserved slots are for users who may operate the cluster. */
#ifndef FRONTEND_COMMON_ADMISSION_H
#define FRONTEND_COMMON_ADMISSION_H

#include "node/frontend/common/connection.h"

/* Returns the connections that count against max-connections, on all cores of the host. */
unsigned admission_client_count(const struct server *s);
/* Takes ownership of a newly accepted stream. */
void admission_accept(struct listener *listener, struct env_stream *stream);
/* Ends the handshake: sets CONNECTION_OPEN and stops the handshake's timer. Call it just before the response
 * that reports success. Returns false if the connection is being closed, as after a rejection. */
bool admission_establish(struct connection *c);
/* Call this after a login. Returns false if the connection was rejected and is being closed. */
bool admission_confirm_login(struct connection *c);

#endif
