/* The definition of consumer lag, which nodes and clients share. */
#ifndef PROTO_UTIL_LAG_H
#define PROTO_UTIL_LAG_H

#include <stdint.h>

/* Returns the number of offsets in [start, end) that a group has still to read, or -1 if `end` is unknown
 * (negative). A group without an offset (-1), or whose next records were deleted, reads from `start`. */
static inline int64_t lag_offsets(int64_t committed, int64_t start, int64_t end)
{
    int64_t next = committed > start ? committed : start;
    return end < 0 ? -1 : end > next ? end - next : 0;
}

#endif
