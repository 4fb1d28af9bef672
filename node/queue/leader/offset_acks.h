/* Acknowledgements by offset, which have the delivery number 0. They settle a message whichever holder has
 * it, and also before its first delivery.
 *
 * Only its record shows whether a message that is not open is still in the queue. Such a request therefore
 * continues in steps, and gets its result after the last one. It is not replicated, because the router
 * repeats it. */
#ifndef QUEUE_LEADER_OFFSET_ACKS_H
#define QUEUE_LEADER_OFFSET_ACKS_H

#include "node/queue/leader/served_queue.h"

/* Executes those of a valid request. Takes ownership of its result, and pushes that now or later. */
void offset_acks_receive(struct served_queue *q, const Flotilla__QueueSettle *settle, struct output *result);
void offset_acks_plan(struct served_queue *q);
/* Returns true while a cumulative one is in progress, which deliveries must not overtake. */
bool offset_acks_block_deliveries(const struct served_queue *q);
/* Returns the offset of the record that the next step needs, or INT64_MAX. */
int64_t offset_acks_next_offset(const struct served_queue *q);
/* Drops the requests of a holder that attaches again, and will repeat them. */
void offset_acks_drop(struct served_queue *q, const struct holder_id *holder);
/* Ends the pending requests. `error` is 0 if a seek has made them obsolete. */
void offset_acks_end(struct served_queue *q, int error);
/* Acknowledges the messages from `*offset` to before `end` without a request, and advances `*offset`. Returns
 * false if the step must wait. */
bool offset_acks_settle(struct served_queue *q, int64_t *offset, int64_t end);

#endif
