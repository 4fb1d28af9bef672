#include "node/config/protocol.h"

const struct protocol management_listening = {
    .name = "management",
    .title = "RabbitMQ management",
    .description = "the management HTTP API of RabbitMQ",
    .port_setting = "management-port",
    .usual_port = 15672,
    .transport = TRANSPORT_HTTP_ADMIN,
    .url = {.prefix = "http://",
            .tls_prefix = "https://",
            .variable = "RABBITMQ_MANAGEMENT_URL",
            .guest_login = "guest:guest@",
            .has_login = true},
};
