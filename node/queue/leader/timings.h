/* Measures the waiting and handling times of a queue's messages (proto/queue/timings.h).
 *
 * The time of a delivery is not replicated, because leases that differ in it could not share a range. The
 * leader keeps it for as long as the lease lasts, and a lease from an earlier term gives no sample. */
#ifndef QUEUE_LEADER_TIMINGS_H
#define QUEUE_LEADER_TIMINGS_H

#include "node/queue/leader/served_queue.h"
#include "proto/queue/timings.h"

void timings_destroy(struct served_queue *q);

/* Returns the start of the wait for a first delivery, which is never before the queue's creation. Returns 0
 * for a Kafka record without a timestamp. */
int64_t timings_waits_since_ms(const struct served_queue *q, const struct message_facts *facts);
void timings_note_first_delivery(struct served_queue *q, const struct message_facts *facts);
/* Reports a new lease, but not the extension of one. */
void timings_note_lease(struct served_queue *q, const struct range *lease);
/* Reports that a lease will be taken back because no consumer has seen it, so it has no handling time. */
void timings_note_unsent(struct served_queue *q, const struct range *lease);
/* Finds the leases that an operation ends. Call it before the operation takes effect. */
void timings_note_operation(struct served_queue *q, const struct operation *op);

/* These two return NULL before the first delivery. */
const struct queue_timings *timings_of_term(const struct served_queue *q);
/* Returns the samples of the last 5 to 10 minutes. The caller must free them. */
struct queue_timings *timings_copy_recent(struct served_queue *q);

#endif
