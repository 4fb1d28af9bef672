/* Prints one command's section of the man page, from the same tables as --help. */
#ifndef CLI_BASE_MAN_SECTION_H
#define CLI_BASE_MAN_SECTION_H

#include "client/cli/base/cli.h"

/* When a command is run with this flag, cli_parse calls man_print_command to print its section. The flag is
 * needed because a command's option table is local to its run function. */
#define MAN_FLAG "--man"
void man_print_command(const struct cli_command *command, const struct cli_option *options, size_t count);

/* Prints text with roff escapes, so hyphens can be pasted into a shell and no line is taken for a roff
 * request. */
void man_print_text(const char *text);

#endif
