/* How far compaction has changed a log's files. The journal stores this progress, and the functions here keep
 * it true when a replica receives records that it once had cleaned, or that another replica has cleaned. See
 * docs/internals/compaction.md. It also describes the files to the policies of compaction and tiering. */
#ifndef STORAGE_LOG_LOG_CLEANING_H
#define STORAGE_LOG_LOG_CLEANING_H

#include "node/storage/journal/journal.h"

struct log;

static inline bool log_cleaning_equal(struct log_cleaning a, struct log_cleaning b)
{
    return a.cleaned_offset == b.cleaned_offset && a.horizon_offset == b.horizon_offset &&
           a.purged_offset == b.purged_offset;
}

struct log_cleaning log_cleaning(const struct log *log);
/* Replaces the progress. Returns the journal sequence at which it is durable. */
uint64_t log_set_cleaning(struct log *log, struct log_cleaning cleaning);

/* Returns false if the log must not continue with the entries of a log with the progress `source`, because it
 * may hold a record whose tombstone or abort marker the source has removed. */
bool log_can_copy(const struct log *log, struct log_cleaning source);
/* These two functions adjust the progress ahead of an append: of entries as their leader proposed them, or of
 * entries from the files of `source`. They return the journal sequence that the append must await, or 0. */
uint64_t log_prepare_append(struct log *log);
uint64_t log_prepare_copy(struct log *log, struct log_cleaning source);
/* Takes over the progress of `source`, once the log's first records have been copied from it and are durable.
 * Any earlier, a crash could bring back the files that a reset has discarded. */
void log_inherit_cleaning(struct log *log, struct log_cleaning source);
bool log_has_records(const struct log *log);

struct log_segment_summary {
    int64_t base_offset;
    int64_t end_offset;
    uint64_t size_bytes;
    int64_t created_ms;       /* By this node's wall clock. */
    int64_t max_timestamp_ms; /* -1 if no record has a timestamp. */
    int64_t held_ms;          /* The log has held each of the records for at least this long. */
};
/* Returns a summary of each segment, oldest first. The caller frees the array. */
struct log_segment_summary *log_summarize(const struct log *log, size_t *count);

/* ---- offsets in the files, by the sparse index; a new lookup may block on the index file ---- */

/* Returns the index of an entry at or shortly before the one that has `offset`, which must be in the log. */
uint64_t log_index_near(const struct log *log, int64_t offset);
/* Returns the size of the entries from `offset` on. The result is exact at the boundary of a segment, and
 * may otherwise be too low by one step of the sparse index. It never grows with the offset. */
uint64_t log_bytes_from(const struct log *log, int64_t offset);

#endif
