#include "node/frontend/common/frontend.h"

const struct frontend management_descriptor = {
    .protocol = {.name = "management"},
};
