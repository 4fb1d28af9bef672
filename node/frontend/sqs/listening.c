#include "node/config/protocol.h"

const struct protocol sqs_listening = {
    .name = "sqs",
    .title = "SQS",
    .description = "Amazon SQS and SNS",
    .port_setting = "sqs-port",
    .usual_port = 9324,
    .transport = TRANSPORT_HTTP_MESSAGES,
    .url = {.prefix = "http://", .tls_prefix = "https://", .variable = "SQS_ENDPOINT"},
};
