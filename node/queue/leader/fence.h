/* The leader's part in a conditional deletion (decision 35).
 *
 * A check reports what the deletion would remove from this log, and can set a fence in the same step. The
 * fence keeps the report true: new messages and new uses get an error after which their senders try again. It
 * is replicated, so it binds a successor, and it ends only when the metadata shows that it is lifted
 * (node/cluster/metadata/queues/removals.h). The leader asks for that itself if the deletion takes too long.
 */
#ifndef QUEUE_LEADER_FENCE_H
#define QUEUE_LEADER_FENCE_H

#include "node/queue/leader/served_queue.h"

/* These two execute a QueueCheck. The first one returns its result. With `may_wait`, it returns NULL and has
 * no effect if the queue may turn out to be empty. It also does while the check needs newer settings.
 * If only absent consumers use the queue, the result lists one as a holder, whose `time_ms` is the time since
 * the latest absence began. */
struct output *fence_check_queue(struct served_queue *q, const struct recipient *from,
                                 const Flotilla__QueueCheck *check, bool may_wait);
void fence_check_topic(struct leader *l, const struct recipient *from, const Flotilla__QueueCheck *check);

/* Returns 0 if the queue may execute the router's frame, or ERR_QUEUE_LOADING or ERR_UNKNOWN_QUEUE. */
int fence_admit(struct served_queue *q, const Flotilla__QueueFrame *frame);
/* Returns true if the log must not store a client's batch or another log's messages now. */
bool fence_stops_appends(const struct leader *l);
/* Ends the fences that are lifted, and reports those that are overdue. Runs in each pass. */
void fences_plan(struct leader *l);

#endif
