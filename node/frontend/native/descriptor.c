#include "node/frontend/common/frontend.h"
#include "node/frontend/native/connection/native_frontend.h"

extern const struct protocol native_listening;

const struct frontend native_descriptor = {
    .protocol = &native_listening,
    .connections = &native_protocol,
};
