/* The AMQP 0-9-1 frontend (docs/reference/amqp.md). It translates methods into calls of node/service/queues,
 * and decides nothing about queues itself. Where RabbitMQ differs from the specification, it follows
 * RabbitMQ.
 *
 *   amqp_connection.c   frames, heartbeats, flow control and the end of a connection
 *   handshake.c, sasl.c the methods of the class `connection`
 *   channel.c, call.c   the order in which a channel's methods run, and its errors
 *   queues.c, exchanges.c, publish.c, consume.c, stream.c, get.c, settle.c, transaction.c   the other methods
 *
 * This header holds the state that all AMQP connections of a node share. */
#ifndef FRONTEND_AMQP_AMQP_FRONTEND_H
#define FRONTEND_AMQP_AMQP_FRONTEND_H

#include "node/frontend/common/connection.h"
#include "proto/amqp/message.h"
#include "proto/amqp/method.h"

extern const struct connection_protocol amqp_protocol;

struct amqp_frontend {
    /* Working memory, which is free again when the function that uses it returns. */
    struct amqp_import import;
    struct bytes frames, header, table;

    uint64_t methods[AMQP_METHOD_KINDS]; /* Methods received. */
    uint64_t deliveries, dropped_replies, channel_errors, connection_errors;
    uint64_t opened_connections, opened_channels;
    uint64_t channels, consumers, unacked; /* Current numbers. */
    struct amqp_frontend_metrics *registered;
};

void *amqp_frontend_start(struct server *s);
void amqp_frontend_stop(struct server *s, void *state);

#endif
