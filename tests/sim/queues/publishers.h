/* Applications that publish random messages in bursts.
 *
 * A remote publisher uses the native client, which chooses the node and repeats requests after a lost
 * connection. A local publisher calls the service of one node, like the channel of an AMQP connection. It
 * never repeats a message, so each of its messages may be stored only once. */
#ifndef SIM_QUEUES_PUBLISHERS_H
#define SIM_QUEUES_PUBLISHERS_H

#include "tests/sim/clients/client.h"
#include "tests/sim/queues/plan.h"
#include "tests/sim/queues/verifier.h"

/* The state that all publishers of a run share. */
struct publishing {
    struct queue_verifier *verifier;
    struct plan *plan;
    uint32_t created;
    bool has_ended; /* If true, no publisher sends another message. */
};

struct sim_publisher;

struct sim_publisher *publishers_add_remote(struct publishing *all, struct sim_client *client);
/* Returns NULL if the node does not serve clients yet. */
struct sim_publisher *publishers_add_local(struct publishing *all, struct sim_node *n);
/* Closes a local publisher, which its node requires before it stops. */
void publishers_close_local(struct sim_publisher *p);
/* Returns the number of messages without a result. */
uint64_t publishers_pending(const struct sim_publisher *p);

#endif
