/* Fuzzes the configuration file. Any input must either load or be rejected with a message. */
#include "node/app/frontends.h"
#include "node/base/assert.h"
#include "node/config/config.h"
#include "tests/fuzz/support/scratch.h"
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_listeners(const struct node_config *config)
{
    struct listener_list list;
    config_listeners(config, &list);
    ASSERT(listener_list_first(&list, PROTOCOL_NATIVE) != NULL);
    for (unsigned i = 0; i < list.count; i++) {
        const struct endpoint *e = &list.items[i].advertised;
        ASSERT(e->name[0] != '\0' && e->address.host[0] != '\0' && list.items[i].bind.host[0] != '\0');
        ASSERT(strchr(e->address.host, '/') == NULL &&
               (e->address.port != 0 || config->listeners.count == 0));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct scratch *s = scratch_get();
    struct node_config config;
    struct error error = {0};
    char path[128], program[] = "flotillad", flag[] = "--config";
    char *arguments[] = {program, flag, path, NULL}, *environment[] = {NULL};
    scratch_write(s, "config.yaml", data, size);
    scratch_path(s, "config.yaml", path, sizeof(path));
    int rc = config_load(&config, &built_protocols, 3, arguments, environment, &error);
    if (rc != 0) {
        ASSERT(error.message[0] != '\0');
        return 0;
    }
    ASSERT(config.node_id >= 1 && config.node_id <= 65535 && config.heartbeat_ms >= 5 &&
           memchr(config.data_dir, '\0', sizeof(config.data_dir)) != NULL);
    check_listeners(&config);
    return 0;
}
