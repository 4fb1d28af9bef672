#include "node/frontend/amqp1/frontend.h"
#include "node/frontend/common/frontend.h"

const struct frontend amqp1_descriptor = {
    .connections = &amqp1_protocol,
    .shares_port_of = "amqp",
};
