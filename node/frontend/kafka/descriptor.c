#include "node/frontend/common/frontend.h"
#include "node/frontend/kafka/connection/kafka_frontend.h"

extern const struct protocol kafka_listening;

const struct frontend kafka_descriptor = {
    .protocol = &kafka_listening,
    .connections = &kafka_protocol,
};
