#include "node/frontend/common/frontend.h"

const struct frontend kafka_descriptor = {
    .protocol = {.name = "kafka"},
};
