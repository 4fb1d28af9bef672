/* Leases messages to the holders that have credit, and builds their deliveries. */
#ifndef QUEUE_LEADER_DISPATCH_H
#define QUEUE_LEADER_DISPATCH_H

#include "node/queue/leader/served_queue.h"

void dispatch_messages(struct served_queue *q);
/* Responds to the polls that can get nothing more. `is_waiting` is true if this pass may have missed
 * messages. */
void dispatch_finish_polls(struct served_queue *q, bool is_waiting);
/* Returns the number of messages for which holders have credit that they may use immediately. */
uint64_t dispatch_demand(const struct served_queue *q);

#endif
