#include "node/frontend/common/frontend.h"

const struct frontend native_descriptor = {
    .protocol = {.name = "native"},
};
