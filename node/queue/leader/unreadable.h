/* Lets a queue's other messages pass those that no replica can read (partition/lost_offsets.h). These
 * stay in the queue as delayed messages, and use up no attempt, until their records heal or are given up.
 * Where the queue cannot pass them, the clients that wait for it get ERR_CORRUPT. */
#ifndef QUEUE_LEADER_UNREADABLE_H
#define QUEUE_LEADER_UNREADABLE_H

#include "node/queue/leader/served_queue.h"

/* Delays the unreadable messages at the start of an open range. Returns false if there is none. */
bool unreadable_postpone(struct served_queue *q, const struct range *r);
/* Opens and delays the unreadable offsets at the cursor, which must then pass them. Returns their number. It
 * is 0 if a priority, key, filter or due time would decide where they belong, and the cursor then waits. */
int64_t unreadable_take_up(struct served_queue *q, int64_t offset);

/* Reports that a step waits for the record at `offset`, or for an index that has stopped there. */
void unreadable_note_wait(struct served_queue *q, int64_t offset);
/* Returns true if such a wait since the last call was for a record that no replica can read. */
bool unreadable_end_wait(struct served_queue *q);
/* Fails the waiting consumers if the passes keep stopping at such a record. Call it after a pass's steps. */
void unreadable_fail_consumers(struct served_queue *q);

#endif
