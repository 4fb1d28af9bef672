/* A minimal client of the native protocol for tests. It sends requests unchanged, valid or not, and queues
 * every received frame until the test takes it. Calls that wait run the event loop, and fail the test on a
 * timeout. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_NATIVE_CLIENT_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_NATIVE_CLIENT_H

#include "node/net/native_frame.h"
#include "proto/bytes.h"
#include "proto/schema/client.pb-c.h"
#include "tests/unit/support/wire.h"
#include <jansson.h>

struct received {
    struct list node;
    struct frame_head head;
    unsigned char *header;
    struct slice payload;
};

struct client {
    struct wire wire;
    struct read_pool pool;
    struct frame_reader input;
    struct list received;
    uint64_t correlation;
    uint64_t lifetime_ms; /* From the last client_login. */
    char message[256];    /* Status message from the last call that returns or checks an error code. */
};

void client_open(struct client *c, struct env *env, uint16_t port);
void client_close(struct client *c);
void client_send_bytes(struct client *c, const void *data, size_t size);
/* Sends one frame and returns its correlation id. */
uint64_t client_send(struct client *c, uint16_t type, const ProtobufCMessage *header, const void *payload,
                     size_t size);
/* Waits for the response with this correlation id. The caller frees it with received_free. */
struct received *client_wait(struct client *c, uint64_t correlation);
/* Waits for the next frame of this type. The caller frees it with received_free. */
struct received *client_wait_type(struct client *c, uint16_t type);
void client_wait_end(struct client *c);
void received_free(struct received *r);

/* Sends a request and returns the unpacked response, which the caller frees with
 * protobuf_c_message_free_unpacked. `payload` may be NULL. */
void *client_call(struct client *c, uint16_t type, const ProtobufCMessage *request, const void *payload,
                  size_t size, const ProtobufCMessageDescriptor *response);
void *received_unpack(const struct received *r, const ProtobufCMessageDescriptor *descriptor);
/* Sends a request without a payload and returns the error code of the response. */
int client_call_status(struct client *c, uint16_t type, const ProtobufCMessage *request);
/* Runs an operation with CALL, and returns the error code. The arguments are formatted like printf, with
 * single quotes in place of double ones. `result`, which may be NULL, receives a new object, or NULL if there
 * is none. */
int client_run(struct client *c, json_t **result, const char *operation, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* These two are its halves. The first returns the correlation id. */
uint64_t client_send_operation(struct client *c, const char *operation, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
int client_wait_operation(struct client *c, uint64_t correlation, json_t **result);
/* Sends a PING and waits for the response. By then the node has read all earlier requests. */
void client_ping(struct client *c);
/* Waits for an ERROR frame and checks that it has this error code. */
void client_wait_rejection(struct client *c, int error);
/* Returns the node's metadata for one topic; the caller frees it. `known_view` is the view number of an
 * earlier response, or 0. */
Flotilla__MetadataResponse *client_metadata(struct client *c, const char *topic, uint64_t known_view);
/* Sends HELLO with the supported protocol versions and returns the error code of the response. */
int client_hello(struct client *c);
/* Connects to `port` and completes the HELLO handshake. */
void client_start(struct client *c, struct env *env, uint16_t port);

/* Sends one AUTHENTICATE request. `mechanism` is NULL after the first step. The caller frees the response. */
Flotilla__AuthenticateResponse *client_authenticate(struct client *c, const char *mechanism,
                                                    const void *token, size_t size);
/* Logs in with SCRAM-SHA-256, after HELLO, and returns the error code. A NULL `password` stands for
 * test_password(user). */
int client_login(struct client *c, const char *user, const char *password);

/* Returns a protobuf field that refers to the topic id without copying it. */
ProtobufCBinaryData topic_id_field(const uint8_t id[16]);
/* Builds a batch of `count` records with the values "PREFIX-0", "PREFIX-1" and so on. */
void make_batch(struct bytes *out, const char *prefix, unsigned count, int64_t timestamp_ms);

#endif
