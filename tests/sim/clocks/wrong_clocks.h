/* Makes the wall clocks of a minority wrong, by half a second to a month in either direction. */
#ifndef SIM_CLOCKS_WRONG_CLOCKS_H
#define SIM_CLOCKS_WRONG_CLOCKS_H

#include "tests/sim/cluster.h"

int64_t wrong_clocks_draw_error_ms(struct sim *sim);
/* Steps the clock of one of the first hosts, whether it runs or not. Some steps are corrections. */
void wrong_clocks_inject(struct sim_cluster *c);
/* Corrects all clocks if the voters have changed so that the wrong ones are no minority any more. */
void wrong_clocks_step(struct sim_cluster *c);

#endif
