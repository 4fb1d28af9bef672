/* Parses the names of sabotages. A sabotage is a deliberate bug that the simulator can enable in a node to
 * prove that its checkers detect it (node/env/sabotage.h). */
#ifndef SIM_SABOTAGES_H
#define SIM_SABOTAGES_H

#include "node/env/sabotage.h"

/* Parses a name such as "vote_forgotten". If it is unknown, prints all valid names and returns false. */
bool sabotage_parse(const char *text, enum sabotage *sabotage);
/* Prints the name that sabotage_parse accepts, without a newline. */
void sabotage_print(enum sabotage sabotage);

#endif
