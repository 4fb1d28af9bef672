/* A session for the node's own work on behalf of a client. */
#ifndef SESSION_CHARGED_SESSION_H
#define SESSION_CHARGED_SESSION_H

#include "node/session/session.h"

/* Starts an internal session that takes from the pools under the name of the client's user, and never from
 * their reserves. It may outlive `client`. */
void session_init_charged(struct session *session, const struct session *client);

#endif
