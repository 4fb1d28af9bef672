/* Removes a topic's records once its queues are done with them, as retention.policy requires.
 *
 * With `workqueue`, a record is removed when a queue acknowledges or rejects it. The removal precedes that
 * settlement in the log. With `interest`, a record is removed when no queue needs it. A new leader
 * checks all records again. It cannot tell which were stored before the policy was set, and those must wait
 * for a queue. So it removes an earlier record only if a queue has consumed it, or after retention_check_all.
 *
 * A message that has used up its attempts is *retained*: it stays in the topic until its queue is deleted, a
 * late acknowledgement arrives, or something else removes it. */
#ifndef QUEUE_LEADER_RETENTION_H
#define QUEUE_LEADER_RETENTION_H

#include "node/queue/leader/served_queue.h"

/* Call it when the term begins and when the policy changes. */
void retention_inherit(struct leader *l);
/* The plan's observer. `data` is the leader. */
void retention_note_operation(void *data, const struct operation *op);
/* Reports messages that are dropped instead of becoming dead letters. */
void retention_note_dead(struct served_queue *q, const struct range *range, enum death_reason reason);
/* Reports the acknowledgement or rejection of messages that may no longer be open. */
void retention_note_late_settlement(struct served_queue *q, int64_t first, int64_t end);
/* Reports the same for a part of the moving range `r`. */
void retention_note_settled_departure(struct served_queue *q, const struct range *r, int64_t first,
                                      int64_t end);
/* Reports offsets without a message that a cursor passes. */
void retention_note_hole(struct served_queue *q, int64_t first, int64_t end);
void retention_note_removed(struct served_queue *q, const struct offset_set *removed);
/* Reports that the queues may have lost interest in any record. */
void retention_check_all(struct leader *l);
/* Works like retention_check_all, but spares the earlier records that no queue has consumed. */
void retention_check_again(struct leader *l);
/* Returns false, and schedules a pass, if the log could not remove the message at its acknowledgement. */
bool retention_may_deliver(struct served_queue *q, int64_t offset);

/* Removes the records without interest. Each queue reads at most `records` of them. */
void retention_plan(struct leader *l, unsigned records);

#endif
