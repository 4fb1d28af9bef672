#include "node/frontend/common/frontend.h"
#include "node/frontend/stomp/stomp_frontend.h"

extern const struct protocol stomp_listening;

const struct frontend stomp_descriptor = {
    .protocol = &stomp_listening,
    .connections = &stomp_protocol,
};
