/* Prints lists of routes, for the commands on routes, topics and users. */
#ifndef CLI_QUEUES_ROUTES_H
#define CLI_QUEUES_ROUTES_H

#include "client/cli/util/operation.h"

extern const struct cli_column route_columns[];
/* Prints a list with the members "items", "omitted" and "incomplete", and an empty line. Prints nothing if it
 * has nothing to report. */
void routes_print(const json_t *list);

#endif
