/* Implements the native test client: framing and the matching of responses to requests. */
#include "tests/unit/support/protocols/native_client.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* ---- connection ---- */

static void queue_frame(struct client *c, struct frame *frame)
{
    struct received *r = calloc(1, sizeof(*r));
    r->head = frame->head;
    r->header = malloc(frame->head.header_length + 1);
    memcpy(r->header, frame->header, frame->head.header_length);
    r->payload = frame->payload;
    list_push(&c->received, &r->node);
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct client *c = data;
    frame_reader_space(&c->input, into, size);
}

static void on_read(void *data, ssize_t n)
{
    struct client *c = data;
    struct frame frame;
    int rv;
    if (n < 0) {
        wire_ended(&c->wire, (int)n);
        return;
    }
    frame_reader_filled(&c->input, (size_t)n);
    while ((rv = native_frame_next(&c->input, &frame)) == 1)
        queue_frame(c, &frame);
    assert_int_equal(rv, 0);
    frame_reader_settle(&c->input);
}

static const struct env_stream_callbacks callbacks = {on_alloc, on_read};

void client_open(struct client *c, struct env *env, uint16_t port)
{
    memset(c, 0, sizeof(*c));
    list_init(&c->received);
    read_pool_init(&c->pool);
    frame_reader_init(&c->input, &c->pool, native_frame_end, FRAME_MAX_SIZE);
    wire_open(&c->wire, env, port, &callbacks, c);
}

void client_close(struct client *c)
{
    wire_close(&c->wire);
    while (!list_empty(&c->received)) {
        struct received *r = LIST_ITEM(list_first(&c->received), struct received, node);
        list_remove(&r->node);
        received_free(r);
    }
    frame_reader_close(&c->input);
    read_pool_close(&c->pool);
}

void client_send_bytes(struct client *c, const void *data, size_t size)
{
    wire_send(&c->wire, slice_copy(data, size));
}

uint64_t client_send(struct client *c, uint16_t type, const ProtobufCMessage *header, const void *payload,
                     size_t size)
{
    size_t header_size = protobuf_c_message_get_packed_size(header);
    struct buf *buf = buf_create(FRAME_HEAD_SIZE + header_size + size);
    frame_head_encode(buf->data, type, 0, ++c->correlation, header_size, size);
    protobuf_c_message_pack(header, buf->data + FRAME_HEAD_SIZE);
    if (size > 0)
        memcpy(buf->data + FRAME_HEAD_SIZE + header_size, payload, size);
    wire_send(&c->wire, (struct slice){buf, buf->data, buf->capacity});
    return c->correlation;
}

/* ---- responses ---- */

struct wanted {
    struct client *client;
    uint64_t correlation;
    uint16_t type; /* Frame type to match, or 0 to match the correlation id. */
    struct received *found;
};

static bool find_wanted_frame(void *data)
{
    struct wanted *w = data;
    LIST_FOR_EACH (node, &w->client->received) {
        struct received *r = LIST_ITEM(node, struct received, node);
        if (w->type != 0 ? r->head.type == w->type : r->head.correlation == w->correlation) {
            w->found = r;
            list_remove(&r->node);
            return true;
        }
    }
    if (w->client->wire.ended)
        fail_msg("the node closed the connection before it responded");
    return false;
}

struct received *client_wait(struct client *c, uint64_t correlation)
{
    struct wanted w = {.client = c, .correlation = correlation};
    wire_wait(&c->wire, find_wanted_frame, &w);
    return w.found;
}

struct received *client_wait_type(struct client *c, uint16_t type)
{
    struct wanted w = {.client = c, .type = type};
    wire_wait(&c->wire, find_wanted_frame, &w);
    return w.found;
}

void client_wait_end(struct client *c)
{
    wire_wait_end(&c->wire);
}

void received_free(struct received *r)
{
    slice_unref(&r->payload);
    free(r->header);
    free(r);
}

void *received_unpack(const struct received *r, const ProtobufCMessageDescriptor *descriptor)
{
    void *message = protobuf_c_message_unpack(descriptor, NULL, r->head.header_length, r->header);
    assert_non_null(message);
    return message;
}

static struct received *call(struct client *c, uint16_t type, const ProtobufCMessage *request,
                             const void *payload, size_t size)
{
    struct received *r = client_wait(c, client_send(c, type, request, payload, size));
    assert_int_equal(r->head.type, type);
    assert_true(r->head.flags & FRAME_RESPONSE);
    return r;
}

void *client_call(struct client *c, uint16_t type, const ProtobufCMessage *request, const void *payload,
                  size_t size, const ProtobufCMessageDescriptor *response)
{
    struct received *r = call(c, type, request, payload, size);
    void *message = received_unpack(r, response);
    received_free(r);
    return message;
}

/* Frees `r` and returns its error code. Every response starts with a status field, so any response can be
 * unpacked as a PingResponse, which has no other field. */
static int take_status(struct client *c, struct received *r)
{
    Flotilla__PingResponse *response = received_unpack(r, &flotilla__ping_response__descriptor);
    int error = response->status->error;
    snprintf(c->message, sizeof(c->message), "%s", response->status->message);
    if (error != 0 && c->message[0] == '\0')
        fail_msg("the error %s has no message", error_name(error));
    flotilla__ping_response__free_unpacked(response, NULL);
    received_free(r);
    return error;
}

