/* The NATS client protocol (https://docs.nats.io/reference/reference-protocols/nats-protocol): parses the
 * operations that a client sends, and encodes the control line of a delivery. An operation is one control
 * line, which PUB and HPUB follow with a payload and CRLF. No function allocates memory. */
#ifndef FRONTEND_NATS_OPERATION_H
#define FRONTEND_NATS_OPERATION_H

#include <stddef.h>
#include <stdint.h>

enum {
    NATS_LINE_MAX_BYTES = 4096,           /* Includes the line ending. */
    NATS_CONNECT_MAX_BYTES = 32 * 1024,   /* CONNECT may be longer, because it can carry an OAuth token. */
    NATS_PAYLOAD_MAX_BYTES = 1024 * 1024, /* Includes the headers. */
    NATS_OPERATION_MAX_BYTES = NATS_LINE_MAX_BYTES + NATS_PAYLOAD_MAX_BYTES + 2,
    NATS_DELIVERY_LINE_MAX_BYTES = 3 * NATS_LINE_MAX_BYTES + 64,
};

enum nats_verb { NATS_PUB, NATS_HPUB, NATS_SUB, NATS_UNSUB, NATS_PING, NATS_PONG, NATS_CONNECT, NATS_VERBS };

const char *nats_verb_name(enum nats_verb verb);

/* The pointers refer to the parsed bytes. A field that the operation lacks is NULL or 0. */
struct nats_operation {
    enum nats_verb verb;
    const char *subject; /* PUB, HPUB and SUB. Its syntax is not checked. */
    const char *reply;   /* PUB and HPUB. */
    const char *group;   /* SUB. */
    const char *sid;     /* SUB and UNSUB: the client's name for the subscription. */
    uint64_t count;      /* UNSUB: the total number of messages after which the subscription ends. */
    /* PUB and HPUB: the headers and then the body. CONNECT: the options, as JSON. */
    const unsigned char *payload;
    size_t headers_size, payload_size;
};

/* Returns the size of the operation at `data`, which may exceed `available` but not NATS_OPERATION_MAX_BYTES,
 * or 0 if more bytes are needed. An earlier call has examined the first `scanned` bytes. For an invalid
 * operation, the size covers enough bytes for nats_operation_parse to report the fault. */
size_t nats_operation_size(const unsigned char *data, size_t available, size_t scanned);
/* Parses an operation of that size, and terminates its arguments in place. Returns NULL, or the protocol's
 * text for -ERR, after which the stream cannot be parsed further. */
const char *nats_operation_parse(unsigned char *data, size_t size, struct nats_operation *op);

/* Each string must be shorter than NATS_LINE_MAX_BYTES. */
struct nats_delivery {
    const char *subject, *sid;
    const char *reply; /* May be NULL. */
    size_t headers_size, payload_size;
};
/* Writes the control line of MSG, or of HMSG if there are headers, and returns its size. */
size_t nats_delivery_line(const struct nats_delivery *delivery, char line[NATS_DELIVERY_LINE_MAX_BYTES]);

#endif
