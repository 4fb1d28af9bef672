/* Implements `latest-before`. Below that offset, a record that is not the last of its subject counts as a
 * hole. The topic's index lists the others in pages, so the queue reads only the records that it takes. */
#ifndef QUEUE_LEADER_DELIVERY_LATEST_H
#define QUEUE_LEADER_DELIVERY_LATEST_H

#include "node/queue/leader/served_queue.h"

/* Returns READ_DONE if the record must be read; READ_HOLE, and sets `hole_end`; or READ_LATER. */
enum read_result latest_check(struct served_queue *q, int64_t offset, int64_t *hole_end);
/* Frees the pages and cancels their request. Call it when the subjects change, and at the queue's end. */
void latest_reset(struct served_queue *q);
/* Does the same once the cursor has passed the offset. */
void latest_finish(struct served_queue *q);

#endif
