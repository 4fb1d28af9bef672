/* Simulated nodes, and an AMQP 1.0 client with two links to the queue "q". */
#ifndef TESTS_FRONTEND_AMQP1_LINKS_FIXTURE_H
#define TESTS_FRONTEND_AMQP1_LINKS_FIXTURE_H

#include "node/app/node_internal.h"
#include "tests/unit/support/protocols/amqp1_client.h"
#include "tests/unit/support/protocols/amqp_node.h"

#include "tests/runner/c_test.h"

#define SEND(kind, ...)      amqp1_wire_frame(out, AMQP1_##kind, NULL, __VA_ARGS__)
#define EXPECT(kind, part)   amqp1_client_expect(c, AMQP1_##kind, part)
#define D(kind)              ((uint64_t)AMQP1_##kind)

enum { SENDER, RECEIVER, COORDINATOR, OTHER };

extern struct amqp_node node;
extern struct amqp1_client client, *const c;
extern struct bytes *const out; /* The frames that the client has yet to send. */
extern uint32_t next_id;        /* Of the client's next delivery. */

void reconnect(void);
/* Attaches SENDER and RECEIVER to the queue "q". */
void restart(uint32_t credit);
int set_up(void **state);
int tear_down(void **state);
void send_message(const char *body);
uint32_t ready_messages(void);
void restart_as_qpid_jms(void);

#endif
