#include "node/config/protocol.h"

const struct protocol native_listening = {
    .name = "native",
    .title = "flotilla, libflotilla",
    .description = "the native client protocol",
    .port_setting = "client-port",
    .usual_port = 9192,
    .is_default = true,
    .redirects = true,
    .url = {.prefix = "", .tls_prefix = ""},
};
