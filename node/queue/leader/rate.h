/* The setting `rate`, as one token bucket for all logs of a queue. Each delivery uses one token. */
#ifndef QUEUE_LEADER_RATE_H
#define QUEUE_LEADER_RATE_H

#include "node/queue/leader/served_queue.h"

struct rate *rate_create(struct served_queue *q);
void rate_destroy(struct rate *rate);

/* Updates the tokens. A pass calls it before it leases. */
void rate_refill(struct served_queue *q);
/* Returns the number of deliveries that the rate allows now, which is at most UINT32_MAX. */
uint64_t rate_allowance(const struct served_queue *q);
/* Reports that a consumer waits for a ready message of this priority level, for which there is no token.
 * Schedules a pass for the time at which there is one. Every pass must repeat it while that holds. Sets
 * `is_waiting` while another log may be about to lend one. */
void rate_await(struct served_queue *q, unsigned level);
/* Uses tokens. `count` must not exceed the allowance. */
void rate_charge(struct served_queue *q, uint64_t count);
/* Returns true if the pass has ended with such a wait. Its messages must then neither expire nor overflow. */
bool rate_is_pending(const struct served_queue *q);
/* Executes a frame from another log of the queue, or from this one. */
void rate_receive(struct served_queue *q, struct queue_peer from, const Flotilla__QueueTokens *tokens);

#endif
