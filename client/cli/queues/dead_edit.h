/* The command `flotilla queue dead edit`. */
#ifndef CLI_QUEUES_DEAD_EDIT_H
#define CLI_QUEUES_DEAD_EDIT_H

#include "client/cli/base/cli.h"

/* Implements cli_command.run. */
int dead_edit_run(const struct cli_command *self, int argc, char **argv);

#endif
