/* Implements the AMQP test client. */
#include "tests/unit/support/protocols/amqp_client.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { SPACE_SIZE = 64 * 1024, FRAME_MAX = 131072 };

static struct amqp_text text_of(const struct bytes *bytes)
{
    return (struct amqp_text){(const char *)bytes->data, bytes->size};
}

void assert_amqp_text(struct amqp_text text, const char *expected)
{
    if (!amqp_text_is(text, expected))
        fail_msg("expected \"%s\", but got \"%.*s\"", expected, (int)text.size, text.data);
}

/* ---- the socket ---- */

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct amqp_client *c = data;
    *into = c->space;
    *size = SPACE_SIZE;
}

static void on_read(void *data, ssize_t n)
{
    struct amqp_client *c = data;
    if (n > 0)
        bytes_append(&c->input, c->space, (size_t)n);
    else
        wire_ended(&c->wire, (int)n);
}

static void connect_at(struct amqp_client *c, struct env *env, const char *host, uint16_t port,
                       struct tls_context *tls)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    *c = (struct amqp_client){.frame_max = FRAME_MAX, .space = malloc(SPACE_SIZE)};
    wire_open_at(&c->wire, env, host, port, tls, &callbacks, c);
}

void amqp_client_connect(struct amqp_client *c, struct env *env, uint16_t port, struct tls_context *tls)
{
    connect_at(c, env, "127.0.0.1", port, tls);
}

void amqp_client_open_at(struct amqp_client *c, struct env *env, const char *host, uint16_t port)
{
    connect_at(c, env, host, port, NULL);
    assert_int_equal(amqp_client_handshake(c, &(struct amqp_client_options){0}), 0);
}

void amqp_client_close(struct amqp_client *c)
{
    wire_close(&c->wire);
    struct bytes *buffers[] = {&c->body, &c->input, &c->method_bytes, &c->header_bytes, &c->table};
    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
        bytes_close(buffers[i]);
    free(c->space);
}

/* ---- sending ---- */

void amqp_client_send_bytes(struct amqp_client *c, const void *data, size_t size)
{
    wire_send(&c->wire, slice_copy(data, size));
}

static void send_and_close(struct amqp_client *c, struct bytes *out)
{
    amqp_client_send_bytes(c, out->data, out->size);
    bytes_close(out);
}

void amqp_client_send_frame(struct amqp_client *c, enum amqp_frame_type type, const void *payload,
                            size_t size)
{
    struct bytes out = {0};
    size_t start = amqp_frame_begin(&out, type, c->channel);
    bytes_append(&out, payload, size);
    amqp_frame_end(&out, start);
    send_and_close(c, &out);
}

void amqp_client_send(struct amqp_client *c, const struct amqp_method *m)
{
    struct bytes out = {0};
    amqp_method_encode(&out, amqp_method_info(m->kind)->class_id == AMQP_CLASS_CONNECTION ? 0 : c->channel,
                       m);
    send_and_close(c, &out);
}

void amqp_client_send_header(struct amqp_client *c, const struct amqp_content *content)
{
    struct bytes out = {0};
    amqp_content_encode(&out, c->channel, content);
    send_and_close(c, &out);
}

void amqp_client_send_message(struct amqp_client *c, const struct amqp_method *m,
                              const struct amqp_content *content, struct amqp_text body)
{
    struct amqp_content header = content != NULL ? *content : (struct amqp_content){0};
    size_t part = c->frame_max - AMQP_FRAME_OVERHEAD;
    header.body_size = body.size;
    amqp_client_send(c, m);
    amqp_client_send_header(c, &header);
    for (size_t at = 0; at < body.size; at += part)
        amqp_client_send_frame(c, AMQP_FRAME_BODY, body.data + at,
                               body.size - at < part ? body.size - at : part);
}

/* ---- receiving ---- */

/* Returns the size of the next frame, or 0 if it is incomplete. */
static size_t peek_frame(const struct amqp_client *c, struct amqp_frame *frame)
{
    size_t available = c->input.size - c->parsed;
    int64_t size = available > 0 ? amqp_frame_size(c->input.data + c->parsed, available) : 0;
    assert_in_range(size, 0, c->frame_max);
    if (size == 0 || (size_t)size > available)
        return 0;
    assert_true(amqp_frame_decode(c->input.data + c->parsed, (size_t)size, frame));
    return (size_t)size;
}

bool amqp_client_has_frame(struct amqp_client *c)
{
    struct amqp_frame frame;
    size_t size;
    while ((size = peek_frame(c, &frame)) > 0 && frame.type == AMQP_FRAME_HEARTBEAT) {
        c->parsed += size;
        c->heartbeats++;
    }
    return size > 0;
}

static bool has_frame_or_end(void *data)
{
    struct amqp_client *c = data;
    return amqp_client_has_frame(c) || c->wire.ended;
}

