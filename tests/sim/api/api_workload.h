/* Runs operations of the HTTP API on random nodes, without HTTP, and checks their results
 * (docs/internals/simulation.md). */
#ifndef SIM_API_API_WORKLOAD_H
#define SIM_API_API_WORKLOAD_H

#include "tests/sim/clients/workload.h"
#include "tests/sim/cluster.h"

struct api_workload;

/* Call it after any other observer of the cluster has been set. `checks_names` adds name_clients.h. All other
 * functions accept NULL. */
struct api_workload *api_workload_create(struct sim_cluster *cluster, struct workload *workload,
                                         bool checks_names);
/* Creates the topic. Returns true once it exists, and the clients have started. */
bool api_workload_set_up(struct api_workload *w);
/* Call it after each cluster_step. */
void api_workload_step(struct api_workload *w);
/* Lets the clients finish. The faults must have ended. */
void api_workload_end(struct api_workload *w);
/* Returns true once the follower has all records, the workers have finished, and no call is pending.
 * Otherwise sets `why`. */
bool api_workload_is_settled(struct api_workload *w, char *why, size_t why_size);
/* Follows history_roll_back. The writers send their lost records again, with the same idempotency keys. */
void api_workload_roll_back(struct api_workload *w, uint64_t instant_ms);

#endif
