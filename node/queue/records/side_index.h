/* The side index of a queue log: data that is derived from the committed records, and lets the leader find
 * delayed and prioritized records without keeping state for each. Every replica of a log with queues builds
 * it in the background. It is stored in files beside the segments, which are rebuilt if they are lost or
 * corrupt. Its memory does not grow noticeably with the number of records. */
#ifndef QUEUE_RECORDS_SIDE_INDEX_H
#define QUEUE_RECORDS_SIDE_INDEX_H

#include "node/base/logger.h"
#include "node/queue/log/queue_log.h"
#include "proto/queue/message.h"

struct side_index;

/* Indexes the records from `from_offset` on. `progress` is called when side_index_end has advanced by
 * reading, and when it is worth repeating a call that returned SIDE_INDEX_LOADING. */
struct side_index *side_index_create(struct queue_log *log, struct logger *logger, int64_t from_offset,
                                     void (*progress)(void *data), void *data);
/* Keeps the files. It may be called while a worker is busy for the index. */
void side_index_destroy(struct side_index *index);

/* Passes an applied batch. If the index has caught up and the batch is neither compressed nor transactional,
 * side_index_end includes the batch when this returns. */
void side_index_apply(struct side_index *index, const struct batch_header *header, const struct slice *batch);
/* Sets the lowest offset of interest. A higher one frees entries and files. A lower one, or one above
 * side_index_end, may restart the indexing from there. */
void side_index_set_start(struct side_index *index, int64_t offset);
/* Returns the offset below which all records are indexed. If that is below the stable offset, `progress`
 * follows. */
int64_t side_index_end(struct side_index *index);
/* Reports that a client waits for the records below `end`, so that their reads are not background I/O. */
void side_index_demand(struct side_index *index, int64_t end);
/* Returns true if so few stable records follow `offset` that a request may wait until they are indexed. */
bool side_index_scan_is_short(const struct queue_log *log, int64_t offset);

/* ---- delayed records ---- */

/* Delayed records are ordered by due time, and then by offset. */
struct due_position {
    int64_t due_ms;
    int64_t offset;
};
static inline bool due_position_before(struct due_position a, struct due_position b)
{
    return a.due_ms != b.due_ms ? a.due_ms < b.due_ms : a.offset < b.offset;
}

struct due_entry {
    struct due_position position;
    int16_t priority; /* As in struct message_facts. */
    struct log_fragment fragment;
};

enum { SIDE_INDEX_END = 1, SIDE_INDEX_LOADING };

/* Finds the first indexed record with a due time that comes after `after`. Returns 0, SIDE_INDEX_END if there
 * is none, or SIDE_INDEX_LOADING. Calls with slowly increasing positions are cheap, also for several queues.
 */
int side_index_next_due(struct side_index *index, struct due_position after, struct due_entry *entry);
/* Counts the indexed records at or above `from_offset` that come after `after`. Returns 0 or
 * SIDE_INDEX_LOADING. */
int side_index_count_due(struct side_index *index, struct due_position after, int64_t from_offset,
                         uint64_t *count);
/* Returns an offset of at least `offset` such that no exchange delays a record between the two beyond
 * `now_ms` (proto/queue/exchange_delay.h). It reads nothing, skips whole runs, and does not go beyond
 * side_index_end. */
int64_t side_index_skip_unheld(const struct side_index *index, int64_t offset, int64_t now_ms);

/* ---- priorities ---- */

/* In a set of priorities, the lowest ones have a bit each, and the next bit stands for MESSAGE_NO_PRIORITY.
 * The others share the remaining bits, so the index is no larger for them, and only skips less. */
enum { PRIORITY_OWN_BITS = 32, PRIORITY_SHARED_BITS = 31 };

/* Returns the bit that stands for a priority of struct message_facts. */
static inline uint64_t priority_bit(int16_t priority)
{
    if (priority >= PRIORITY_OWN_BITS)
        return UINT64_C(1) << (PRIORITY_OWN_BITS + 1 + priority % PRIORITY_SHARED_BITS);
    return UINT64_C(1) << (priority == MESSAGE_NO_PRIORITY ? PRIORITY_OWN_BITS : priority);
}
/* Returns a set that has all priorities from `lowest` on. */
static inline uint64_t priority_bits_from(int16_t lowest)
{
    return UINT64_MAX << (lowest < PRIORITY_OWN_BITS ? lowest : PRIORITY_OWN_BITS) &
           ~priority_bit(MESSAGE_NO_PRIORITY);
}
/* Returns an offset of at least `offset` such that no record between the two has one of the priorities. It
 * skips blocks of about 64 KiB, and does not go beyond side_index_end. */
int64_t side_index_skip(struct side_index *index, int64_t offset, uint64_t priorities);

#endif
