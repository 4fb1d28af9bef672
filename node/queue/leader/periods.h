/* As in RabbitMQ, a message keeps the `ttl` that the queue's policies had when it arrived (decision 38). The
 * state records the offset at which each value began, so a message costs nothing. A queue's own `ttl` is not
 * recorded: it applies to all messages. */
#ifndef QUEUE_LEADER_PERIODS_H
#define QUEUE_LEADER_PERIODS_H

#include "node/queue/leader/served_queue.h"

/* Takes the policies' `ttl` out of the queue's settings, and begins a period if it has changed. */
void periods_configure(struct served_queue *q, const struct queue_meta *meta);
/* Notes from which offset on the leader's settings may be outdated. Each pass calls it. */
void periods_check_settings(struct served_queue *q);
/* Returns the policies' `ttl` for a message, or INT64_MAX. */
int64_t periods_ttl_ms(const struct served_queue *q, const struct head *head);
/* Returns true if an unsettled or a future message can have such a `ttl`. */
bool periods_may_expire(const struct served_queue *q);

#endif
