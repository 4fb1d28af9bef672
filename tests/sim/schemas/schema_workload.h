/* Registers competing schemas through the services of all nodes, reads them back, and checks the registry
 * (docs/internals/simulation.md). All functions accept NULL. */
#ifndef SIM_SCHEMAS_SCHEMA_WORKLOAD_H
#define SIM_SCHEMAS_SCHEMA_WORKLOAD_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* `has_queue` adds filtered_queue.h. The verifier of the queue workload would take its orders for its own. */
struct schema_workload *schema_workload_create(struct sim_cluster *cluster, struct history *history,
                                               bool has_queue);
void schema_workload_step(struct schema_workload *w);
void schema_workload_end(struct schema_workload *w);
/* Returns true once all calls have completed, and every node has every acknowledged version. */
bool schema_workload_is_settled(struct schema_workload *w, char *why, size_t why_size);

#endif
