/* Workers are the applications that consume queues through the native client. A worker keeps each message
 * for a while, and then acknowledges, retries, releases, rejects or extends it. It sometimes stalls beyond
 * its lease, and eventually closes its receiver, or abandons it with unsettled messages. */
#ifndef SIM_QUEUES_WORKERS_H
#define SIM_QUEUES_WORKERS_H

#include "tests/sim/clients/client.h"
#include "tests/sim/queues/verifier.h"

/* The workers of one client. */
struct workers;

struct workers *workers_create(struct queue_verifier *v, struct sim_client *client);
/* `may_reject` is false for a queue that must not have dead letters. */
void workers_add(struct workers *all, const char *queue, bool may_reject, struct worker_terms terms);
/* Returns the number of workers that have not ended, for one queue or with NULL for all. */
unsigned workers_count(const struct workers *all, const char *queue);
/* Makes the present and future workers acknowledge every message immediately, and keep their receivers. */
void workers_drain(struct workers *all);

#endif
