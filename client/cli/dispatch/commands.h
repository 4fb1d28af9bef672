/* Lists all commands, and the groups by which the help lists them. */
#ifndef CLI_DISPATCH_COMMANDS_H
#define CLI_DISPATCH_COMMANDS_H

#include "client/cli/base/cli.h"

/* A line of `flotilla help`. An array of groups ends with {0}. */
struct cli_group {
    const char *names; /* The first words of its commands, separated by ", ". */
    const char *summary;
    const char *section; /* Set if the group starts a section. */
};
extern const struct cli_group cli_groups[];

/* Enumerates the sub-commands, from index 0 until the result is NULL. */
const struct cli_command *cli_command_at(size_t index);

#endif