/* Appends the payload of the next frame to `out`, and returns the frame's channel. */
static uint16_t receive_frame(struct amqp_client *c, enum amqp_frame_type type, struct bytes *out)
{
    struct amqp_frame frame = {0};
    wire_wait(&c->wire, has_frame_or_end, c);
    c->parsed += peek_frame(c, &frame);
    assert_int_equal(frame.type, type);
    bytes_append(out, frame.payload.data, frame.payload.size);
    if (c->parsed == c->input.size)
        c->parsed = c->input.size = 0;
    return frame.channel;
}

static void receive_content(struct amqp_client *c)
{
    bytes_clear(&c->header_bytes);
    bytes_clear(&c->body);
    assert_int_equal(receive_frame(c, AMQP_FRAME_HEADER, &c->header_bytes), c->method_channel);
    assert_true(amqp_content_decode(text_of(&c->header_bytes), &c->content));
    while (c->body.size < c->content.body_size)
        assert_int_equal(receive_frame(c, AMQP_FRAME_BODY, &c->body), c->method_channel);
    assert_int_equal(c->body.size, c->content.body_size);
}

const struct amqp_method *amqp_client_receive(struct amqp_client *c)
{
    const struct amqp_method *m = &c->method;
    bytes_clear(&c->method_bytes);
    c->method_channel = receive_frame(c, AMQP_FRAME_METHOD, &c->method_bytes);
    assert_int_equal(amqp_method_decode(text_of(&c->method_bytes), &c->method), 0);
    if (m->kind == AMQP_BASIC_DELIVER || m->kind == AMQP_BASIC_GET_OK || m->kind == AMQP_BASIC_RETURN)
        receive_content(c);
    if (m->kind == AMQP_CHANNEL_CLOSE || m->kind == AMQP_CONNECTION_CLOSE) {
        snprintf(c->error, sizeof(c->error), "%.*s", (int)m->text.size, m->text.data);
        if (m->text.size <= strlen(amqp_reply_name(m->code)) + strlen(" - "))
            fail_msg("the error %u has no text", m->code);
    }
    return m;
}

const struct amqp_method *amqp_client_expect(struct amqp_client *c, enum amqp_method_kind kind)
{
    const struct amqp_method *m = amqp_client_receive(c);
    if (m->kind != kind)
        fail_msg("expected %s, but got %s; the last error is \"%s\"", amqp_method_info(kind)->name,
                 amqp_method_info(m->kind)->name, c->error);
    return m;
}

void amqp_client_expect_nothing(struct amqp_client *c, uint64_t ms)
{
    run_loop_for(c->wire.env, ms);
    if (amqp_client_has_frame(c))
        amqp_client_expect(c, AMQP_NO_METHOD);
}

int amqp_client_result(struct amqp_client *c)
{
    struct amqp_method m = *amqp_client_receive(c);
    if (m.kind == AMQP_CHANNEL_CLOSE) {
        assert_int_equal(c->method_channel, c->channel);
        amqp_client_send(c, METHOD(CHANNEL_CLOSE_OK));
        amqp_client_open_channel(c, c->channel);
        m.text = amqp_text_of(c->error);
        c->method = m;
    }
    return m.kind == AMQP_CHANNEL_CLOSE || m.kind == AMQP_CONNECTION_CLOSE ? m.code : 0;
}

int amqp_client_try(struct amqp_client *c, const struct amqp_method *m)
{
    amqp_client_send(c, m);
    return amqp_client_result(c);
}

const struct amqp_method *amqp_client_call(struct amqp_client *c, const struct amqp_method *m)
{
    if (amqp_client_try(c, m) != 0)
        fail_msg("%s failed: %s", amqp_method_info(m->kind)->name, c->error);
    return &c->method;
}

/* ---- the handshake ---- */

static const char *or_else(const char *value, const char *fallback)
{
    return value != NULL ? value : fallback;
}

static int log_in(struct amqp_client *c, const struct amqp_client_options *o)
{
    const char *mechanism = or_else(o->mechanism, "PLAIN"), *user = or_else(o->user, "guest"),
               *password = or_else(o->password, "guest");
    struct bytes properties = {0}, secret = {0};
    amqp_put_string_field(&properties, "product", or_else(o->product, "test"));
    if (o->version != NULL)
        amqp_put_string_field(&properties, "version", o->version);
    if (o->client_api != NULL)
        amqp_put_string_field(&properties, "client_api", o->client_api);
    size_t capabilities = amqp_nested_begin(&properties, "capabilities", AMQP_TABLE);
    amqp_put_boolean_field(&properties, "consumer_cancel_notify", !o->lacks_capabilities);
    amqp_put_boolean_field(&properties, "connection.blocked", !o->lacks_capabilities);
    amqp_nested_end(&properties, capabilities);
    if (strcmp(mechanism, "AMQPLAIN") == 0) {
        amqp_put_string_field(&secret, "LOGIN", user);
        amqp_put_string_field(&secret, "PASSWORD", password);
    } else if (strcmp(mechanism, "PLAIN") == 0) {
        bytes_put_u8(&secret, 0);
        bytes_append(&secret, user, strlen(user) + 1);
        bytes_append(&secret, password, strlen(password));
    }
    int code = amqp_client_try(c, METHOD(CONNECTION_START_OK, .properties = text_of(&properties),
                                         .mechanism = amqp_text_of(mechanism), .secret = text_of(&secret)));
    bytes_close(&properties);
    bytes_close(&secret);
    return code;
}

