/* Has the topic's index list a queue's records in pages, so the queue reads only those that it takes. The
 * others count as holes: a record that `subjects` excludes and, below `latest-before`, one that is not the
 * last of its subject. */
#ifndef QUEUE_LEADER_LISTING_H
#define QUEUE_LEADER_LISTING_H

#include "node/queue/leader/served_queue.h"

/* Returns READ_DONE if the record must be read; READ_HOLE, and sets `hole_end`; or READ_LATER. */
enum read_result listing_check(struct served_queue *q, int64_t offset, int64_t *hole_end);
/* Returns true if the index may decide about `subjects`, so that any hole may have records. */
bool listing_covers_subjects(const struct served_queue *q);
/* Returns true if that has shown the record to match `subjects`, and it still exists. */
bool listing_has(struct served_queue *q, int64_t offset);
/* Returns true until listing_finish has ended the effect of `latest-before`. */
bool listing_is_for_latest(const struct served_queue *q);
/* Frees the pages and cancels their request. Call it when the subjects change, and at the queue's end. */
void listing_reset(struct served_queue *q);
/* Does the same once the cursor has passed `latest-before`, or is at the end. */
void listing_finish(struct served_queue *q);

#endif
