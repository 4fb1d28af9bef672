/* Converts between an item of RabbitMQ's header x-death and an entry of a dead letter's history. */
#ifndef PROTO_AMQP_X_DEATH_H
#define PROTO_AMQP_X_DEATH_H

#include "proto/amqp/table.h"
#include "proto/queue/death.h"

#define AMQP_X_DEATH "x-death"

/* Parses an item that a client has published. Returns false unless it is a table with a queue, a known reason
 * and a positive count. Unknown fields are ignored. */
bool amqp_death_parse(struct amqp_value item, struct death *death);
/* Appends an item of the array. */
void amqp_put_death(struct bytes *out, const struct death *death);

#endif
