/* The AMQP 1.0 frontend (docs/reference/amqp-1.0.md). It has no listener of its own: the 0-9-1 frontend
 * passes on each connection that starts with one of its protocol headers.
 *
 *   proto/amqp1/frame.c      validates each frame before Proton gets it
 *   connection.c, sasl.c     input, output, memory and the login
 *   session.c, link.c        the life cycles of the connection, its sessions and their links
 *   incoming.c, outgoing.c   messages from and to the client
 *   transaction.c            the coordinator of local transactions */
#ifndef FRONTEND_AMQP1_FRONTEND_H
#define FRONTEND_AMQP1_FRONTEND_H

#include "node/frontend/common/connection.h"

extern const struct connection_protocol amqp1_protocol;

/* These functions implement its `start` and `stop`. */
void *amqp1_frontend_start(struct server *s);
void amqp1_frontend_stop(struct server *s, void *state);

#endif
