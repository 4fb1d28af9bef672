/* Attacks every operation of the API through the native protocol's CALL, which a client can pipeline. */
#include "node/frontend/common/api/api.h"
#include "node/frontend/native/dispatch.h"
#include "tests/hostile/arguments.h"

static const char *type_name(unsigned type)
{
    return arguments_type_name(&api_v1, type);
}

static const char *shape_name(unsigned type, unsigned shape)
{
    return arguments_shape_name(api_v1.operation_at(type), shape);
}

static void prepare(struct attack *a)
{
    json_t *all = a->state = arguments_prepare(a, api_v1.operation_at(a->type));
    for (size_t i = 0; i < json_array_size(all); i++)
        json_array_set_new(all, i, json_string(json_dumps(json_array_get(all, i), JSON_COMPACT)));
}

static void connect_attacker(struct attacker *c)
{
    struct client *client = c->client = calloc(1, sizeof(*client));
    access_node_connect(c->attack->node, client, HOSTILE_USER);
    c->wire = &client->wire;
}

static size_t send_request(struct attacker *c)
{
    const json_t *all = c->attack->state,
                 *text = json_array_get(all, (c->index + c->sent) % json_array_size(all));
    Flotilla__CallRequest m = FLOTILLA__CALL_REQUEST__INIT;
    m.operation = (char *)api_v1.operation_at(c->attack->type)->id;
    m.arguments = (char *)json_string_value(text);
    client_send(c->client, FRAME_CALL, &m.base, NULL, 0);
    return json_string_length(text);
}

static uint64_t calls;

__typeof__(native_call) __real_native_call, __wrap_native_call;

void __wrap_native_call(struct request *r, const ProtobufCMessage *message)
{
    calls += strcmp(request_session(r)->user, HOSTILE_USER) == 0;
    __real_native_call(r, message);
}

static uint64_t handled(const struct attack *a)
{
    (void)a;
    return calls;
}

const struct hostile_protocol hostile_call = {
    .type_limit = OPERATIONS_MAX,
    .type_name = type_name,
    .shape_name = shape_name,
    .largest_request_bytes = 1 << 20,
    .prepare = prepare,
    .connect = connect_attacker,
    .send = send_request,
    .handled = handled,
};
