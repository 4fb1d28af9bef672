/* A test fixture: simulated nodes, and two AMQP connections to the first of them. The durable queue "q"
 * exists. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_AMQP_NODE_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_AMQP_NODE_H

#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/amqp_client.h"

struct amqp_node {
    struct local_nodes cluster;
    struct amqp_client client, other;
};

/* `adjust` may be NULL. */
void amqp_node_open(struct amqp_node *n, unsigned count, void (*adjust)(struct node_config *config));
void amqp_node_close(struct amqp_node *n);
uint16_t amqp_node_port(const struct amqp_node *n);
/* Closes the client's socket and connects it again. `options` may be NULL. */
void amqp_node_reconnect(struct amqp_node *n, struct amqp_client *c,
                         const struct amqp_client_options *options);

#endif
