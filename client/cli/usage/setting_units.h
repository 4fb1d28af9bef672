/* Units in the values of topic settings on the command line. */
#ifndef CLI_USAGE_SETTING_UNITS_H
#define CLI_USAGE_SETTING_UNITS_H

#include "client/cli/cli.h"
#include "proto/util/setting_value.h"

/* Works like setting_convert, but prints the error. */
const char *setting_plain_value(const struct cli_command *command, const char *name, const char *value,
                                char number[SETTING_NUMBER_SIZE]);

#endif
