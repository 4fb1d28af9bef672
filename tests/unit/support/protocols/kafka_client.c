/* Implements the Kafka test client: framing, encoding and common topic requests. */
#include "tests/unit/support/protocols/kafka_client.h"
#include "proto/kafka/errors.h"
#include "proto/kafka/tables.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { WAIT_MS = 20000, SPACE_SIZE = 64 * 1024, ARENA_LIMIT = 16 * 1024 * 1024, LENGTH_SIZE = 4 };

/* ---- connection ---- */

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct kafka_client *c = data;
    *into = c->space;
    *size = SPACE_SIZE;
}

static void on_read(void *data, ssize_t n)
{
    struct kafka_client *c = data;
    if (n > 0)
        bytes_append(&c->input, c->space, (size_t)n);
    else
        wire_ended(&c->wire, (int)n);
}

static const struct env_stream_callbacks callbacks = {on_alloc, on_read};

void kafka_client_open(struct kafka_client *c, struct env *env, uint16_t port)
{
    kafka_client_open_at(c, env, "127.0.0.1", port);
}

void kafka_client_open_at(struct kafka_client *c, struct env *env, const char *host, uint16_t port)
{
    memset(c, 0, sizeof(*c));
    c->space = malloc(SPACE_SIZE);
    bytes_init(&c->input);
    bytes_init(&c->frame);
    arena_init(&c->arena, ARENA_LIMIT);
    wire_open_at(&c->wire, env, host, port, NULL, &callbacks, c);
}

void kafka_client_close(struct kafka_client *c)
{
    wire_close(&c->wire);
    arena_close(&c->arena);
    bytes_close(&c->frame);
    bytes_close(&c->input);
    free(c->space);
}

void kafka_client_send_bytes(struct kafka_client *c, const void *data, size_t size)
{
    wire_send(&c->wire, slice_copy(data, size));
}

/* ---- messages ---- */

int32_t kafka_client_send(struct kafka_client *c, int16_t key, int16_t version, const void *request)
{
    struct kafka_request_header header = {key, version, ++c->correlation, kafka_string_of("test")};
    struct bytes out;

    bytes_init(&out);
    bytes_put_u32(&out, 0);
    kafka_request_header_encode(&header, &out);
    assert_int_equal(kafka_encode(KAFKA_REQUEST, key, version, request, &out), 0);
    store_be32(out.data, (uint32_t)(out.size - LENGTH_SIZE));
    kafka_client_send_bytes(c, out.data, out.size);
    bytes_close(&out);
    return header.correlation_id;
}

static bool has_frame(const struct kafka_client *c)
{
    return c->input.size >= LENGTH_SIZE && c->input.size - LENGTH_SIZE >= load_be32(c->input.data);
}

static bool has_frame_or_end(void *data)
{
    struct kafka_client *c = data;
    return c->wire.ended || has_frame(c);
}

void kafka_client_wait_frame(struct kafka_client *c)
{
    wire_wait(&c->wire, has_frame_or_end, c);
    assert_true(has_frame(c));
    size_t size = load_be32(c->input.data), all = LENGTH_SIZE + size;
    bytes_clear(&c->frame);
    bytes_append(&c->frame, c->input.data + LENGTH_SIZE, size);
    memmove(c->input.data, c->input.data + all, c->input.size - all);
    c->input.size -= all;
}

/* Fails the test if the struct, or one within it, has an error code whose message field is empty. */
static void check_error_messages(const struct kafka_type *type, const unsigned char *message, int16_t version)
{
    int16_t code = 0;
    for (const struct kafka_field *f = type->fields; f < type->fields + type->field_count; f++) {
        const void *value = message + f->offset;
        if (!kafka_field_in_version(f, version))
            continue;

        if (f->kind == KAFKA_KIND_ARRAY && f->of != NULL) {
            struct kafka_items array = kafka_items_load(value);
            for (int32_t i = 0; i < array.count; i++)
                check_error_messages(f->of(), (unsigned char *)array.items + (size_t)i * f->of()->size,
                                     version);
        } else if (strstr(f->name, "error_code") != NULL) {
            code = *(const int16_t *)value;
        } else if (code != 0 && strstr(f->name, "error_message") != NULL &&
                   kafka_string_is_empty(*(const struct kafka_string *)value)) {
            fail_msg("%s has the error %d without a message", type->name, code);
        }
    }
}

void kafka_client_wait(struct kafka_client *c, int32_t correlation, int16_t key, int16_t version,
                       void *response)
{
    int32_t received_correlation;
    size_t head;

    kafka_client_wait_frame(c);
    assert_int_equal(kafka_response_header_decode(key, version, c->frame.data, c->frame.size,
                                                  &received_correlation, &head),
                     0);
    assert_int_equal(received_correlation, correlation);
    arena_reset(&c->arena);
    assert_int_equal(kafka_decode(KAFKA_RESPONSE, key, version, c->frame.data + head, c->frame.size - head,
                                  &c->arena, response),
                     0);
    check_error_messages(kafka_api_type(kafka_api_find(key), KAFKA_RESPONSE), response, version);
}

