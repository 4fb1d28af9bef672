#include "node/frontend/common/frontend.h"

const struct frontend http_descriptor = {
    .protocol = {.name = "http"},
};
