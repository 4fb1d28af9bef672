#include "node/frontend/common/frontend.h"

const struct frontend amqp_descriptor = {
    .protocol = {.name = "amqp"},
};
