/* Connects the parts of the Kafka frontend to the server. Internal to that frontend. */
#ifndef FRONTEND_KAFKA_PROTOCOL_H
#define FRONTEND_KAFKA_PROTOCOL_H

#include "node/frontend/kafka/connection/kafka_connection.h"

/* These functions implement `start` and `stop` of kafka_protocol. */
void *kafka_frontend_start(struct server *s);
void kafka_frontend_stop(struct server *s, void *state);

/* Selects whether the next frames are bare SASL tokens (see sasl.c) or requests. */
void kafka_connection_expect_bare_tokens(struct kafka_connection *c, bool are_expected);

#endif
