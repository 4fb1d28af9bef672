/* A set of numbers, stored as sorted ranges. Its memory follows the number of gaps, not of members. */
#ifndef CLI_DRILL_RANGES_H
#define CLI_DRILL_RANGES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct range {
    uint64_t first, end; /* `end` is excluded. */
};

/* A zeroed struct is an empty set. No two ranges touch. */
struct ranges {
    struct range *items;
    size_t count, capacity;
};

/* Adds a number below UINT64_MAX. Returns false if it was a member already. */
bool ranges_add(struct ranges *r, uint64_t number);
/* Returns true for a member. If `until` is not NULL, it is lowered to the next number with another result. */
bool ranges_contain(const struct ranges *r, uint64_t number, uint64_t *until);
/* Returns the highest member plus one, or 0. */
uint64_t ranges_end(const struct ranges *r);
void ranges_close(struct ranges *r);

#endif
