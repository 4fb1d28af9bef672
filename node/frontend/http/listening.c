#include "node/config/protocol.h"

const struct protocol http_listening = {
    .name = "http",
    .title = "API, schema registry",
    .description = "the console, the HTTP API, /livez, /readyz and /metrics",
    .port_setting = "http-port",
    .usual_port = 9392,
    .is_default = true,
    .transport = TRANSPORT_HTTP_API,
    .url = {.prefix = "http://",
            .tls_prefix = "https://",
            .variable = "SCHEMA_REGISTRY_URL",
            .has_login = true},
};
