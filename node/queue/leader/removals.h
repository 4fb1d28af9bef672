/* Takes the records that the log has removed out of the queues. The record cache shows them as holes from the
 * moment of their removal, so none is leased afterwards. The log proposes a removal before any later entry of
 * the plan, so an election cannot leave a queue without a message that still exists. */
#ifndef QUEUE_LEADER_REMOVALS_H
#define QUEUE_LEADER_REMOVALS_H

#include "node/queue/leader/served_queue.h"

/* Settles the open messages among leader.removed, corrects the counts, and empties that set. A queue that has
 * passed all of them costs a few comparisons. */
void removals_plan(struct leader *l);
/* Lets the log drop the causes of the removals once the queues' reaction is proposed. */
void removals_note_proposal(struct leader *l);
/* Settles the open messages whose removal was committed in an earlier term. */
void removals_inherit(struct served_queue *q);

/* An election can fall between a removal and the entry that counts it. A queue therefore stores how many
 * removed offsets it knows in its backlog, and a new leader counts the rest with this function. */
void removals_count_missed(struct served_queue *q);
/* Stores that number anew, after the cursors have jumped or the filter has changed. */
void removals_mark_known(struct served_queue *q);
/* Updates it after the lowest cursor may have moved forward from `cursor`. */
void removals_note_advance(struct served_queue *q, int64_t cursor);

#endif
