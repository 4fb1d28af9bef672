/* Clients that try to keep queues from making progress. A run has one of two scenarios:
 *
 * - A browser pages through a queue without pause, while a few delayed messages hold its log and others pass
 *   through. The queue must release the settled records, and the delayed messages must keep their offsets.
 * - A ring of one to three ordered queues dead-letter into each other. A client keeps them full, and rejects
 *   every message. They must drain once it acknowledges instead. */
#ifndef SIM_API_LIVENESS_H
#define SIM_API_LIVENESS_H

#include "tests/sim/queues/verifier.h"

/* The names of their queues begin with this. */
#define LIVENESS_PREFIX "live-"

struct liveness *liveness_create(struct queue_verifier *v);
/* Starts the calls that are due. After `has_ended`, the clients continue until the progress is proven. */
void liveness_step(struct liveness *l, bool has_ended);
/* Returns true if the queues have made that progress after the faults. Otherwise it sets `why`. */
bool liveness_is_proven(const struct liveness *l, char *why, size_t why_size);

#endif
