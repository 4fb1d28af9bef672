/* A Pulsar client for tests. All functions fail the test on an unexpected response. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_PULSAR_CLIENT_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_PULSAR_CLIENT_H

#include "tests/sim/protocols/pulsar_wire.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/wire.h"

enum { PULSAR_TEST_PORT = 6650 };

struct pulsar_client {
    struct wire wire;
    struct bytes input;
    struct arena arena;
    struct pulsar_frame frame; /* The last one received. */
};

/* Adjusts the configuration of a simulated node. */
void pulsar_enable(struct node_config *config);

/* Connects without sending anything. `tls` may be NULL. */
void pulsar_client_connect(struct pulsar_client *c, struct env *env, uint16_t port, struct tls_context *tls);
/* Sends CONNECT and returns the response. `method` is NULL for no credentials. */
const Pulsar__Command *pulsar_client_greet(struct pulsar_client *c, const char *method, const char *secret);
/* Connects to node `index` + 1, and completes the handshake. */
void pulsar_client_open(struct pulsar_client *c, const struct local_nodes *cluster, unsigned index);
/* Has no effect on a zeroed or closed client. */
void pulsar_client_close(struct pulsar_client *c);

/* Sends the frames and frees them. */
void pulsar_client_write(struct pulsar_client *c, struct bytes *frames);
void pulsar_client_send(struct pulsar_client *c, Pulsar__Command__Type type, const void *body);
/* Returns the next command but PING, which is valid until the next call, or NULL if the connection has ended.
 */
const Pulsar__Command *pulsar_client_receive(struct pulsar_client *c);
const Pulsar__Command *pulsar_client_call(struct pulsar_client *c, Pulsar__Command__Type type,
                                          const void *body);

#endif
