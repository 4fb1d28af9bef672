/* A hostile user against a simulated node with 256 MiB of memory-bytes (decision 26).
 *
 * Each file protocols/NAME.c defines `const struct hostile_protocol hostile_NAME`, and each frontend needs
 * one with the name of its folder. The build finds these files, and passes --wrap to the linker for every
 * function in them that has the linker's prefix. An attack is one request type in one shape, with or without
 * rights. It runs in its own process, so it need not free anything.
 *
 * The harness opens all connections, stops reading from them, and sends on more and more of them while the
 * node's heap grows. Meanwhile bob uses a topic and a queue of his own. */
#ifndef HOSTILE_HOSTILE_H
#define HOSTILE_HOSTILE_H

#include "tests/unit/support/access_node.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* Her password is test_password(HOSTILE_USER). "With rights", she may do everything except alter the cluster
 * and use the names that begin with "bob". */
#define HOSTILE_USER "alice"
/* Each of these has one partition with HOSTILE_MESSAGES messages of HOSTILE_MESSAGE_BYTES. */
#define HOSTILE_TOPIC "orders"
#define HOSTILE_QUEUE "jobs"

enum { HOSTILE_MESSAGES = 24, HOSTILE_MESSAGE_BYTES = 1000 * 1000, HOSTILE_CONNECTIONS = 512 };

struct attack {
    const struct hostile_protocol *protocol;
    struct access_node *node; /* It has a listener for each protocol that is not based on HTTP. */
    uint8_t topic_id[16];
    unsigned type, shape;
    bool has_rights;

    /* `prepare` may change these. */
    unsigned connections; /* HOSTILE_CONNECTIONS at first. */
    void *state;
};

struct attacker {
    struct attack *attack;
    unsigned index;
    uint64_t sent;     /* The calls of `send` that have sent a request. */
    struct wire *wire; /* Set by `connect`, unless the protocol has no stream in the simulator. */
    void *client;      /* Set by `connect`. */
};

struct hostile_protocol {
    /* The types are those below `type_limit` for which `type_name` does not return NULL. Take both from the
     * product's table. */
    unsigned type_limit;
    const char *(*type_name)(unsigned type);
    /* Returns the name of shape 0, 1 and so on, and then NULL. A type without shapes fails the test. */
    const char *(*shape_name)(unsigned type, unsigned shape);
    size_t largest_request_bytes;

    /* Optional. Runs once before the connections open, for example to create objects as node->admin. */
    void (*prepare)(struct attack *a);
    /* Opens a connection and logs in. It may wait for responses. */
    void (*connect)(struct attacker *c);
    /* Sends one more request, and must not run the simulation. Returns the size of the request, or 0 if it
     * cannot send now. It is not called while `wire` has unsent bytes. To repeat a large request, build it
     * once and pass slice_ref of it to wire_send. */
    size_t (*send)(struct attacker *c);
    /* Returns a count of the requests of this type that have reached their handler. It must rise during the
     * attack. */
    uint64_t (*handled)(const struct attack *a);
};

#endif
