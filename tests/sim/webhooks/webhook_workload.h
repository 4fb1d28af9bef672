/* Submits requests to a queue whose webhook acts as the worker, replies to them, and fetches the results,
 * each step through a random node. It checks that:
 *
 * - every accepted request reaches the webhook, and every confirmed reply its result and its callback;
 * - the attempts for one message have the same webhook-id, and those for different messages do not;
 * - a result is the reply to its own request.
 *
 * It excludes the queue workload, which would consume its queues. All functions accept NULL. */
#ifndef SIM_WEBHOOKS_WEBHOOK_WORKLOAD_H
#define SIM_WEBHOOKS_WEBHOOK_WORKLOAD_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct webhook_workload *webhook_workload_create(struct sim_cluster *cluster, struct history *history);
void webhook_workload_start(struct webhook_workload *w);
void webhook_workload_step(struct webhook_workload *w);
/* Ends the new requests and the endpoint's failures. */
void webhook_workload_end(struct webhook_workload *w);
bool webhook_workload_is_settled(const struct webhook_workload *w, char *why, size_t why_size);
/* Gives up the requests that were not confirmed before a restore point's instant. The endpoint keeps their
 * ids. */
void webhook_workload_roll_back(struct webhook_workload *w, uint64_t instant_ns);

#endif
