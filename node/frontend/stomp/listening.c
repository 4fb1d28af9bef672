#include "node/config/protocol.h"

const struct protocol stomp_listening = {
    .name = "stomp",
    .title = "STOMP",
    .description = "STOMP",
    .port_setting = "stomp-port",
    .usual_port = 61613,
    .url = {.prefix = "stomp://", .tls_prefix = "stomp+ssl://", .variable = "STOMP_URL", .has_login = true},
};