void kafka_client_call(struct kafka_client *c, int16_t key, int16_t version, const void *request,
                       void *response)
{
    kafka_client_wait(c, kafka_client_send(c, key, version, request), key, version, response);
}

void kafka_client_wait_end(struct kafka_client *c)
{
    wire_wait_end(&c->wire);
}

int16_t newest_version(int16_t key)
{
    return kafka_api_find(key)->newest_version;
}

void assert_kafka_string(struct kafka_string string, const char *expected)
{
    if (!kafka_string_is(string, expected))
        fail_msg("\"%.*s\" instead of \"%s\"", string.size > 0 ? string.size : 0, string.data, expected);
}

/* ---- authentication ---- */

int16_t kafka_client_handshake(struct kafka_client *c, int16_t version, const char *mechanism)
{
    struct kafka_sasl_handshake_request request = {kafka_string_of(mechanism)};
    struct kafka_sasl_handshake_response response;
    kafka_client_call(c, KAFKA_API_SASL_HANDSHAKE, version, &request, &response);
    return response.error_code;
}

struct kafka_sasl_authenticate_response kafka_client_authenticate(struct kafka_client *c, const void *token,
                                                                  size_t size)
{
    struct kafka_sasl_authenticate_request request = {{token, (int32_t)size}};
    struct kafka_sasl_authenticate_response response;
    kafka_client_call(c, KAFKA_API_SASL_AUTHENTICATE, 2, &request, &response);
    c->lifetime_ms = response.session_lifetime_ms;
    return response;
}

int16_t kafka_client_login(struct kafka_client *c, const char *user, const char *password)
{
    struct scram_client scram;
    int16_t error = kafka_client_handshake(c, 1, "SCRAM-SHA-256");
    if (error != KAFKA_ERR_NONE)
        return error;
    scram_client_start(&scram, SCRAM_SHA_256, user);
    struct kafka_sasl_authenticate_response m =
        kafka_client_authenticate(c, scram.first, strlen(scram.first));
    if (m.error_code != KAFKA_ERR_NONE)
        return m.error_code;
    scram_client_receive(&scram, m.auth_bytes.data, (size_t)m.auth_bytes.size);
    scram_client_prove(&scram, password != NULL ? password : test_password(user));
    m = kafka_client_authenticate(c, scram.final, strlen(scram.final));
    if (m.error_code == KAFKA_ERR_NONE)
        assert_kafka_string((struct kafka_string){(const char *)m.auth_bytes.data, m.auth_bytes.size},
                            scram.server_final);
    return m.error_code;
}

/* ---- topics ---- */

void kafka_client_ensure_topic(struct kafka_client *c, const char *name)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of(name)};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;
    SET_ITEMS(request.topics, &topic, 1);
    do {
        kafka_client_call(c, KAFKA_API_METADATA, 9, &request, &response);
        assert_int_equal(response.topics.count, 1);
    } while (response.topics.items[0].error_code != KAFKA_ERR_NONE);
}

void kafka_client_create_topic(struct kafka_client *c, const char *name, int32_t partitions, int16_t replicas)
{
    struct kafka_create_topics_request_topic topic = kafka_create_topics_request_topic_default;
    struct kafka_create_topics_request request = kafka_create_topics_request_default;
    struct kafka_create_topics_response response;

    topic.name = kafka_string_of(name);
    topic.num_partitions = partitions;
    topic.replication_factor = replicas;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_CREATE_TOPICS, 7, &request, &response);
    assert_int_equal(response.topics.items[0].error_code, KAFKA_ERR_NONE);
}

int16_t kafka_client_delete_topic(struct kafka_client *c, const char *name)
{
    struct kafka_delete_topics_request_topic topic = {kafka_string_of(name), {{0}}};
    struct kafka_delete_topics_request request = kafka_delete_topics_request_default;
    struct kafka_delete_topics_response response;

    request.timeout_ms = WAIT_MS;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_DELETE_TOPICS, 6, &request, &response);
    assert_int_equal(response.responses.count, 1);
    assert_kafka_string(response.responses.items[0].name, name);
    return response.responses.items[0].error_code;
}

int32_t kafka_client_send_batch(struct kafka_client *c, int16_t version, const char *topic,
                                const struct bytes *batch, int16_t acks)
{
    struct kafka_produce_request_partition p = {0, {batch->data, (int32_t)batch->size}};
    struct kafka_produce_request_topic to = {kafka_string_of(topic), {&p, 1}};
    struct kafka_produce_request request = kafka_produce_request_default;

    request.acks = acks;
    request.timeout_ms = c->produce_timeout_ms != 0 ? c->produce_timeout_ms : WAIT_MS;
    SET_ITEMS(request.topic_data, &to, 1);
    return kafka_client_send(c, KAFKA_API_PRODUCE, version, &request);
}

void *kafka_client_call_text(struct kafka_client *c, int16_t key, int16_t version, const char *format, ...)
{
    static max_align_t response[32];
    char text[512];
    struct arena arena;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    arena_init(&arena, 1 << 20);
    assert_true(kafka_message_size(KAFKA_RESPONSE, key) <= sizeof(response));
    kafka_client_call(c, key, version, kafka_request_from_text(&arena, key, version, text, NULL), response);
    arena_close(&arena);
    return response;
}
