/* The original of a duplicate is the earlier record with the same id. One number names it: an offset if the
 * record is stored, or a value below ORIGINAL_NONE if it is in the duplicate's own batch and has no offset
 * yet. The encoding is part of the wire format. */
#ifndef QUEUE_RECORDS_ORIGINAL_H
#define QUEUE_RECORDS_ORIGINAL_H

#include <stdbool.h>
#include <stdint.h>

enum { ORIGINAL_NONE = -1 };

static inline int64_t original_in_batch(uint64_t index)
{
    return ORIGINAL_NONE - 1 - (int64_t)index;
}

static inline bool original_is_in_batch(int64_t original)
{
    return original < ORIGINAL_NONE;
}

static inline uint64_t original_index(int64_t original)
{
    return (uint64_t)(ORIGINAL_NONE - 1 - original);
}

#endif
