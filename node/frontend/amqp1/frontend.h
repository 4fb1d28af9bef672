/* The AMQP 1.0 frontend (docs/reference/amqp-1.0.md, decision 159). It has no listener of its own: the 0-9-1
 * frontend passes on each connection that starts with one of its protocol headers.
 *
 *   frame.c                  validates each frame before Proton gets it
 *   connection.c, sasl.c     input, output, memory and the login
 *   session.c, link.c        the life cycles of the connection, its sessions and their links
 *   incoming.c, outgoing.c   messages from and to the client
 *   transaction.c            the coordinator of local transactions */
#ifndef FRONTEND_AMQP1_FRONTEND_H
#define FRONTEND_AMQP1_FRONTEND_H

#include "node/frontend/common/connection.h"

/* The least size of the struct that embeds a connection for amqp1_adopt. */
enum { AMQP1_CONNECTION_SIZE = sizeof(struct connection) + 2048 };

/* The state that a node's connections share. */
struct amqp1_frontend *amqp1_frontend_create(struct server *s);
void amqp1_frontend_destroy(struct amqp1_frontend *f);

/* Takes over a connection whose first frame is `header`, and returns true, if that selects AMQP 1.0. The
 * former protocol must hold no resources but the input and the timer of the handshake. */
bool amqp1_adopt(struct amqp1_frontend *f, struct connection *c, const void *header);

#endif
