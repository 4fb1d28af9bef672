/* The requests that concern a whole queue: describe, purge and scan. Each waits for the appends that arrived
 * before it, and for the reads that it needs. */
#ifndef QUEUE_LEADER_REQUESTS_H
#define QUEUE_LEADER_REQUESTS_H

#include "node/queue/leader/served_queue.h"

void requests_receive(struct served_queue *q, const struct recipient *from,
                      const Flotilla__QueueFrame *frame);
/* Executes the requests that are ready, with at most `records` reads. `is_unsettled` is true if the pass has
 * left work that changes the counts. */
void requests_plan(struct served_queue *q, bool is_unsettled, unsigned records);
/* Returns true between the steps of a purge (sparing.h). */
bool requests_are_purging(const struct served_queue *q);
/* Drops the node's requests, which its router repeats. */
void requests_link_reset(struct served_queue *q, uint32_t node_id);
void requests_fail(struct served_queue *q, int error);
/* Returns the lowest offset of a settled message that a pending request may wait for, or INT64_MAX. */
int64_t requests_next_offset(const struct served_queue *q);

#endif