int client_call_status(struct client *c, uint16_t type, const ProtobufCMessage *request)
{
    return take_status(c, call(c, type, request, NULL, 0));
}

__attribute__((format(printf, 3, 0))) static uint64_t send_operation(struct client *c, const char *operation,
                                                                     const char *format, va_list values)
{
    Flotilla__CallRequest m = FLOTILLA__CALL_REQUEST__INIT;
    m.operation = (char *)operation;
    assert_true(vasprintf(&m.arguments, format, values) >= 0);
    for (char *quote = m.arguments; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    uint64_t correlation = client_send(c, FRAME_CALL, &m.base, NULL, 0);
    free(m.arguments);
    return correlation;
}

uint64_t client_send_operation(struct client *c, const char *operation, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    uint64_t correlation = send_operation(c, operation, format, values);
    va_end(values);
    return correlation;
}

int client_wait_operation(struct client *c, uint64_t correlation, json_t **result)
{
    struct received *r = client_wait(c, correlation);
    if (result != NULL)
        *result = json_loadb((const char *)r->payload.data, r->payload.size, 0, NULL);
    return take_status(c, r);
}

int client_run(struct client *c, json_t **result, const char *operation, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    uint64_t correlation = send_operation(c, operation, format, values);
    va_end(values);
    return client_wait_operation(c, correlation, result);
}

void client_wait_rejection(struct client *c, int error)
{
    assert_int_equal(take_status(c, client_wait_type(c, FRAME_ERROR)), error);
}

void client_ping(struct client *c)
{
    Flotilla__PingRequest ping = FLOTILLA__PING_REQUEST__INIT;
    assert_int_equal(client_call_status(c, FRAME_PING, &ping.base), 0);
}

Flotilla__MetadataResponse *client_metadata(struct client *c, const char *topic, uint64_t known_view)
{
    char *topics[] = {(char *)(uintptr_t)topic};
    Flotilla__MetadataRequest request = FLOTILLA__METADATA_REQUEST__INIT;
    request.topics = topics;
    request.n_topics = 1;
    request.known_view = known_view;
    Flotilla__MetadataResponse *m =
        client_call(c, FRAME_METADATA, &request.base, NULL, 0, &flotilla__metadata_response__descriptor);
    assert_int_equal(m->status->error, 0);
    return m;
}

int client_hello(struct client *c)
{
    Flotilla__HelloRequest hello = FLOTILLA__HELLO_REQUEST__INIT;
    hello.min_version = FRAME_PROTOCOL_MIN;
    hello.max_version = FRAME_PROTOCOL_MAX;
    return client_call_status(c, FRAME_HELLO, &hello.base);
}

void client_start(struct client *c, struct env *env, uint16_t port)
{
    client_open(c, env, port);
    assert_int_equal(client_hello(c), 0);
}

Flotilla__AuthenticateResponse *client_authenticate(struct client *c, const char *mechanism,
                                                    const void *token, size_t size)
{
    Flotilla__AuthenticateRequest request = FLOTILLA__AUTHENTICATE_REQUEST__INIT;
    if (mechanism != NULL)
        request.mechanism = (char *)(uintptr_t)mechanism;
    request.token = (ProtobufCBinaryData){size, (uint8_t *)(uintptr_t)token};
    return client_call(c, FRAME_AUTHENTICATE, &request.base, NULL, 0,
                       &flotilla__authenticate_response__descriptor);
}

int client_login(struct client *c, const char *user, const char *password)
{
    struct scram_client scram;
    scram_client_start(&scram, SCRAM_SHA_256, user);
    Flotilla__AuthenticateResponse *m =
        client_authenticate(c, "SCRAM-SHA-256", scram.first, strlen(scram.first));
    if (m->status->error == 0) {
        scram_client_receive(&scram, m->token.data, m->token.len);
        scram_client_prove(&scram, password != NULL ? password : test_password(user));
        flotilla__authenticate_response__free_unpacked(m, NULL);
        m = client_authenticate(c, NULL, scram.final, strlen(scram.final));
    }
    int error = m->status->error;
    if (error == 0) {
        assert_true(m->done);
        assert_int_equal(m->token.len, strlen(scram.server_final));
        assert_memory_equal(m->token.data, scram.server_final, m->token.len);
    }
    c->lifetime_ms = m->lifetime_ms;
    snprintf(c->message, sizeof(c->message), "%s", m->status->message);
    flotilla__authenticate_response__free_unpacked(m, NULL);
    return error;
}

ProtobufCBinaryData topic_id_field(const uint8_t id[16])
{
    return (ProtobufCBinaryData){16, (uint8_t *)(uintptr_t)id};
}

void make_batch(struct bytes *out, const char *prefix, unsigned count, int64_t timestamp_ms)
{
    struct batch_builder builder;
    const struct batch_options options = {
        .codec = BATCH_NONE, .producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    batch_builder_init(&builder);
    for (unsigned i = 0; i < count; i++) {
        char value[2048];
        int size = snprintf(value, sizeof(value), "%s-%u", prefix, i);
        batch_builder_add(&builder, timestamp_ms + i, NULL, 0, value, (size_t)size, NULL, 0);
    }
    assert_int_equal(batch_builder_finish(&builder, &options, out), 0);
    batch_builder_close(&builder);
}
