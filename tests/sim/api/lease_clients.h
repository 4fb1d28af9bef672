/* The clients of the API workload that publish to a queue, and receive and settle its messages. They check
 * node/service/queues/consume/leases.h (docs/internals/simulation.md). */
#ifndef SIM_API_LEASE_CLIENTS_H
#define SIM_API_LEASE_CLIENTS_H

#include "tests/sim/api/caller.h"
#include "tests/sim/clients/workload.h"

/* The queue workload leaves this queue alone. */
#define LEASE_QUEUE "leased"

enum { LEASE_WORKERS = 4, LEASE_CALLERS = LEASE_WORKERS + 1 };

/* Becomes the owner of the callers. The workload still cancels their calls. */
struct lease_clients *lease_clients_create(struct caller callers[LEASE_CALLERS], struct history *history);
/* Starts the calls that are due. With `has_ended`, the clients only finish the remaining messages. */
void lease_clients_step(struct lease_clients *l, bool has_ended);
/* Returns true if a worker has sent `done` for every confirmed message. */
bool lease_clients_have_finished(const struct lease_clients *l);
/* Gives up what was confirmed from a restore point's instant on. The workers keep their receipts. */
void lease_clients_roll_back(struct lease_clients *l, uint64_t instant_ms);

#endif