int amqp_client_handshake(struct amqp_client *c, const struct amqp_client_options *o)
{
    amqp_client_send_bytes(c, AMQP_PROTOCOL_HEADER, AMQP_PROTOCOL_HEADER_SIZE);
    amqp_client_expect(c, AMQP_CONNECTION_START);
    int code = log_in(c, o);
    if (code != 0)
        return code;
    c->proposed_heartbeat_s = c->method.heartbeat_s;
    c->frame_max = o->frame_max != 0 ? o->frame_max : FRAME_MAX;
    amqp_client_send(c, METHOD(CONNECTION_TUNE_OK, .frame_max = c->frame_max, .heartbeat_s = o->heartbeat_s));
    code = amqp_client_try(c, METHOD(CONNECTION_OPEN, .vhost = amqp_text_of(or_else(o->vhost, "/"))));
    if (code == 0)
        amqp_client_open_channel(c, 1);
    return code;
}

void amqp_client_open(struct amqp_client *c, struct env *env, uint16_t port,
                      const struct amqp_client_options *options)
{
    amqp_client_connect(c, env, port, NULL);
    if (amqp_client_handshake(c, options != NULL ? options : &(struct amqp_client_options){0}) != 0)
        fail_msg("the handshake failed: %s", c->error);
}

void amqp_client_open_channel(struct amqp_client *c, uint16_t channel)
{
    c->channel = channel;
    amqp_client_send(c, METHOD(CHANNEL_OPEN));
    amqp_client_expect(c, AMQP_CHANNEL_OPEN_OK);
}

/* ---- common steps ---- */

struct amqp_text amqp_client_table(struct amqp_client *c, const char *fields)
{
    char *copy = strdup(fields), *rest = copy, *value, *end;
    bytes_clear(&c->table);
    while ((value = strsep(&rest, " ")) != NULL && value[0] != '\0') {
        const char *name = strsep(&value, "=");
        int64_t number = strtoll(value, &end, 10);
        if (end != value && *end == '\0')
            amqp_put_number_field(&c->table, name, AMQP_INT64, number);
        else if (strcmp(value, "true") == 0 || strcmp(value, "false") == 0)
            amqp_put_boolean_field(&c->table, name, value[0] == 't');
        else
            amqp_put_string_field(&c->table, name, value);
    }
    free(copy);
    return text_of(&c->table);
}

void amqp_client_declare(struct amqp_client *c, const char *queue, const char *arguments)
{
    amqp_client_call(c, METHOD(QUEUE_DECLARE, .queue = amqp_text_of(queue), .durable = true,
                               .arguments = amqp_client_table(c, arguments)));
}

void amqp_client_bind(struct amqp_client *c, const char *queue, const char *exchange, const char *routing_key)
{
    amqp_client_call(c, METHOD(QUEUE_BIND, .queue = amqp_text_of(queue), .exchange = amqp_text_of(exchange),
                               .routing_key = amqp_text_of(routing_key)));
}

void amqp_client_publish(struct amqp_client *c, const char *exchange, const char *routing_key,
                         const char *body)
{
    amqp_client_send_message(
        c,
        METHOD(BASIC_PUBLISH, .exchange = amqp_text_of(exchange), .routing_key = amqp_text_of(routing_key)),
        NULL, amqp_text_of(body));
}

void amqp_client_consume(struct amqp_client *c, const char *queue, const char *tag)
{
    amqp_client_send(c,
                     METHOD(BASIC_CONSUME, .queue = amqp_text_of(queue), .consumer_tag = amqp_text_of(tag)));
    amqp_client_expect(c, AMQP_BASIC_CONSUME_OK);
}

uint32_t amqp_client_count(struct amqp_client *c, const char *queue)
{
    amqp_client_send(c, METHOD(QUEUE_DECLARE, .queue = amqp_text_of(queue), .passive = true));
    return amqp_client_expect(c, AMQP_QUEUE_DECLARE_OK)->message_count;
}

static uint64_t expect_message(struct amqp_client *c, enum amqp_method_kind kind, const char *body)
{
    amqp_client_expect(c, kind);
    assert_amqp_text(text_of(&c->body), body);
    return c->method.delivery_tag;
}

uint64_t amqp_client_get(struct amqp_client *c, const char *queue, const char *body)
{
    amqp_client_send(c, METHOD(BASIC_GET, .queue = amqp_text_of(queue)));
    return expect_message(c, AMQP_BASIC_GET_OK, body);
}

uint64_t amqp_client_delivery(struct amqp_client *c, const char *body)
{
    return expect_message(c, AMQP_BASIC_DELIVER, body);
}
