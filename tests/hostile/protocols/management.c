/* Attacks every operation of RabbitMQ's management API. */
#include "node/frontend/management/management.h"
#include "tests/hostile/arguments.h"
#include "tests/hostile/http_port.h"

extern const struct frontend management_descriptor;

static const char *type_name(unsigned type)
{
    return arguments_type_name(&management_dialect, type);
}

static const char *shape_name(unsigned type, unsigned shape)
{
    return arguments_shape_name(management_dialect.operation_at(type), shape);
}

static void prepare(struct attack *a)
{
    arguments_prepare_http(a, &management_descriptor, management_dialect.operation_at(a->type));
}

const struct hostile_protocol hostile_management = {
    .type_limit = OPERATIONS_MAX,
    .type_name = type_name,
    .shape_name = shape_name,
    .largest_request_bytes = 16 << 20,
    .prepare = prepare,
    .connect = http_port_connect,
    .send = http_port_send,
    .handled = http_port_handled,
};
