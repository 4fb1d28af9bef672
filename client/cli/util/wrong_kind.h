/* Advice for a name that belongs to another kind of object, as when `flotilla produce` is given a queue. */
#ifndef CLI_UTIL_WRONG_KIND_H
#define CLI_UTIL_WRONG_KIND_H

#include "client/cli/util/connect.h"

/* If the error `text` reports a missing topic, queue, exchange or group, asks the cluster whether one of the
 * other kinds has that name. If so, prints the error with the command to use, and returns true. The user
 * learns only of objects that it may describe. */
bool wrong_kind_report(const struct cli_command *command, const struct cli_target *target, int status,
                       const char *text);

#endif
