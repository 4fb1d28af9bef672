/* The exponential backoff of nodes and clients. The caller chooses the unit of time, and adds any jitter. */
#ifndef PROTO_UTIL_BACKOFF_H
#define PROTO_UTIL_BACKOFF_H

#include <stdint.h>

/* Returns `first` times 2 to the power of `doublings`, but at most `max`. No arguments cause an overflow. */
static inline uint64_t backoff_delay(uint64_t first, uint64_t max, uint64_t doublings)
{
    if (first == 0)
        return 0;
    return doublings < 64 && first <= max >> doublings ? first << doublings : max;
}

/* Returns the delay that follows `previous`, which is 0 before the first one. */
static inline uint64_t backoff_next(uint64_t first, uint64_t max, uint64_t previous)
{
    return previous == 0 ? backoff_delay(first, max, 0) : backoff_delay(previous, max, 1);
}

#endif
