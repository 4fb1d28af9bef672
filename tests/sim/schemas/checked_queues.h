/* Publishes valid and invalid messages to a queue with a contract and to one without, and checks what the
 * queues hold after the faults (docs/internals/simulation.md). All functions accept NULL. */
#ifndef SIM_SCHEMAS_CHECKED_QUEUES_H
#define SIM_SCHEMAS_CHECKED_QUEUES_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct checked_queues *checked_queues_create(struct sim_cluster *cluster, struct history *history);
void checked_queues_step(struct checked_queues *w);
void checked_queues_end(struct checked_queues *w);
/* Returns true once every message has its result, and both queues have passed their audit. */
bool checked_queues_are_settled(struct checked_queues *w, char *why, size_t why_size);

#endif
