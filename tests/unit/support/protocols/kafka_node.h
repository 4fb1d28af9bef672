/* A test fixture: one node and a Kafka client that is connected to it. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_KAFKA_NODE_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_KAFKA_NODE_H

#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"

struct kafka_node {
    struct local_nodes cluster;
    struct kafka_client client;
};

/* Sets up the cmocka fixture: starts the node and stores a struct kafka_node in *state. */
int kafka_node_set_up(void **state);
int kafka_node_tear_down(void **state);

/* Restarts the node, reconnects the client, and waits until the node's cluster metadata is current. */
void kafka_node_restart(struct kafka_node *n);
/* Produces one batch, retrying until the partition has a leader. Returns the batch's base offset. */
int64_t kafka_node_produce(struct kafka_node *n, const char *topic, unsigned records);

#endif
