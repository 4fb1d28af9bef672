/* An AMQP 1.0 client for tests, which can send any frame. A test appends its frames to `out` with
 * amqp1_wire.h. All functions fail the test on an unexpected result. */
#ifndef UNIT_SUPPORT_PROTOCOLS_AMQP1_CLIENT_H
#define UNIT_SUPPORT_PROTOCOLS_AMQP1_CLIENT_H

#include "tests/sim/protocols/amqp1_wire.h"
#include "tests/unit/support/wire.h"

struct amqp1_client {
    struct wire wire;
    struct bytes out;
    /* The last frame that was received. */
    enum amqp1_kind kind;
    char text[2048]; /* Its performative and the start of its message, as Proton prints them. */
    size_t payload_size;

    struct bytes input; /* Private. */
};

/* `tls` may be NULL. */
void amqp1_client_connect(struct amqp1_client *c, struct env *env, uint16_t port, struct tls_context *tls);
void amqp1_client_close(struct amqp1_client *c);
void amqp1_client_flush(struct amqp1_client *c);
/* Sends `out`, and receives frames up to the next one of this kind, whose text must contain `part`. It skips
 * only protocol headers, `open`, `begin`, `attach`, `flow` and heartbeats. */
void amqp1_client_expect(struct amqp1_client *c, enum amqp1_kind kind, const char *part);
/* Sends `out`, and checks that nothing but such frames arrives for a while. */
void amqp1_client_expect_nothing(struct amqp1_client *c, uint64_t ms);

#endif
