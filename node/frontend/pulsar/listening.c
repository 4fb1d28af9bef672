#include "node/config/protocol.h"

const struct protocol pulsar_listening = {
    .name = "pulsar",
    .title = "Pulsar",
    .description = "the binary protocol of Apache Pulsar",
    .port_setting = "pulsar-port",
    .usual_port = 6650,
    .url = {.prefix = "pulsar://",
            .tls_prefix = "pulsar+ssl://",
            .variable = "PULSAR_URL",
            .has_one_prefix = true},
};
