/* Frees the prefix of a private log that only waiting messages hold (docs/internals/queues.md).
 *
 * A survey reads the prefix and compares the bytes of the waiting messages with those of all records. If they
 * are less than a quarter, the following steps append these messages again. The state entry that voids the
 * originals is tied to the batch of the copies, so each message is live exactly once at every index. */
#ifndef QUEUE_LEADER_CARRY_H
#define QUEUE_LEADER_CARRY_H

#include "node/queue/leader/served_queue.h"

/* Continues a survey or a carry, or starts one if that is promising. It needs no timer, because a queue with
 * waiting messages has a pass every second. */
void carry_plan(struct served_queue *q);
/* Ends a carry and delays the next, because a request relies on the offsets of the messages. */
void carry_postpone(struct served_queue *q);
/* Returns the offset that the next step reads first, or INT64_MAX. */
int64_t carry_next_offset(const struct served_queue *q);

#endif
