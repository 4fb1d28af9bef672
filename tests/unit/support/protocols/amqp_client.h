/* A minimal AMQP 0-9-1 client for tests. It sends frames unchanged, valid or not. Calls that wait run the
 * event loop, and fail the test on a timeout or a malformed frame. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_AMQP_CLIENT_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_AMQP_CLIENT_H

#include "proto/amqp/content.h"
#include "proto/amqp/method.h"
#include "tests/unit/support/wire.h"

/* A pointer to a method, as in METHOD(QUEUE_PURGE, .queue = TEXT("q")). */
#define METHOD(name, ...) (&(const struct amqp_method){.kind = AMQP_##name, __VA_ARGS__})
#define TEXT(literal)                                                                                        \
    {                                                                                                        \
        literal, sizeof(literal) - 1                                                                         \
    }

struct amqp_client {
    struct wire wire;
    uint16_t channel;    /* The channel on which the client sends. A test may change it. */
    uint32_t frame_max;  /* Limits the frames in both directions. */
    unsigned heartbeats; /* Heartbeats received. */
    uint16_t proposed_heartbeat_s;

    /* The last method that was received, and its content. They are valid until the next one is received. */
    struct amqp_method method;
    uint16_t method_channel;
    struct amqp_content content;
    struct bytes body;
    char error[AMQP_SHORT_STRING_MAX + 1]; /* The text of the last channel.close or connection.close. */

    struct bytes input, method_bytes, header_bytes, table; /* These fields are private. */
    size_t parsed;
    unsigned char *space;
};

/* Every field is optional. */
struct amqp_client_options {
    const char *mechanism, *user, *password; /* The defaults are PLAIN, guest and guest. */
    const char *vhost, *product, *version, *client_api;
    uint32_t frame_max;
    uint16_t heartbeat_s;
    bool lacks_capabilities;
};

/* ---- the connection ---- */

/* Connects without sending anything. `tls` may be NULL. */
void amqp_client_connect(struct amqp_client *c, struct env *env, uint16_t port, struct tls_context *tls);
/* Performs the handshake and opens channel 1. Returns 0, or the code with which the node closed the
 * connection. */
int amqp_client_handshake(struct amqp_client *c, const struct amqp_client_options *options);
/* Connects and performs the handshake, which must succeed. `options` may be NULL. */
void amqp_client_open(struct amqp_client *c, struct env *env, uint16_t port,
                      const struct amqp_client_options *options);
/* Works like amqp_client_open, to another simulated host. */
void amqp_client_open_at(struct amqp_client *c, struct env *env, const char *host, uint16_t port);
void amqp_client_close(struct amqp_client *c); /* Closes the socket without sending connection.close. */
void amqp_client_open_channel(struct amqp_client *c, uint16_t channel); /* Also sets `channel`. */

/* ---- frames ---- */

void amqp_client_send_bytes(struct amqp_client *c, const void *data, size_t size);
void amqp_client_send_frame(struct amqp_client *c, enum amqp_frame_type type, const void *payload,
                            size_t size);
/* Methods of the class `connection` go to channel 0. */
void amqp_client_send(struct amqp_client *c, const struct amqp_method *m);
void amqp_client_send_header(struct amqp_client *c, const struct amqp_content *content);
/* Sends basic.publish with its content. `content` may be NULL; its `body_size` is ignored. */
void amqp_client_send_message(struct amqp_client *c, const struct amqp_method *m,
                              const struct amqp_content *content, struct amqp_text body);

/* Returns true if a frame other than a heartbeat has arrived and was not received yet. Does not wait. */
bool amqp_client_has_frame(struct amqp_client *c);
/* Waits for the next method and its content. */
const struct amqp_method *amqp_client_receive(struct amqp_client *c);
const struct amqp_method *amqp_client_expect(struct amqp_client *c, enum amqp_method_kind kind);
/* Runs the event loop for `ms`, and fails the test if a method arrives. */
void amqp_client_expect_nothing(struct amqp_client *c, uint64_t ms);
/* Receives a method. Returns the code of a close, or 0 for any other method. It reopens a channel that the
 * node has closed, and `method` is then still that channel.close. */
int amqp_client_result(struct amqp_client *c);
int amqp_client_try(struct amqp_client *c,
                    const struct amqp_method *m); /* Sends, and calls amqp_client_result. */
/* Sends a method and returns the response, which must not be an error. */
const struct amqp_method *amqp_client_call(struct amqp_client *c, const struct amqp_method *m);

/* ---- common steps ---- */

/* Encodes a table from text such as "x-message-ttl=100 x-overflow=drop-head". A value is an integer, a
 * boolean or a string, according to its form. The result is valid until the next call. */
struct amqp_text amqp_client_table(struct amqp_client *c, const char *fields);
void amqp_client_declare(struct amqp_client *c, const char *queue,
                         const char *arguments); /* A durable queue. */
void amqp_client_bind(struct amqp_client *c, const char *queue, const char *exchange,
                      const char *routing_key);
void amqp_client_publish(struct amqp_client *c, const char *exchange, const char *routing_key,
                         const char *body);
void amqp_client_consume(struct amqp_client *c, const char *queue, const char *tag);
uint32_t amqp_client_count(struct amqp_client *c,
                           const char *queue); /* Returns the number of ready messages. */
/* These functions check the body of a message from basic.get or from a consumer, and return its delivery tag.
 */
uint64_t amqp_client_get(struct amqp_client *c, const char *queue, const char *body);
uint64_t amqp_client_delivery(struct amqp_client *c, const char *body);

void assert_amqp_text(struct amqp_text text, const char *expected);

#endif
