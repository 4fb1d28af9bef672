/* A minimal Kafka client for tests. It sends requests unchanged, valid or not. Calls that wait run the event
 * loop, and fail the test on a timeout or a malformed response. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_KAFKA_CLIENT_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_KAFKA_CLIENT_H

#include "proto/kafka/codec.h"
#include "tests/unit/support/wire.h"

/* Makes an array field of a Kafka message refer to `n` elements, without copying them. */
#define SET_ITEMS(member, elements, n) ((member).items = (elements), (member).count = (n))

struct kafka_client {
    struct wire wire;
    struct bytes input;   /* Received bytes that are not parsed yet. */
    struct bytes frame;   /* The last response, without its length prefix. */
    struct arena arena;   /* Memory of the last decoded response. */
    unsigned char *space; /* Buffer for socket reads. */
    int32_t correlation;
    int64_t lifetime_ms;        /* From the last SaslAuthenticate response. */
    int32_t produce_timeout_ms; /* Timeout of Produce requests; 0 selects 20 s. */
};

void kafka_client_open(struct kafka_client *c, struct env *env, uint16_t port);
/* Connects to another simulated host. */
void kafka_client_open_at(struct kafka_client *c, struct env *env, const char *host, uint16_t port);
void kafka_client_close(struct kafka_client *c);
void kafka_client_send_bytes(struct kafka_client *c, const void *data, size_t size);
/* Sends `request`, a struct kafka_<api>_request, and returns its correlation id. */
int32_t kafka_client_send(struct kafka_client *c, int16_t key, int16_t version, const void *request);
/* Waits for the next frame and moves it to `c->frame`. */
void kafka_client_wait_frame(struct kafka_client *c);
/* Waits for the next response, which must have this correlation id, and decodes it into `response`. The
 * strings and arrays in `response` are valid until the client decodes another response. */
void kafka_client_wait(struct kafka_client *c, int32_t correlation, int16_t key, int16_t version,
                       void *response);
/* Sends a request and waits for its response. */
void kafka_client_call(struct kafka_client *c, int16_t key, int16_t version, const void *request,
                       void *response);
/* Sends a request that is given as text (message_text.h). The response is valid until the next call. */
__attribute__((format(printf, 4, 5))) void *kafka_client_call_text(struct kafka_client *c, int16_t key,
                                                                   int16_t version, const char *format, ...);
/* Waits until the server has closed the connection. */
void kafka_client_wait_end(struct kafka_client *c);

/* Sends SaslHandshake and returns the Kafka error code. */
int16_t kafka_client_handshake(struct kafka_client *c, int16_t version, const char *mechanism);
/* Sends SaslAuthenticate version 2. The response is valid until the client decodes another one. */
struct kafka_sasl_authenticate_response kafka_client_authenticate(struct kafka_client *c, const void *token,
                                                                  size_t size);
/* Logs in with SCRAM-SHA-256 and returns the Kafka error code. A NULL `password` stands for
 * test_password(user). */
int16_t kafka_client_login(struct kafka_client *c, const char *user, const char *password);

/* Auto-creates the topic, and repeats the Metadata request until it reports no error for the topic. */
void kafka_client_ensure_topic(struct kafka_client *c, const char *name);
void kafka_client_create_topic(struct kafka_client *c, const char *name, int32_t partitions,
                               int16_t replicas);
/* Deletes the topic and returns the Kafka error code. */
int16_t kafka_client_delete_topic(struct kafka_client *c, const char *name);
/* Sends one batch to partition 0 of the topic and returns the correlation id. */
int32_t kafka_client_send_batch(struct kafka_client *c, int16_t version, const char *topic,
                                const struct bytes *batch, int16_t acks);

int16_t newest_version(int16_t key);
void assert_kafka_string(struct kafka_string string, const char *expected);

#endif
