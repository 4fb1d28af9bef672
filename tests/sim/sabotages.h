/* Parses the names of sabotages. A sabotage is a deliberate bug that the simulator can enable in a node to
 * prove that its checkers detect it (node/env/sabotage.h). */
#ifndef SIM_SABOTAGES_H
#define SIM_SABOTAGES_H

#include "node/env/sabotage.h"

/* Parses a numeric mask or a list such as "vote_forgotten,ack_before_sync" into a mask of 1 << enum sabotage.
 * If a name is unknown, it prints all valid names and returns false. */
bool sabotages_parse(const char *text, uint64_t *mask);

#endif
