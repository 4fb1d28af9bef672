/* Erases the deleted records from the files of one replica, in rounds (docs/internals/compaction.md#erasure).
 * This header is private to the cleaner.
 *
 * A round first only notes what is deleted, because a busy log frees most of that by itself. After half an
 * interval, the leader makes the decisions that it would otherwise postpone: it trims and relocates a queue's
 * log, and compacts a topic. After the whole interval, the replica seals the segments that still have deleted
 * records, takes a snapshot, and rewrites them in a pass of the cleaner. */
#ifndef PARTITION_CLEANER_ERASURE_H
#define PARTITION_CLEANER_ERASURE_H

#include "node/partition/cleaner/pass.h"

enum { ERASURE_INTERVALS = 8 }; /* Per deadline. */

/* One check of all replicas. The times are readings of the monotonic clock. */
struct erasure_check {
    int64_t now_ms, interval_ms;
    int64_t node_erased_ms; /* The progress of a replica that has just opened. */
    unsigned seals_left;    /* Each replica that rolls a segment or takes a snapshot uses one. */
};

/* Continues the replica's round. Returns the time before which all deleted data has left its files. */
int64_t erasure_continue(struct partition *p, struct erasure_check *check);
/* Returns what keeps that time from advancing, as a text for the operator. */
const char *erasure_obstacle(const struct partition *p);

/* Returns the offset up to which the leader must compact the log now, or 0. */
int64_t erasure_compaction_offset(const struct partition *p);
/* Returns the offset from which attached queues keep the log from being compacted. A mere reader of the topic
 * can do that only until the round has waited a whole interval for it. */
int64_t erasure_held_offset(const struct partition *p);

bool erasure_awaits_pass(const struct partition *p);
/* Moves the round's work to the pass, and returns the offset below which that rewrites the log. */
int64_t erasure_begin_pass(struct pass *pass);
void erasure_end_pass(struct pass *pass, int status);

#endif
