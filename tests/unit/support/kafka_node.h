/* One node, and a Kafka client that is connected to it. */
#ifndef UNIT_SUPPORT_KAFKA_NODE_H
#define UNIT_SUPPORT_KAFKA_NODE_H

#include "tests/unit/support/kafka_client.h"
#include "tests/unit/support/local_nodes.h"

struct kafka_node {
    struct fleet fleet;
    struct kafka_client client;
};

/* cmocka's: *state becomes one. */
int kafka_node_set_up(void **state);
int kafka_node_tear_down(void **state);

/* Until it answers about topics again. */
void kafka_node_restart(struct kafka_node *n);
/* Waits for a leader if need be; returns the batch's base offset. */
int64_t kafka_node_produce(struct kafka_node *n, const char *topic, unsigned records);

#endif
