/* Removes arbitrary records from a partition. The leader decides and the log records: a removal is a state
 * entry, and the set of removed offsets is part of the snapshot. Readers skip the set, and the cleaner frees
 * the disk later (docs/internals/compaction.md).
 *
 * Code that calls log_read itself must skip the records for which partition_is_removed is true when the read
 * completes.
 *
 * Skipped offsets (skips.h) never join the set. The queries treat them as removed, but do not count them.
 *
 * Internal topics and the private topics of queues have no removals. Everything runs on the event loop. */
#ifndef PARTITION_REMOVAL_H
#define PARTITION_REMOVAL_H

#include "node/base/buf.h"
#include "node/base/list.h"
#include "node/partition/removal/removal_state.h"
#include "proto/batch.h"

struct partition;
struct topic_config;

enum removal_view {
    REMOVALS_COMMITTED, /* What readers see. */
    REMOVALS_AHEAD,     /* Also the uncommitted removals of this replica's current term as the leader. */
};

/* ---- on every replica ---- */

/* Returns false if no offset is removed in either view, apart from those below the log start offset. */
bool partition_has_removals(const struct partition *p);
/* Returns the end of the run of removed offsets at `offset`, or else `offset`. It knows the run that reaches
 * the log start offset, and no earlier ones. */
int64_t partition_skip_removed(const struct partition *p, enum removal_view view, int64_t offset);

/* For these functions, all offsets below the log start offset count as removed. */

bool partition_is_removed(const struct partition *p, enum removal_view view, int64_t offset);
/* Returns the first offset at or after `offset` that is not removed. It may be the end of the log. */
int64_t partition_next_kept(const struct partition *p, enum removal_view view, int64_t offset);
/* Returns the first removed offset at or after `offset`, or INT64_MAX. */
int64_t partition_next_removed(const struct partition *p, enum removal_view view, int64_t offset);
/* Returns the number of removed offsets from `first` to before `end`. */
uint64_t partition_count_removed(const struct partition *p, enum removal_view view, int64_t first,
                                 int64_t end);
/* Returns the exact start of the log, which clients are shown. partition_start_offset follows it by segments,
 * so that a reader just behind it continues without an error. */
static inline int64_t partition_first_offset(const struct partition *p)
{
    return partition_next_kept(p, REMOVALS_COMMITTED, 0);
}

/* Returns the committed set, without skips. At LIMIT_REMOVED_RUNS, the partition rejects new batches. */
const struct offset_set *partition_removed_offsets(const struct partition *p);
/* Returns false if removing these offsets would add a run to a set that is an eighth above that limit. The
 * caller must then reject or delay what causes the removal. */
bool partition_may_remove(const struct partition *p, int64_t first, int64_t end);

const struct removal_mark *partition_removal_mark(const struct partition *p, enum removal_view view);

/* Returns the committed offsets of partition_note_silent. The set stays in place as long as the partition. */
const struct offset_set *partition_silent_removals(const struct partition *p);

/* ---- on the ready leader ---- */

/* Removes the offsets from `first` to before `end`, which may be removed already. `end` is lowered to the end
 * of the proposed batches. Returns 0, or ERR_NOT_LEADER or ERR_NOT_PRIMARY without an effect.
 *
 * REMOVALS_AHEAD changes immediately. All removals of a loop iteration are proposed together, after that
 * iteration's batches and in the same append. They are repeated until they commit or the term ends. A
 * failover can keep a batch and lose the removals that it caused, but then it loses their mark too.
 *
 * The time grows with the number of removed runs in the range, so the caller must divide a wide one.
 * It may be called from any callback except an observer's `removing`. */
int partition_remove(struct partition *p, int64_t first, int64_t end);
/* Works like partition_remove, and makes every replica rewrite its files at the cleaner's next check. */
int partition_erase(struct partition *p, int64_t first, int64_t end);
/* Sets the mark, which never commits before the earlier removals. It causes no entry of its own, but waits
 * for the next removal or partition_await_removals. */
void partition_set_removal_mark(struct partition *p, const void *bytes, size_t size);

/* Records that the removal of these offsets must cause no advisory. The queues react to a removal in a later
 * entry, which a failover can lose, so the next leader needs the cause. Call it before partition_remove or
 * from `removing`. The offsets then commit no later than their removal. */
void partition_note_silent(struct partition *p, int64_t first, int64_t end);
/* Drops all those offsets with the next removal. The queues must have proposed their reaction. */
void partition_release_silent(struct partition *p);

struct removal_wait {
    void *data;
    void (*cb)(struct removal_wait *wait, int status); /* private from here */
    struct list node;
    int status;
};
/* Proposes the removals and the mark now, ahead of any later batch, and waits for their commit. It always
 * writes an entry, so success also confirms the leadership and commits all earlier batches. It must not be
 * called from a callback that may not propose. `cb` runs exactly once, outside this call and the Raft group's
 * callbacks, with 0, ERR_NOT_LEADER, ERR_NOT_PRIMARY or ERR_OUTCOME_UNKNOWN. */
void partition_await_removals(struct partition *p, struct removal_wait *wait,
                              void (*cb)(struct removal_wait *wait, int status));

/* ---- derived state ---- */

/* Any callback may be NULL. Only `role_changed` and `before_append` may propose. */
struct partition_observer {
    /* On every replica, in log order. The high watermark includes the batch, which may be a marker. */
    void (*applied)(struct partition_observer *o, const struct batch_header *header,
                    const struct slice *batch);
    /* Reports offsets that have just joined REMOVALS_COMMITTED through a removal, each offset once. Retention
     * and DeleteRecords are not reported: they raise partition_start_offset. */
    void (*removed)(struct partition_observer *o, int64_t first, int64_t end);
    /* A snapshot has replaced the set, the mark and the high watermark. The log may not be readable yet. */
    void (*restored)(struct partition_observer *o);
    /* partition_leader_term may have changed. A deposed leader can apply entries before this call. */
    void (*role_changed)(struct partition_observer *o);
    /* The topic's settings may have changed. */
    void (*configured)(struct partition_observer *o, const struct topic_config *config);

    /* On the leader. `header` has the final offset and timestamp. */
    void (*proposed)(struct partition_observer *o, const struct batch_header *header,
                     const struct slice *batch);
    /* Reports offsets that have just joined REMOVALS_AHEAD, whoever removed them, inside partition_remove. */
    void (*removing)(struct partition_observer *o, int64_t first, int64_t end);
    /* Runs before the proposals of a loop iteration are appended, and before the queues plan. */
    void (*before_append)(struct partition_observer *o);

    struct list node; /* private */
};
/* The observer must be removed before the partition is destroyed, and not from inside a callback. */
void partition_observe(struct partition *p, struct partition_observer *o);
void partition_unobserve(struct partition_observer *o);

#endif
