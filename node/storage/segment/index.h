/* The in-memory sparse index of one segment: an array of log positions in ascending order. Its size is
 * limited: when it is full, every second entry is dropped and the gap between entries doubles. */
#ifndef STORAGE_SEGMENT_INDEX_H
#define STORAGE_SEGMENT_INDEX_H

#include "node/storage/segment/position.h"

struct segment_index {
    struct log_position *entries;
    unsigned n;
    unsigned capacity;
    uint64_t gap; /* Minimum number of bytes between entries. */
};

void segment_index_init(struct segment_index *ix);
void segment_index_close(struct segment_index *ix);
/* Adds a batch's position if it is at least `gap` bytes after the last entry. Positions must be passed in
 * order. */
void segment_index_note(struct segment_index *ix, const struct log_position *at);
/* Copies the entries read from an index file. Returns false if they are not in order. */
bool segment_index_load(struct segment_index *ix, const struct log_position *entries, unsigned n);
/* Drops the entries at or after a byte position. */
void segment_index_truncate(struct segment_index *ix, uint64_t position);

/* These functions return the index entry from which to start a scan, or NULL for the start of the segment.
 * For an index, offset or byte position, that is the last entry at or before it. For a timestamp, it is the
 * last entry that has only records older than `timestamp_ms` before it. */
const struct log_position *segment_index_by_index(const struct segment_index *ix, uint64_t index);
const struct log_position *segment_index_by_offset(const struct segment_index *ix, int64_t offset);
const struct log_position *segment_index_by_position(const struct segment_index *ix, uint64_t position);
const struct log_position *segment_index_by_timestamp(const struct segment_index *ix, int64_t timestamp_ms);

#endif
