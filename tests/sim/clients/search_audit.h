/* Checks service_search on the logs that a run has left, with their markers, aborted batches and gaps.
 *
 * The leader of each partition searches it forward, backward and forward again, with random limits. Each pass
 * must end, and must return its offsets in order. Records can only disappear meanwhile, so a pass must find
 * no record that the previous one has missed. The history checks the values of the topics that it tracks. */
#ifndef SIM_CLIENTS_SEARCH_AUDIT_H
#define SIM_CLIENTS_SEARCH_AUDIT_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* Starts the searches, which need a cluster without faults. `*pending` counts those that have not ended. */
void search_audit_start(struct sim_cluster *cluster, struct history *history, unsigned *pending);

#endif
