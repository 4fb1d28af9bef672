#include "node/config/protocol.h"

const struct protocol nats_listening = {
    .name = "nats",
    .title = "NATS",
    .description = "NATS and JetStream",
    .port_setting = "nats-port",
    .usual_port = 4222,
    .url = {.prefix = "nats://", .tls_prefix = "tls://", .variable = "NATS_URL", .has_login = true},
};
