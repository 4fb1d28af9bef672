/* Sends publishes and dead letters through every type of exchange, to targets of which one is full, one
 * declines and one is purged (docs/internals/simulation.md). The functions accept NULL for a run without it.
 */
#ifndef SIM_EXCHANGES_EXCHANGE_WORKLOAD_H
#define SIM_EXCHANGES_EXCHANGE_WORKLOAD_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* With `may_lower_limits`, some runs lower the limit on waiting dead letters for all queues. */
struct exchange_workload *exchange_workload_create(struct sim_cluster *cluster, struct history *history,
                                                   bool may_lower_limits, bool is_verbose);
/* Call it after each step until it returns true, which means that the definitions exist. The load then
 * begins. */
bool exchange_workload_set_up(struct exchange_workload *w);
void exchange_workload_step(struct exchange_workload *w);
/* Ends the load. Call it once the faults are healed. */
void exchange_workload_end(struct exchange_workload *w);
/* Returns true once every copy is accounted for. Otherwise writes what is missing. */
bool exchange_workload_is_settled(struct exchange_workload *w, char *why, size_t why_size);

#endif
