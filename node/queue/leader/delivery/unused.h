/* Reports a queue for which `auto-delete` or `expires` has come into effect in this log. The deletion then
 * checks all logs under a fence (leader/fence.h). The leader of a queue's only log sees the whole queue, and
 * first commits QUEUE_DOOMED, a fence that is never lifted. No leader can thus confirm a consumer or a
 * declaration that the deletion would remove. */
#ifndef QUEUE_LEADER_DELIVERY_UNUSED_H
#define QUEUE_LEADER_DELIVERY_UNUSED_H

#include "node/queue/leader/served_queue.h"

/* Call it when the leader begins to serve the queue. */
void unused_start(struct served_queue *q);
/* Restarts the timer of `expires`. */
void unused_note_use(struct served_queue *q);
/* Keeps the queue for HOLDER_GRACE_MS, because its consumers may be about to attach again. */
void unused_expect_consumers(struct served_queue *q);
void unused_note_new_consumer(struct served_queue *q);
/* `is_lost` is false if the client has ended the consumer itself. */
void unused_note_consumer_end(struct served_queue *q, bool is_lost);
/* Reports that a client has declared the queue again, and is probably about to consume from it. */
void unused_note_declaration(struct served_queue *q);

/* Returns true if the queue is about to be deleted, for any reason. */
bool unused_is_doomed(const struct served_queue *q);
/* Returns true if its last consumer has left, and only the leader's outdated settings keep the queue. */
bool unused_is_undecided(const struct served_queue *q);
/* Returns true for a moment after its last consumer has left this log, so that no use overtakes the fence. */
bool unused_awaits_decision(const struct served_queue *q);
/* Returns the bits of CheckFinding that concern the two settings and the absent consumers. */
unsigned unused_findings(struct served_queue *q);
/* Runs at the end of each pass. */
void unused_check(struct served_queue *q);
/* Gives the consumers time to return after the cluster has become active. */
void unused_resume(struct served_queue *q);

#endif
