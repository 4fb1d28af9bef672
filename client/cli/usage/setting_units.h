/* Units in the values of topic settings and of their cluster-wide defaults. The nodes accept only plain
 * numbers, as Kafka does, so the tool converts the values. */
#ifndef CLI_USAGE_SETTING_UNITS_H
#define CLI_USAGE_SETTING_UNITS_H

#include "client/cli/cli.h"

enum { SETTING_NUMBER_SIZE = 24 };

/* Returns the value to send for the setting `name`. If the name ends in ".ms" or ".bytes", and `value` is a
 * duration or size with a unit, that is the plain number, which is written to `number`. Any other value is
 * returned as it is, for the node to check. Returns NULL after printing an error if the unit is wrong. */
const char *setting_plain_value(const struct cli_command *command, const char *name, const char *value,
                                char number[SETTING_NUMBER_SIZE]);
/* Works likewise, but writes the error to `reason`. */
const char *setting_convert(const char *name, const char *value, char number[SETTING_NUMBER_SIZE],
                            char *reason, size_t reason_size);

#endif
