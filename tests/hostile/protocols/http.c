/* Attacks every operation of the HTTP API. */
#include "node/frontend/common/api/api.h"
#include "tests/hostile/arguments.h"
#include "tests/hostile/http_port.h"

extern const struct frontend http_descriptor;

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
    arguments_prepare_http(a, &http_descriptor, api_v1.operation_at(a->type));
}

const struct hostile_protocol hostile_http = {
    .type_limit = OPERATIONS_MAX,
    .type_name = type_name,
    .shape_name = shape_name,
    .largest_request_bytes = 2 << 20,
    .prepare = prepare,
    .connect = http_port_connect,
    .send = http_port_send,
    .handled = http_port_handled,
};
