#include "client/cli/cluster/node_argument.h"

#include "proto/node_id.h"
#include <stdlib.h>

uint32_t cli_parse_node(const struct cli_command *self, const char *text)
{
    char *end;
    unsigned long id = strtoul(text, &end, 10);
    if (end == text || *end != 0 || id == 0 || id > HOST_ID_MAX) {
        cli_error(self, "\"%s\" is not a node id; `flotilla cluster status` lists the nodes", text);
        return 0;
    }
    return (uint32_t)id;
}
