/* The index by subject of a topic's partition, and the leader's work on it: limits, rollups, the conditions
 * of publishes, and the calls of stream_call.h. See docs/internals/streams.md.
 *
 * The index is derived from the log and its removals. Every replica of an indexed topic maintains one, so a
 * new leader has it already. The leader's index includes its uncommitted batches and removals, and nothing
 * that depends on them is reported before they commit. A leader that loses them returns to its last
 * checkpoint. */
#ifndef QUEUE_STREAM_STREAM_INDEX_H
#define QUEUE_STREAM_STREAM_INDEX_H

#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/queue/log/queue_log.h"
#include "node/queue/stream/stream_call.h"
#include "proto/queue/stream_record.h"

struct stream_indexes; /* What the indexes of a node share. */

struct stream_indexes *stream_indexes_create(struct env *env, struct logger *logger, struct metrics *metrics,
                                             size_t memory_bytes, republish_fn *republish,
                                             void *republish_data);
void stream_indexes_destroy(struct stream_indexes *shared);

/* Attaches an index to a replica that has not opened yet. It is small and idle unless the topic is indexed.
 */
struct stream_index *stream_index_create(struct stream_indexes *shared, struct partition *p,
                                         struct queue_log *log);
/* The replica must have closed. The callbacks of the remaining calls run inside this function. */
void stream_index_destroy(struct stream_index *index);

/* Implements `erase_index` of struct partition_extension. */
bool stream_index_erase(struct stream_index *index, bool may_delay);

/* Works like stream_call_start. */
int stream_index_call(struct stream_index *index, struct stream_call *call,
                      const struct stream_request *request,
                      void (*cb)(struct stream_call *call, int status, const struct stream_result *result));
/* Checks a valid batch of moved messages, which bypasses the partition's gate. Returns 0, ERR_OVERLOADED if
 * the index is behind, or ERR_QUEUE_FULL if the topic discards new messages and has no room. */
int stream_index_admit_move(struct stream_index *index, const struct slice *batch);
/* Returns true if the leader must not deliver the message yet, because its age has passed and the index may
 * be about to remove it. */
bool stream_index_may_expire(const struct stream_index *index, int64_t offset, int64_t age_ms);
/* Returns false if the message is known to have no due time. */
bool stream_index_may_be_delayed(const struct stream_index *index, int64_t offset);
/* Returns the first run of unparsable records from `first` to before `end`, or an empty one at `end`. */
struct offset_run stream_index_unreadable(const struct stream_index *index, int64_t first, int64_t end);
/* Returns true while the log reports offsets that a purge, or a rollup of several messages, is removing. */
bool stream_index_is_purging(const struct stream_index *index);
/* Returns the subject of a message whose removal the log is reporting, which is valid during that report.
 * Returns NULL unless the index removes the message singly. */
const char *stream_index_removed_subject(const struct stream_index *index, int64_t offset);

#endif
