/* Implements the fixture for tests of the AMQP frontend. */
#include "tests/unit/support/protocols/amqp_node.h"

enum { SEED = 1 };

uint16_t amqp_node_port(const struct amqp_node *n)
{
    return node_amqp_port(n->cluster.nodes[0]);
}

void amqp_node_open(struct amqp_node *n, unsigned count, void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(&n->cluster, SEED, count, adjust);
    amqp_client_open(&n->client, n->cluster.env, amqp_node_port(n), NULL);
    amqp_client_open(&n->other, n->cluster.env, amqp_node_port(n), NULL);
    amqp_client_declare(&n->client, "q", "");
}

void amqp_node_close(struct amqp_node *n)
{
    amqp_client_close(&n->client);
    amqp_client_close(&n->other);
    local_nodes_close(&n->cluster);
}

void amqp_node_reconnect(struct amqp_node *n, struct amqp_client *c,
                         const struct amqp_client_options *options)
{
    amqp_client_close(c);
    amqp_client_open(c, n->cluster.env, amqp_node_port(n), options);
}
