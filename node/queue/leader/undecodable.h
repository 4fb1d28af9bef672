/* The records about which a filter cannot decide (node/selector/content.h).
 *
 * Such a record is a message of its queue, so it is counted and holds the log. Whatever takes it up, a cursor
 * or the timer, makes it a dead letter instead of a ready message. A redrive does not apply the filter. */
#ifndef QUEUE_LEADER_UNDECODABLE_H
#define QUEUE_LEADER_UNDECODABLE_H

#include "node/queue/leader/served_queue.h"
#include "node/selector/content.h"

/* Returns false if the queue drops such a message, which its totals then count as rejected. */
bool undecodable_is_kept(const struct served_queue *q);
/* Counts and logs a record that a filter has left out. */
void undecodable_report(struct served_queue *q, int64_t offset, const struct content_problem *problem);
/* Does so too, and dead-letters the one message of `range`, which the caller has taken up. */
void undecodable_bury(struct served_queue *q, const struct range *range,
                      const struct content_problem *problem);
/* Discards what the queue has derived from verdicts that a change of schemas or rights has outdated. Call it
 * before the steps of a pass. */
void undecodable_follow_metadata(struct served_queue *q);

#endif
