/* The settings that `flotilla dev` passes to its node, from FLOTILLA_ variables and from --node-option. Each
 * is obeyed or rejected. */
#ifndef CLI_LOCAL_DEV_SETTINGS_H
#define CLI_LOCAL_DEV_SETTINGS_H

#include "client/cli/base/cli.h"

/* Returns false, after printing an error for each, if the environment or `options` has settings that the
 * command cannot obey. The node checks the values of the others. */
bool dev_settings_check(const struct cli_command *command, const struct cli_list *options);
/* Removes the FLOTILLA_ variables that are not settings, such as secrets of the definitions, because the node
 * would reject them. Call it in the node's process. */
void dev_settings_drop_other_variables(void);

#endif
