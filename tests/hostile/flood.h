/* Runs attacks beside bob's messages. */
#ifndef HOSTILE_FLOOD_H
#define HOSTILE_FLOOD_H

#include "tests/hostile/world.h"

/* Runs the attacks together until the heap has stopped growing, and prints the figures of a row of the table.
 * Exits with an error if the node fails the test. `explains` adds what the memory is used for. */
void flood_run(struct world *w, struct attack *attacks, unsigned count, bool explains);

#endif
