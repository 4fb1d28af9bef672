/* Delayed messages. A cursor passes a record with a due time and keeps no state for it. The queue's timer, a
 * position in the side index's order of due times, takes the record up when it is due. */
#ifndef QUEUE_LEADER_TIMER_H
#define QUEUE_LEADER_TIMER_H

#include "node/queue/leader/served_queue.h"

/* Records that a cursor leaves to the timer. A zeroed struct has none. */
struct deferred_records {
    int64_t count;
    int64_t first, end;
    struct due_position earliest, latest;
};
/* The offsets must increase. */
void deferred_records_add(struct deferred_records *records, struct due_position position);

void timer_start(struct served_queue *q);
/* Returns false while something that timer_defers needs for this record is being loaded. */
bool timer_prepare(const struct served_queue *q, int64_t offset, const struct message_facts *facts);
/* Returns true if the timer has yet to reach the record. */
bool timer_defers(const struct served_queue *q, int64_t offset, const struct message_facts *facts);
void timer_defer(struct served_queue *q, const struct deferred_records *records);
/* Turns the due records into ready ranges, as far as the queue needs them. */
void timer_advance(struct served_queue *q);
/* Returns true if records were deferred since timer_advance, and it need not wait for the index to see them.
 */
bool timer_has_work(const struct served_queue *q);
/* Returns true if an exact count of the delayed records would have to wait for a long scan. */
bool timer_count_is_partial(const struct served_queue *q);
/* Counts the records that are not taken up and not due. Sets `is_waiting` if a better count follows soon. */
uint64_t timer_count_delayed(struct served_queue *q);
/* Returns true if RULE_KEEPS_OVERDUE_IN_PLACE applies, under which the cursor takes the due records that it
 * reaches. */
bool timer_leaves_overdue(const struct served_queue *q);

/* ---- RULE_REAPPLIES_DELAY ---- */

/* Returns the time before which the message must not have its first delivery, or 0. */
int64_t timer_due_ms(const struct served_queue *q, const struct message_facts *facts);
/* Gives that time to the open messages, after an election or a change of `delay`. */
void timer_reapply_delay(struct served_queue *q);
/* Returns true until it has finished. A ready message may then not be due. */
bool timer_is_reapplying(const struct served_queue *q);

/* ---- consumers that ignore delays ---- */

/* Returns true while such a consumer is the active one. The waiting messages then become ready in offset
 * order, whether or not they are due. */
bool timer_is_bypassed(const struct served_queue *q);
/* Returns true if the record has become ready in that way, and must wait again for the present consumers. */
bool timer_is_premature(const struct served_queue *q, const struct message_facts *facts);

#endif
