/* Parses the names of sabotages. A sabotage is a deliberate bug that the simulator can enable in a node to
 * prove that its checkers detect it (node/env/sabotage.h). */
#ifndef SIM_SABOTAGES_H
#define SIM_SABOTAGES_H

#include "node/env/sabotage.h"

/* Parses a list such as "vote_forgotten,ack_before_sync". If a name is unknown, it prints all valid names and
 * returns false. */
bool sabotages_parse(const char *text, sabotage_mask *mask);
/* Prints the list that sabotages_parse accepts, without a newline. */
void sabotages_print(sabotage_mask mask);

#endif
