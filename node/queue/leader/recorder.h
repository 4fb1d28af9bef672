/* Records the history of a queue's messages that have an id (history/event.h). An event is an operation in
 * the state entry that makes its change, so every replica gets it exactly if that change commits.
 *
 * Events name offsets, and one further event connects an offset with the ids of its record. A private log
 * adds that one at the append, because a purge deletes records unread. A topic's queue adds it when it reads
 * the record. A queue that has met no id records only its purges and seeks. */
#ifndef QUEUE_LEADER_RECORDER_H
#define QUEUE_LEADER_RECORDER_H

#include "node/queue/leader/served_queue.h"

void recorder_start(struct served_queue *q);
/* Reports a batch that was proposed to the queue's private log. */
void recorder_note_batch(struct served_queue *q, const struct batch_header *header,
                         const struct slice *batch);
/* One of these two must precede the first operation that concerns a message. */
void recorder_note_record(struct served_queue *q, int64_t offset, const struct cached_record *record);
void recorder_note_unread(struct served_queue *q, int64_t offset);
/* Reports that the record is about to be reopened with `edit`, a result of edited_encode. */
void recorder_note_edit(struct served_queue *q, const struct cached_record *record, const struct bytes *edit);

/* Records that a duplicate of each of these messages was dropped. */
void recorder_note_duplicates(struct served_queue *q, const int64_t *offsets, size_t count);

/* Derives the waits, departures and ends from an operation that has not taken effect yet. */
void recorder_note_operation(struct served_queue *q, const struct operation *op);
/* These record what an operation does not show. `kind` is MESSAGE_UNSENT or MESSAGE_RELEASED, and `error` may
 * be NULL. */
void recorder_note_delivery(struct served_queue *q, const struct range *lease,
                            const struct queue_client *client);
void recorder_note_return(struct served_queue *q, const struct range *lease, enum message_event_kind kind);
void recorder_note_failure(struct served_queue *q, const struct range *lease, enum message_failure failure,
                           const char *error);

#endif
