#include "tests/unit/support/protocols/pulsar_client.h"

#include "tests/runner/c_test.h"

enum { READ_SIZE = 64 * 1024 };

void pulsar_enable(struct node_config *config)
{
    *config_port(config, "pulsar") = PULSAR_TEST_PORT;
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct pulsar_client *c = data;
    bytes_reserve(&c->input, READ_SIZE);
    *into = c->input.data + c->input.size;
    *size = READ_SIZE;
}

static void on_read(void *data, ssize_t n)
{
    struct pulsar_client *c = data;
    if (n >= 0)
        c->input.size += (size_t)n;
    else
        wire_ended(&c->wire, (int)n);
}

void pulsar_client_connect(struct pulsar_client *c, struct env *env, uint16_t port, struct tls_context *tls)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    *c = (struct pulsar_client){0};
    arena_init(&c->arena, 64 * 1024 * 1024);
    wire_open_tls(&c->wire, env, port, tls, &callbacks, c);
}

const Pulsar__Command *pulsar_client_greet(struct pulsar_client *c, const char *method, const char *secret)
{
    Pulsar__Connect connect = PULSAR__CONNECT__INIT;
    connect.client_version = PULSAR_TEXT("test");
    connect.has_protocol_version = true;
    connect.protocol_version = 21;
    Pulsar__Features features = PULSAR__FEATURES__INIT;
    features.has_refreshes_login = features.refreshes_login = true;
    connect.features = &features;
    connect.method = PULSAR_TEXT(method);
    connect.has_credentials = method != NULL;
    if (method != NULL)
        connect.credentials = PULSAR_BYTES(secret);
    return pulsar_client_call(c, PULSAR__COMMAND__TYPE__CONNECT, &connect);
}

void pulsar_client_open(struct pulsar_client *c, const struct local_nodes *cluster, unsigned index)
{
    pulsar_client_connect(c, local_nodes_env(cluster, index), PULSAR_TEST_PORT, NULL);
    assert_non_null(pulsar_client_greet(c, NULL, NULL)->connected);
}

void pulsar_client_close(struct pulsar_client *c)
{
    if (c->wire.env == NULL)
        return;
    wire_close(&c->wire);
    bytes_close(&c->input);
    arena_close(&c->arena);
    *c = (struct pulsar_client){0};
}

void pulsar_client_write(struct pulsar_client *c, struct bytes *frames)
{
    wire_send(&c->wire, slice_copy(frames->data, frames->size));
    bytes_close(frames);
}

void pulsar_client_send(struct pulsar_client *c, Pulsar__Command__Type type, const void *body)
{
    struct bytes frame = {0};
    pulsar_put_frame(&frame, type, body, NULL, NULL, 0);
    pulsar_client_write(c, &frame);
}

static bool is_readable(void *data)
{
    const struct pulsar_client *c = data;
    return c->wire.ended || pulsar_frame_size(&c->input) > 0;
}

/* Fails the test if the body of the command has an error code without a text. */
static void check_error_text(const Pulsar__Command *command)
{
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field(&pulsar__command__descriptor, command->type);
    const ProtobufCMessage *body =
        field != NULL ? *(ProtobufCMessage *const *)((const char *)command + field->offset) : NULL;
    if (body == NULL)
        return;

    const char *members = (const char *)body;
    const ProtobufCFieldDescriptor *code =
        protobuf_c_message_descriptor_get_field_by_name(body->descriptor, "code");
    if (code == NULL || (code->label == PROTOBUF_C_LABEL_OPTIONAL &&
                         !*(const protobuf_c_boolean *)(members + code->quantifier_offset)))
        return;

    field = protobuf_c_message_descriptor_get_field_by_name(body->descriptor, "text");
    const char *text = *(char *const *)(members + field->offset);
    if (text == NULL || text[0] == '\0')
        fail_msg("%s has an error without a text", body->descriptor->name);
}

const Pulsar__Command *pulsar_client_receive(struct pulsar_client *c)
{
    for (;;) {
        wire_wait(&c->wire, is_readable, c);
        if (pulsar_frame_size(&c->input) == 0)
            return NULL;
        c->frame = pulsar_take_frame(&c->input, &c->arena);
        check_error_text(c->frame.command);
        if (c->frame.command->type != PULSAR__COMMAND__TYPE__PING)
            return c->frame.command;
        pulsar_client_send(c, PULSAR__COMMAND__TYPE__PONG, &(Pulsar__Empty)PULSAR__EMPTY__INIT);
    }
}

const Pulsar__Command *pulsar_client_call(struct pulsar_client *c, Pulsar__Command__Type type,
                                          const void *body)
{
    pulsar_client_send(c, type, body);
    const Pulsar__Command *response = pulsar_client_receive(c);
    assert_non_null(response);
    return response;
}
