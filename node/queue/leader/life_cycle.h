/* The transitions of enum served_state (served_queue.h), and the leader's sets of queues, which follow them.
 */
#ifndef QUEUE_LEADER_LIFE_CYCLE_H
#define QUEUE_LEADER_LIFE_CYCLE_H

#include "node/queue/leader/served_queue.h"

/* A log with more awake queues than this takes turns for its passes, and one with more queues has dormant
 * ones. */
enum { FEW_QUEUES = 4 };

void life_cycle_init(struct served_queue *q);
/* Adds a queue that is ready to be served to its leader. */
void life_cycle_open(struct served_queue *q);
/* Records in which of the awake states a pass has left the queue's deliveries. */
void life_cycle_note_pass(struct served_queue *q, enum served_state state);
/* Makes the leader's unused queues dormant, and awakens those that no longer qualify. Call it in each pass.
 */
void life_cycle_check_dormancy(struct leader *l);
/* Ends the queue's dormancy, if it is dormant, and returns the queue. */
struct served_queue *life_cycle_awaken(struct served_queue *q);
/* Removes the queue from its leader, before served_queue_destroy. */
void life_cycle_withdraw(struct served_queue *q);
/* Enters the last state, once the queue has responded to all requests. */
void life_cycle_close(struct served_queue *q);

#endif
