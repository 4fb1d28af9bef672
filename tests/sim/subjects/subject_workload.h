/* Subscribes and publishes to subjects on every node, as a frontend does, and checks the deliveries
 * (docs/internals/simulation.md). All functions accept NULL. */
#ifndef SIM_SUBJECTS_SUBJECT_WORKLOAD_H
#define SIM_SUBJECTS_SUBJECT_WORKLOAD_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct subject_workload *subject_workload_create(struct sim_cluster *cluster, struct history *history);
void subject_workload_step(struct subject_workload *w);
/* Ends the random messages and the changes of subscriptions, which would repair lost interests. */
void subject_workload_end(struct subject_workload *w);
/* Publishes every subject on every node, repeatedly. Returns true once all messages of a round have reached
 * all of their receivers, also in a round during which one node's members leave their queue groups. */
bool subject_workload_is_settled(struct subject_workload *w, char *why, size_t why_size);

#endif
