/* The counts of a queue, from the state that includes the uncommitted entries. Both functions set
 * `is_waiting` if a read that is still pending may change the result. */
#ifndef QUEUE_LEADER_STATS_H
#define QUEUE_LEADER_STATS_H

#include "node/queue/leader/served_queue.h"

uint64_t stats_ready(struct served_queue *q);
void stats_collect(struct served_queue *q, struct queue_stats *stats);
uint64_t stats_delivered(const struct served_queue *q);
/* Adds the counts of deliveries, which only a description has. */
void stats_count_attempts(const struct served_queue *q, struct queue_stats *stats);

#endif
