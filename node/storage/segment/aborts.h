/* The aborted transactions whose markers are in one segment, in the order of their markers.
 *
 * A lookup wants the transactions that end at or after one offset and begin before another. The first
 * condition selects a suffix of the array. For the second, the array doubles as a binary indexed tree of the
 * lowest first offsets (Fenwick, 1994), so a long transaction does not make a lookup scan the short ones that
 * it spans. A node of that tree depends only on earlier entries, which makes truncation free. */
#ifndef STORAGE_SEGMENT_ABORTS_H
#define STORAGE_SEGMENT_ABORTS_H

#include "node/storage/format.h"
#include <stddef.h>

struct segment_abort {
    struct log_abort abort;
    int64_t lowest_first_offset; /* Of this entry's subtree. */
};

/* All zeros is an empty list. */
struct segment_aborts {
    struct segment_abort *entries;
    size_t n;
    size_t capacity;
};

void segment_aborts_close(struct segment_aborts *list);
/* Appends a transaction, whose marker must follow those in the list. */
void segment_aborts_add(struct segment_aborts *list, const struct log_abort *abort);
/* Drops the transactions whose marker is at or after `offset`. */
void segment_aborts_truncate(struct segment_aborts *list, int64_t offset);
/* Works like log_each_abort. Takes O(log n) steps for each result, and for none. */
void segment_aborts_each(const struct segment_aborts *list, int64_t from_offset, int64_t to_offset,
                         void (*each)(void *data, const struct log_abort *abort), void *data);

#endif
