#include "node/config/protocol.h"

const struct protocol amqp_listening = {
    .name = "amqp",
    .title = "AMQP",
    .description = "AMQP 0-9-1 and 1.0",
    .port_setting = "amqp-port",
    .usual_port = 5672,
    .is_default = true,
    .url = {.prefix = "amqp://guest:guest@",
            .tls_prefix = "amqps://",
            .variable = "AMQP_URL",
            .has_login = true},
};
