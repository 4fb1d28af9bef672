/* The attacks of the protocols that have no field tables. Each shape is a row with a function that writes the
 * next request of a connection. */
#ifndef HOSTILE_SCRIPT_H
#define HOSTILE_SCRIPT_H

#include "proto/bytes.h"
#include "proto/queue/message.h"
#include "tests/hostile/world.h"
#include "tests/unit/support/protocols/sasl_client.h"

/* What the queue SCRIPT_QUEUE is, for a user with rights. "Large" is MESSAGE_BODY_MAX. */
enum script_queue {
    NO_QUEUE,
    ONE_LARGE,
    MANY_LARGE,        /* Together they exceed the node's memory. */
    MANY_LARGE_QUEUES, /* Likewise, in SCRIPT_QUEUES queues, whose names end with their index. */
    MANY_SMALL,
    LARGE_STREAM,
    SMALL_STREAM,
    BOUND_QUEUES, /* SCRIPT_BOUND_QUEUES queues, which are bound to amq.fanout. */
};
#define SCRIPT_QUEUE "large"
enum { SCRIPT_QUEUES = 18, SCRIPT_BOUND_QUEUES = 200 };

struct script {
    const char *types; /* A pattern for fnmatch with FNM_EXTMATCH. NULL ends the table. */
    const char *shape;
    /* Appends the request to `out`, after those that it needs. It may append nothing. */
    void (*put)(struct attacker *c, struct bytes *out);
    enum script_queue queue;
    const char *argument; /* For `put`. */
};

/* These three implement the functions of hostile_protocol, and own attack.state. */
const char *script_shape_name(const struct script *table, const char *type, unsigned shape);
void script_prepare(const struct script *table, struct attack *a);
size_t script_send(struct attacker *c);

const struct script *script_of(const struct attacker *c);
/* Returns a text of `size` letters, at most MESSAGE_BODY_MAX. */
const char *script_text(size_t size);
/* Returns a name of `size` bytes that no other request has. It is valid until the next call. */
const char *script_name(const struct attacker *c, int size);
/* Returns a selector of about 1,000 bytes that matches every message, and that no other request has. */
const char *script_selector(const struct attacker *c);
void script_print(struct bytes *out, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Sends `out`, and then script_text without copying it. */
void script_send_text(struct attacker *c, struct bytes *out, size_t size);
/* Stores one large message in the topic, and raises its limit for that. */
void script_produce_large(struct attack *a, const char *topic);

#endif
