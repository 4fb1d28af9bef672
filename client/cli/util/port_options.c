#include "client/cli/util/port_options.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static bool is_on_by_default(const struct port_options *ports, unsigned index)
{
    return ports->all_are_on || built_protocols.items[index]->is_default;
}

int port_options_parse(struct port_options *ports, const struct cli_command *command,
                       const struct cli_option *options, size_t count, int argc, char **argv, char ***rest,
                       int rest_count)
{
    char help[PROTOCOLS_MAX][128];
    struct cli_option *all = memory_alloc((count + PROTOCOLS_MAX) * sizeof(*all));
    memcpy(all, options, count * sizeof(*all));
    for (unsigned i = 0; i < built_protocols.count; i++) {
        const struct protocol *p = built_protocols.items[i];
        ports->values[i] = PORT_NOT_SET;
        snprintf(help[i], sizeof(help[i]),
                 ports->are_inherited         ? "port of %s (default: that of the first node)"
                 : is_on_by_default(ports, i) ? "port of %s (default: %u)"
                                              : "turn on %s at this port, usually %u",
                 p->description, p->usual_port);
        all[count++] = (struct cli_option){p->port_setting, 0,       CLI_NUMBER, &ports->values[i],
                                           "PORT",          help[i], ports->min, ports->max};
    }
    int found = 0, status = cli_parse(command, all, count, argc, argv, rest, rest_count, &found, rest_count);
    free(all);
    return status;
}

uint16_t port_options_get(const struct port_options *ports, unsigned index)
{
    if (ports->values[index] != PORT_NOT_SET)
        return (uint16_t)ports->values[index];
    return is_on_by_default(ports, index) ? built_protocols.items[index]->usual_port : 0;
}
