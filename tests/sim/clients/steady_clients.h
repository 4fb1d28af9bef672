/* Clients whose only purpose is to have their pauses judged (checkers/pauses.h). They cover the kinds that
 * the other workloads use too irregularly for that: native queue clients and, on every node, subjects, writes
 * through the HTTP API, and administration. They require that no node restarts. */
#ifndef SIM_CLIENTS_STEADY_CLIENTS_H
#define SIM_CLIENTS_STEADY_CLIENTS_H

#include "tests/sim/clients/workload.h"

/* The clients create their topic and queues, and then start. */
struct steady_clients *steady_clients_create(struct sim_cluster *cluster, struct workload *workload);
/* Call it between events. The load ends with the last call. */
void steady_clients_step(struct steady_clients *s);

#endif
