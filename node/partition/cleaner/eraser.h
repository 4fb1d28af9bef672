/* The eraser makes deleted data leave all files of the node within `erasure-deadline`, even if the node is
 * idle (docs/internals/compaction.md#erasure). Each replica erases its own files (erasure.h). The eraser then
 * *sweeps* the files that the replicas share: the metadata log, the WAL and the journal.
 *
 * Its result is one time, which the journal keeps: no file has data that was deleted before it. The eraser
 * deletes nothing that may be the last copy of a record. Such a file stops that time, which raises an alert.
 */
#ifndef PARTITION_CLEANER_ERASER_H
#define PARTITION_CLEANER_ERASER_H

#include "node/partition/partition.h"

struct eraser;
struct wal;

struct eraser_options {
    struct broker *broker; /* Its cluster must be set. */
    struct wal *wal;
    uint64_t deadline_ms;
    uint64_t check_ms; /* Interval between checks. */
};

/* Returns the interval of a periodic task on which an erasure depends: `usual_ms`, unless the deadline needs
 * a shorter one. */
uint64_t erasure_step_ms(uint64_t deadline_ms, uint64_t usual_ms);

struct eraser *eraser_create(const struct eraser_options *options);
void eraser_stop(struct eraser *e);
/* Call it after eraser_stop, when the metadata log has closed. */
void eraser_destroy(struct eraser *e);

/* Returns the age of the oldest deletion whose data may still be in a file. */
uint64_t eraser_lag_ms(const struct eraser *e);
/* Returns what the eraser has last had to wait for, as a text for the operator. */
const char *eraser_obstacle(const struct eraser *e);

#endif
