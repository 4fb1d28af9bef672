/* Parses the node ids that commands take as arguments. */
#ifndef CLI_CLUSTER_NODE_ARGUMENT_H
#define CLI_CLUSTER_NODE_ARGUMENT_H

#include "client/cli/base/cli.h"

/* Returns the id, or 0 after printing an error. */
uint32_t cli_parse_node(const struct cli_command *self, const char *text);

#endif
