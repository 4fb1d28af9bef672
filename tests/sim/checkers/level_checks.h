/* Checks the invariants of node/base/feature_level.h in a cluster of two versions. metadata_checks.h compares
 * the metadata of all nodes, whatever their versions. */
#ifndef SIM_CHECKERS_LEVEL_CHECKS_H
#define SIM_CHECKERS_LEVEL_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* Call it between events. */
void level_checks_step(struct sim_cluster *c, struct history *history);
/* Returns true unless a node has the next level, and has yet to record it or to use what it adds. */
bool level_checks_settled(const struct sim_cluster *c, char *why, size_t why_size);

#endif
