/* A client's connection in the NATS protocol. It receives the responses to its own requests. */
#ifndef SIM_PROTOCOLS_NATS_CONNECTION_H
#define SIM_PROTOCOLS_NATS_CONNECTION_H

#include "proto/subject.h"
#include "tests/sim/protocols/client_socket.h"

/* The owner sets up the socket and the name, and zeroes the other fields. */
struct nats_connection {
    struct client_socket socket;
    char name[8];   /* The first token of its inboxes, which no other connection has. */
    unsigned count; /* Of the connects so far. Each has its own inboxes. */
    bool has_greeted;
    uint64_t ping_ms;
};

struct nats_message {
    char subject[SUBJECT_MAX + 1], reply[SUBJECT_MAX + 1];
    const char *headers, *body; /* Not zero-terminated. */
    size_t headers_size, body_size;
    unsigned sid; /* 0 for a response. */
    int status;   /* 0 if it has none. */
};

/* Connects, greets and pings when that is due. Returns true if the connection is open. */
bool nats_connection_maintain(struct nats_connection *c);
/* Reports the messages that have arrived. `on_message` may close the connection. */
void nats_connection_read(struct nats_connection *c,
                          void (*on_message)(void *data, const struct nats_message *m), void *data);
void nats_connection_close(struct nats_connection *c);

/* These need an open connection. */
void nats_connection_send(struct nats_connection *c, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* The response has the subject NAME.INBOX.NUMBER.COUNT. Each line of `headers` ends with CRLF. */
void nats_connection_request(struct nats_connection *c, const char *subject, const char *inbox,
                             unsigned number, const char *headers, const char *body);

#endif
