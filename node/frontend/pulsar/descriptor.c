#include "node/frontend/common/frontend.h"

const struct frontend pulsar_descriptor = {
    .protocol = {.name = "pulsar"},
};
