/* Frees the prefix of a private log that only waiting messages hold (docs/internals/queues.md).
 *
 * A survey reads the prefix and compares the bytes of the waiting messages with those of all records. If they
 * are less than a quarter, the following steps append these messages again. The state entry that voids the
 * originals is tied to the batch of the copies, so each message is live exactly once at every index. An
 * erasure (leader.erasure_end) needs only one settled record in the prefix.
 *
 * Clients only report what they do. This module decides how long a relocation waits for them, and limits each
 * wait. */
#ifndef QUEUE_LEADER_RELOCATION_H
#define QUEUE_LEADER_RELOCATION_H

#include "node/queue/leader/served_queue.h"

/* Continues a survey or a relocation, or starts one if that is promising. It needs no timer, because a queue
 * with waiting messages has a pass every second. */
void relocation_plan(struct served_queue *q);
void relocation_close(struct served_queue *q);
/* Reports a step of a scan that has not reached its end. `has_removed` is true if it has discarded or
 * redriven messages. */
void relocation_note_scan(struct served_queue *q, bool has_removed);
/* Returns true if the batch must be sent again later, because it would open a transaction. */
bool relocation_holds_back(const struct served_queue *q, const struct batch_header *header);
void relocation_batch_proposed(struct served_queue *q, const struct batch_header *header);
/* Returns an offset after all settled records that lie behind a needed one, or 0 if there are none. */
int64_t relocation_pinned_end(const struct queue_log *log, const struct queue_state *s);
/* Returns the offset that the next step reads first, or INT64_MAX. */
int64_t relocation_next_offset(const struct served_queue *q);

#endif
