#include "node/frontend/common/frontend.h"

const struct frontend amqp1_descriptor = {
    .protocol = {.name = "amqp1"},
};
