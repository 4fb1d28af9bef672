/* A minimal NATS client for tests. It sends text unchanged, valid or not. Calls that wait run the event loop,
 * and fail the test on an unexpected result. */
#ifndef UNIT_SUPPORT_PROTOCOLS_NATS_CLIENT_H
#define UNIT_SUPPORT_PROTOCOLS_NATS_CLIENT_H

#include "proto/bytes.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/wire.h"

enum { NATS_CLIENT_LINE_SIZE = 4096 };

struct nats_client {
    struct wire wire;
    char info[NATS_CLIENT_LINE_SIZE]; /* The JSON of the last INFO. */
    char line[NATS_CLIENT_LINE_SIZE]; /* The last other control line, without CRLF. */
    /* The last message. A missing part is empty, and each part is followed by a zero byte. */
    char subject[NATS_CLIENT_LINE_SIZE], reply[NATS_CLIENT_LINE_SIZE];
    char *headers, *body;
    size_t body_size;

    struct bytes input; /* This field and the following one are private. */
    unsigned requests;
};

/* Gives a simulated node a NATS listener; an `adjust` function for local_nodes.h. */
void nats_enable(struct node_config *config);

/* Connects and waits for INFO. Then starts TLS, unless `tls` is NULL. */
void nats_client_connect(struct nats_client *c, struct env *env, uint16_t port, struct tls_context *tls);
/* Sends CONNECT with the usual options, followed by `options` (such as `,"echo":false`), and PING. Returns
 * the response, which is "PONG" after a success. */
const char *nats_client_handshake(struct nats_client *c, const char *options);
/* Connects to node `index` + 1 and completes the handshake, as `user` unless that is NULL. */
void nats_client_open(struct nats_client *c, const struct local_nodes *cluster, unsigned index,
                      const char *user);
void nats_client_close(struct nats_client *c);

void nats_client_send(struct nats_client *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* `reply` and `headers` (such as "A: 1\r\n") may be NULL. */
void nats_client_publish(struct nats_client *c, const char *subject, const char *reply, const char *headers,
                         const char *body);

/* Waits for an operation other than INFO and returns its control line, or "" if the connection has ended. */
const char *nats_client_receive(struct nats_client *c);
/* Waits for a message and returns its body. */
const char *nats_client_message(struct nats_client *c);
/* Sends PING. The next operation must be PONG. */
void nats_client_flush(struct nats_client *c);
/* Publishes with a new inbox. The next operation must be the response, whose body is returned. */
const char *nats_client_request(struct nats_client *c, const char *subject, const char *headers,
                                const char *body);

#endif
