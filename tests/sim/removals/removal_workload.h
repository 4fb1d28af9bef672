/* Races conditional deletions, purges, `expires` and `auto-delete` with the clients of their queues
 * (docs/internals/simulation.md). All functions accept NULL. */
#ifndef SIM_REMOVALS_REMOVAL_WORKLOAD_H
#define SIM_REMOVALS_REMOVAL_WORKLOAD_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/faults/nemesis.h"

struct removal_workload *removal_workload_create(struct sim_cluster *cluster, struct history *history,
                                                 bool uses_transactions);
void removal_workload_step(struct removal_workload *w);
/* Once in a run, freezes the node of a polling client for longer than `expires`, as random faults rarely do.
 */
void removal_workload_inject(struct removal_workload *w, struct nemesis *n);
void removal_workload_end(struct removal_workload *w);
/* Returns true once all calls have completed, and all queues are deleted. */
bool removal_workload_is_settled(const struct removal_workload *w, char *why, size_t why_size);

#endif
