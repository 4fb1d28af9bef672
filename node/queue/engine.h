/* The queue engine of one queue log. It serves all queues that read the log.
 *
 * The leader decides and the log records: every change of a message's state is an operation in a state entry,
 * which all replicas apply to the same table. A message is delivered only after its lease is committed. The
 * leader plans on a second copy of the table, which includes its uncommitted entries and is discarded when
 * its term ends. See docs/internals/queues.md.
 *
 * Routers and other engines reach the engine through the frames of proto/schema/queue_peer.proto. The engine
 * reaches the rest of the node only through its log and `struct queue_engine_runtime`. Everything runs on the
 * event loop. */
#ifndef QUEUE_ENGINE_H
#define QUEUE_ENGINE_H

#include "node/queue/context/engine_runtime.h"
#include "node/queue/table/fate.h"

struct queue_engine;

/* Creates the engine and makes it the log's listener. An engine whose log has no queues is small and idle. */
struct queue_engine *queue_engine_create(struct queue_log *log, const struct queue_engine_runtime *runtime);
/* Cancels the reads. Appends that are pending in the log may complete later. */
void queue_engine_destroy(struct queue_engine *e);

/* Executes a frame. An engine that does not lead in the frame's term responds with ERR_NOT_LEADER. */
void queue_engine_receive(struct queue_engine *e, struct queue_peer from, const Flotilla__QueueFrame *frame,
                          const struct slice *payload);
/* Reports that a queue of this log has been created, changed or deleted. */
void queue_engine_definitions_changed(struct queue_engine *e);
/* Does the same if only this queue of the log is new or has changed, without visiting the others. */
void queue_engine_queue_changed(struct queue_engine *e, const struct queue_meta *q, uint32_t partitions);
/* Reports that frames to or from the node may have been lost. Its holders are detached, and keep their leases
 * for HOLDER_GRACE_MS. */
void queue_engine_link_reset(struct queue_engine *e, uint32_t node_id);
/* Reports that a process of the node has ended. The messages of a holder return immediately if the runtime's
 * `has_ended` is true for it. The report can be late, so another process of the node may already be running.
 */
void queue_engine_node_died(struct queue_engine *e, uint32_t node_id);

/* Returns true if this engine leads and knows the queue. */
bool queue_engine_serves(const struct queue_engine *e, uint64_t queue_id);
/* Returns the state of a record of this log, as the leader has planned it. The record must not belong to an
 * undecided or aborted transaction. */
struct message_fate queue_engine_fate(const struct queue_engine *e, uint64_t queue_id,
                                      const struct record *record);
/* Returns the queue that holds the oldest record, and stores that offset. Without one, returns 0 and stores
 * INT64_MAX. */
uint64_t queue_engine_slowest_queue(const struct queue_engine *e, int64_t *offset);
/* Returns the number of sticky keys that evictions have given another consumer since the last call. */
uint64_t queue_engine_take_moved_keys(struct queue_engine *e);

/* On a leader, calls `each` with the current counts of every queue. Does not wait for disk reads, so a count
 * may be slightly out of date. */
void queue_engine_each_stats(struct queue_engine *e,
                             void (*each)(void *data, uint64_t queue_id, const struct queue_stats *stats),
                             void *data);
/* Returns all samples of the current leader, or NULL if it has delivered nothing, or the engine does not
 * lead the queue. They are valid until the engine's next event. */
const struct queue_timings *queue_engine_timings(const struct queue_engine *e, uint64_t queue_id);

#endif
