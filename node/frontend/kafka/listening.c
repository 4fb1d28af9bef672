#include "node/config/protocol.h"

const struct protocol kafka_listening = {
    .name = "kafka",
    .title = "Kafka",
    .description = "the Kafka protocol",
    .port_setting = "kafka-port",
    .usual_port = 9092,
    .is_default = true,
    .redirects = true,
    .url = {.prefix = "", .tls_prefix = "", .variable = "KAFKA_BOOTSTRAP"},
};
