/* Stops all connections of a user who is above its share of user_bytes (decision 26).
 *
 * The other limits let each connection have one request and one response, which is too much if a user has
 * thousands of connections. A stopped connection reads nothing, begins no request and gets no delivery. The
 * stop ends when enough responses have been sent. The connections that prevent this are closed.
 *
 * Internal to this folder. */
#ifndef FRONTEND_COMMON_USER_STOP_H
#define FRONTEND_COMMON_USER_STOP_H

#include <stdbool.h>

/* A connection that has been stopped this long is closed if its pending requests hold much memory. */
enum { USER_STOP_TIMEOUT_MS = 10000 };

struct connection;

/* Returns true if the connection must wait. It is resumed afterwards, and gets a call of `output_ready`. */
bool user_stop_applies(struct connection *c);

#endif
