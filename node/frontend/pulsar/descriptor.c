#include "node/frontend/common/frontend.h"
#include "node/frontend/pulsar/connection/pulsar_frontend.h"

extern const struct protocol pulsar_listening;

const struct frontend pulsar_descriptor = {
    .protocol = &pulsar_listening,
    .connections = &pulsar_protocol,
};
