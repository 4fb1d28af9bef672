/* Checks the invariants of node/base/feature_level.h in a cluster of two versions. metadata_checks.h compares
 * the metadata of all nodes, whatever their versions. */
#ifndef SIM_CHECKERS_LEVEL_CHECKS_H
#define SIM_CHECKERS_LEVEL_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* Call it between events. */
void level_checks_step(struct sim_cluster *c, struct history *history);
/* Fails if the queue engine's state entry has anything of FEATURE_LEVEL_1_1, although version 1.0 runs on the
 * node that applies it, or could return there. node/base/features.h cannot see the content of such entries.
 */
void level_checks_state_entry(const struct sim_node *n, struct history *history, const void *entry,
                              size_t size);
/* Returns true unless a node has the next level, and has yet to record it or to use what it adds. */
bool level_checks_settled(const struct sim_cluster *c, char *why, size_t why_size);

#endif
