/* The replicated state of a partition's compaction. It results from the COMPACT commands (proto/batch.h) and
 * is part of the snapshot, so it is the same on every replica. See docs/internals/compaction.md.
 *
 *    ... | tombstones and markers are removed | one record per key | as produced ...
 *                                      horizon_offset       target_offset
 *
 * Invariants: horizon_offset < the checkpoints' offsets <= target_offset, and the checkpoints ascend. */
#ifndef PARTITION_COMPACTION_H
#define PARTITION_COMPACTION_H

#include "proto/batch.h"
#include "proto/schema/storage.pb-c.h"

enum { COMPACTION_CHECKPOINTS_MAX = 8 };

/* Every replica had cleaned below `offset` at the cluster time `time_ms`. */
struct compaction_checkpoint {
    int64_t offset;
    int64_t time_ms;
};

/* A zeroed state belongs to a partition that was never compacted. */
struct compaction {
    int64_t target_offset;
    int64_t horizon_offset;
    struct compaction_checkpoint checkpoints[COMPACTION_CHECKPOINTS_MAX];
    unsigned checkpoint_count;
    uint64_t term; /* That of the last command. */
};

/* Returns the state as far as it holds in the Raft term `term`. A restore or a takeover skips thousands of
 * terms, and its replicas may be less clean than the earlier ones were. Readers can then receive deleted
 * values again, so the horizon and the checkpoints start over. */
struct compaction compaction_in_term(const struct compaction *c, uint64_t term);

/* Applies a command to the state in its term. Offsets do not decrease, and a checkpoint that does not fit is
 * ignored. */
void compaction_apply(struct compaction *c, const struct batch_compact *command);
/* Returns the offset of the newest checkpoint, or the horizon if there is none. */
int64_t compaction_checkpoint_offset(const struct compaction *c);
/* Forgets everything above `end_offset`, after the partition has lost the records from there on. */
void compaction_truncate(struct compaction *c, int64_t end_offset);

/* Storage for the message of a state while a snapshot is packed. */
struct compaction_encoder {
    Flotilla__CompactionState message;
    int64_t offsets[COMPACTION_CHECKPOINTS_MAX];
    int64_t times_ms[COMPACTION_CHECKPOINTS_MAX];
};
/* Returns a message that points into `e`, or NULL if the partition was never compacted. */
Flotilla__CompactionState *compaction_encode(const struct compaction *c, struct compaction_encoder *e);
/* Replaces the state; NULL selects the zeroed one. Returns 0 or ERR_CORRUPT. */
int compaction_decode(struct compaction *c, const Flotilla__CompactionState *message);

#endif
