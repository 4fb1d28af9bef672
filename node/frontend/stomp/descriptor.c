#include "node/frontend/common/frontend.h"

const struct frontend stomp_descriptor = {
    .protocol = {.name = "stomp"},
};
