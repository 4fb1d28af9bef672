/* Reports a queue for which `auto-delete` or `expires` has come into effect in this log. The deletion then
 * checks all logs under a fence (leader/fence.h). The leader of an auto-delete or transient queue's only log
 * sees the whole queue, and first commits QUEUE_DOOMED, a fence that is never lifted. No leader can thus
 * confirm a consumer or a declaration that the deletion would remove. */
#ifndef QUEUE_LEADER_UNUSED_H
#define QUEUE_LEADER_UNUSED_H

#include "node/queue/leader/served_queue.h"

/* Returns true if the queue is about to be deleted, for any reason. */
bool unused_is_doomed(const struct served_queue *q);
/* Returns false if a consumer or a declaration must try again, because it could revive an auto-delete queue.
 * While this log has no consumer, only a new check that finds the queue still active admits them. */
bool unused_admit_consumer(struct served_queue *q, bool is_declaration);
/* Returns 0, or the error for a receive from an abandoned queue, whose deletion may wait for moves. */
int unused_admit_receive(struct served_queue *q);
/* Returns true if the log must start no moves, because a client waits for the abandoned queue's deletion. */
bool unused_is_awaited(struct served_queue *q);
/* Returns the bits of CheckFinding that concern the two settings and the absent consumers. */
unsigned unused_findings(struct served_queue *q);
/* Runs at the end of each pass. */
void unused_check(struct served_queue *q);

#endif
