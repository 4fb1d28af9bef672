/* Implements RULE_KEEPS_ORIGINAL_PACE. Until the queue has caught up with its topic,
 * first deliveries are as far apart as the times of their messages. As in NATS, a new leader starts again. */
#ifndef QUEUE_LEADER_REPLAY_H
#define QUEUE_LEADER_REPLAY_H

#include "node/queue/leader/backlog.h"

void replay_start(struct served_queue *q, const struct queue_meta *meta);
/* Returns false, and schedules a pass, if the run's record must wait. */
bool replay_allows(struct served_queue *q, const struct run *run);
/* Reports that the run's record is leased. */
void replay_note_lease(struct served_queue *q, const struct run *run);
/* Ends the replay if the queue has no backlog. */
void replay_check_end(struct served_queue *q);

#endif
