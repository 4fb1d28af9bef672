/* Prints the help of one command. */
#ifndef CLI_BASE_HELP_H
#define CLI_BASE_HELP_H

#include "client/cli/base/cli.h"

/* Prints the common options and the first examples to stdout, and with `all` also the others. */
void help_print(const struct cli_command *command, const struct cli_option *options, size_t count, bool all);

#endif
