#include "node/frontend/amqp/amqp_frontend.h"
#include "node/frontend/common/frontend.h"

extern const struct protocol amqp_listening;

const struct frontend amqp_descriptor = {
    .protocol = &amqp_listening,
    .connections = &amqp_protocol,
};
