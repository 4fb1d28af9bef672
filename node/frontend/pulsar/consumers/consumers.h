/* The consumers and readers of a Pulsar connection, whose state is `consumers` in struct pulsar_connection.
 * Commands are valid only during the call. Internal to the Pulsar frontend. */
#ifndef FRONTEND_PULSAR_CONSUMERS_CONSUMERS_H
#define FRONTEND_PULSAR_CONSUMERS_CONSUMERS_H

#include "node/frontend/pulsar/connection/pulsar_connection.h"

/* Executes SUBSCRIBE. The partition is in this node's metadata, and the command's schema has been checked. */
void pulsar_subscribe(struct pulsar_connection *c, const Pulsar__Subscribe *subscribe,
                      const struct pulsar_topic *topic);
/* Executes FLOW, ACK, REDELIVER, SEEK, UNSUBSCRIBE, CLOSE_CONSUMER, LAST_ID or STATS. The field for the
 * command's type is not NULL. */
void pulsar_consumers_execute(struct pulsar_connection *c, const Pulsar__Command *command);
/* Reports that a write has completed, so connection_output_full may have become false. */
void pulsar_consumers_output_ready(struct pulsar_connection *c);
/* Ends all consumers and frees the state. It runs when the input ends, the node stops or the connection fails
 * or closes, so possibly several times, and from inside pulsar_fail. */
void pulsar_consumers_close(struct pulsar_connection *c);

/* Creates the durable subscription `name` at the start of the topic, unless it exists. Copies the arguments.
 * `cb` runs exactly once, possibly before this returns, and also if the connection has closed meanwhile. */
void pulsar_subscription_create(struct pulsar_connection *c, const struct pulsar_topic *topic,
                                const char *name, void (*cb)(void *data, int status, const char *text),
                                void *data);

#endif
