/* The part of a segment's sparse index that is in memory: its newest entries, in ascending order. The others
 * are in the index file (index_file.h). */
#ifndef STORAGE_SEGMENT_INDEX_H
#define STORAGE_SEGMENT_INDEX_H

#include "node/env/env.h"
#include "node/storage/position.h"

/* All zeros is an empty index. */
struct segment_index {
    struct log_position *entries;
    unsigned n;
    unsigned capacity;
    bool is_partial; /* True if the file has entries before those in memory. */
    /* The file has, or is about to get, the entries below this byte position, and this many aborts. */
    uint64_t stored_position;
    size_t stored_aborts;
};

/* The target of a lookup. An entry precedes an index, offset or byte position if it is at or before it. It
 * precedes a timestamp if only older records are before it. */
struct index_key {
    enum { KEY_NONE, KEY_INDEX, KEY_OFFSET, KEY_POSITION, KEY_TIMESTAMP } kind;
    int64_t value;
};
static inline struct index_key index_key_of(uint64_t index)
{
    return (struct index_key){KEY_INDEX, (int64_t)index};
}
bool index_key_follows(struct index_key key, const struct log_position *entry);

/* The last known position that precedes a key, where a scan for it starts, and the first that does not. */
struct index_span {
    struct log_position from, to;
};

uint64_t segment_index_gap(const struct env *env); /* Returns the minimum number of bytes between entries. */
void segment_index_close(struct segment_index *ix);
/* Adds a batch's position if it is at least `gap` bytes after the last entry. Positions must be passed in
 * order. */
void segment_index_note(struct segment_index *ix, const struct log_position *at, uint64_t gap);
/* Drops the entries at or after a byte position. */
void segment_index_truncate(struct segment_index *ix, uint64_t position);
/* Frees the entries below a byte position, which the file must have. */
void segment_index_release(struct segment_index *ix, uint64_t position);
/* Narrows `span` with the entries in memory. Returns false if the file may have closer ones. */
bool segment_index_narrow(const struct segment_index *ix, struct index_key key, struct index_span *span);

#endif
