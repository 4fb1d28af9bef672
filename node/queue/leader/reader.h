/* Takes that need no commit, for clients that acknowledge nothing (decision 47).
 *
 * A queue's replicated state names at most one router as its reader. The reader gets committed messages in
 * offset order before their leases are committed, and settles them by reporting its position. The leader
 * saves that progress later. Its successor continues at the position that the reader reports. Without a
 * report, it continues at the saved one, and skips all delivery sequences that the reader can have used. */
#ifndef QUEUE_LEADER_READER_H
#define QUEUE_LEADER_READER_H

#include "node/queue/leader/served_queue.h"

/* Returns the sender's name as a reader. It is zeroed if `position` is NULL or the queue can have no reader.
 */
struct holder_id queue_reader_of(const struct served_queue *q, struct queue_peer from,
                                 const Flotilla__ReaderPosition *position);
/* Call it when the leader begins to serve the queue. */
void queue_reader_inherit(struct served_queue *q);
/* Replaces the reader. A zeroed id leaves none. */
void queue_reader_set(struct served_queue *q, struct holder_id id);
/* Applies a position, which may be outdated or come from a former reader. Returns false if
 * queue_reader_resume must catch up first. */
bool queue_reader_report(struct served_queue *q, struct queue_peer from,
                         const Flotilla__ReaderPosition *position);
/* Settles the messages that earlier leaders have delivered. Nothing may be leased while this step waits. */
void queue_reader_resume(struct served_queue *q);
/* Returns false if a take must wait for the reader's position. Otherwise `id` fills a vacancy. */
bool queue_reader_admit(struct served_queue *q, struct holder_id id);
/* Sees each operation of the queue. Returns true if it only records the reader's progress. */
bool queue_reader_note_operation(struct served_queue *q, const struct operation *op);

/* These work like outputs_push. The first is for a result without messages. The second is for one with
 * `count` messages in offset order, the last of which ends at `end`. */
void queue_reader_push_empty(struct served_queue *q, struct output *result);
void queue_reader_push(struct served_queue *q, struct output *result, uint64_t count, int64_t end);

#endif
