/* The setting `rate`, as a token bucket. Each delivery uses one token. */
#ifndef QUEUE_LEADER_DELIVERY_RATE_H
#define QUEUE_LEADER_DELIVERY_RATE_H

#include "node/queue/leader/served_queue.h"

struct rate *rate_create(const struct served_queue *q);
void rate_destroy(struct rate *rate);

/* Updates the tokens. A pass calls it before it leases. */
void rate_refill(struct served_queue *q);
/* Returns the number of deliveries that the rate allows now, which is at most UINT32_MAX. */
uint64_t rate_allowance(const struct served_queue *q);
/* Reports that a consumer waits for a ready message of this priority level, for which there is no token.
 * Schedules a pass for the time at which there is one. Every pass must repeat it while that holds. */
void rate_await(struct served_queue *q, unsigned level);
/* Uses tokens. `count` must not exceed the allowance. */
void rate_charge(struct served_queue *q, uint64_t count);

#endif
