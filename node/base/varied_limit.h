/* Keyed traffic fills all partitions at the same rate. With equal limits, all of them would reach theirs
 * together, and the work that follows would stall the node. */
#ifndef BASE_VARIED_LIMIT_H
#define BASE_VARIED_LIMIT_H

#include <stdint.h>

/* Returns a limit between half of `average` and one and a half times it. Consecutive ids get limits that are
 * spread evenly. `average` must be less than 2^56. */
static inline uint64_t varied_limit(uint64_t average, uint64_t id)
{
    return average / 2 + average * (id * UINT64_C(0x9E3779B97F4A7C15) >> 56) / 256;
}

#endif
