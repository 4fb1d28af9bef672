/* Generates the man page from the same tables as --help. A test checks that docs/man/flotilla.1 matches the
 * output. */
#ifndef CLI_UTIL_MAN_H
#define CLI_UTIL_MAN_H

#include "client/cli/cli.h"

void man_print(void);
/* When a command is run with this flag, cli_parse calls man_print_command to print its section. The flag is
 * needed because a command's option table is local to its run function. */
#define MAN_FLAG "--man"
void man_print_command(const struct cli_command *command, const struct cli_option *options, size_t count);

#endif
