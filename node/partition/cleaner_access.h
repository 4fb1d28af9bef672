/* What the cleaner (cleaner/cleaner.h) needs from the broker and its replicas, besides partition.h. The
 * cleaner is above them: a replica never calls it, except through `abort_pass`. */
#ifndef PARTITION_CLEANER_ACCESS_H
#define PARTITION_CLEANER_ACCESS_H

#include "node/partition/cleaner_replica.h"
#include "node/partition/extension.h"
#include "node/partition/gate.h"
#include "node/partition/removal_replica.h"
#include "node/partition/skips.h"

const struct broker_options *broker_options_of(const struct broker *b);
struct cluster *broker_cluster(const struct broker *b);
struct journal *partition_journal(const struct partition *p);

/* The results stay in place as long as the partition. */
const struct cleaner_replica *partition_cleaner(const struct partition *p);
struct cleaner_replica *partition_modify_cleaner(struct partition *p);
const struct removals *partition_removals(const struct partition *p);
struct removals *partition_modify_removals(struct partition *p);

/* Returns true if the replica has opened, and is not closing. */
bool partition_is_open(const struct partition *p);
/* Returns true if some records are in the bucket, whose copy cannot be rewritten. */
bool partition_has_remote_log(const struct partition *p);
/* Returns true while the leader's proposal of a new log start offset is pending. */
bool partition_is_moving_start(const struct partition *p);
/* Returns the offset of the last applied command that moved the log start offset. It ignores DeleteRecords.
 */
int64_t partition_logged_start_offset(const struct partition *p);
/* Returns the offset below which the partition's queues need no record; at most the high watermark. */
int64_t retention_held_offset(const struct partition *p);
/* Works like retention_held_offset, but ignores the mere readers who are behind `overdue_offset`. */
int64_t retention_held_against_erasure(const struct partition *p, int64_t overdue_offset);

/* Returns the log start offset that would free all deleted records, and all that a private topic's queue has
 * settled. */
int64_t retention_erasure_offset(const struct partition *p);
/* Makes the leader of a private topic move its log start offset towards `offset`, even if that frees little.
 */
void retention_hasten(struct partition *p, int64_t offset);
bool partition_erase_index(struct partition *p, bool may_delay); /* See struct partition_extension. */
/* Returns true if the files of a deleted or moved replica could not be removed. */
bool broker_has_leftovers(const struct broker *b);

/* Reports that a pass has rewritten the log. */
void partition_note_compacted(struct partition *p);

#endif
