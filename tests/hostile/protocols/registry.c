/* Attacks every operation of the schema registry. */
#include "node/frontend/http/registry/confluent.h"
#include "tests/hostile/arguments.h"
#include "tests/hostile/http_port.h"

extern const struct frontend http_descriptor;

static const char *type_name(unsigned type)
{
    return arguments_type_name(&confluent_dialect, type);
}

static const char *shape_name(unsigned type, unsigned shape)
{
    return arguments_shape_name(confluent_dialect.operation_at(type), shape);
}

static void prepare(struct attack *a)
{
    arguments_prepare_http(a, &http_descriptor, confluent_dialect.operation_at(a->type));
}

const struct hostile_protocol hostile_registry = {
    .type_limit = OPERATIONS_MAX,
    .type_name = type_name,
    .shape_name = shape_name,
    .largest_request_bytes = 2 << 20,
    .prepare = prepare,
    .connect = http_port_connect,
    .send = http_port_send,
    .handled = http_port_handled,
};
