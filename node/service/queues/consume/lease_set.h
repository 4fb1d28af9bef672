/* A set of deliveries of one partition, stored as ranges of offsets. Messages are mostly delivered and
 * settled in order, so a set usually has few ranges. A zeroed struct is an empty set. */
#ifndef SERVICE_QUEUES_CONSUME_LEASE_SET_H
#define SERVICE_QUEUES_CONSUME_LEASE_SET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* `count` messages with consecutive offsets and the same delivery number. `first + count` must not overflow.
 */
struct lease_range {
    int64_t first;
    uint32_t count;
    uint32_t delivery;
};

/* The fields are read-only. The ranges are sorted by delivery number and then by offset. */
struct lease_set {
    struct lease_range *ranges;
    size_t range_count, capacity;
    size_t size; /* The number of messages. */
};

void lease_set_clear(struct lease_set *set); /* Also frees the memory. */
void lease_set_add(struct lease_set *set, struct lease_range range);
bool lease_set_overlaps(const struct lease_set *set, struct lease_range range);
/* Finds the consecutive members with the lowest offsets in [first, end), of any delivery number. Returns
 * false if there are none. */
bool lease_set_find(const struct lease_set *set, int64_t first, int64_t end, struct lease_range *found);
/* Removes the first consecutive members that lie within `range`, and stores them in `taken` unless it is
 * NULL. Returns false if there are none. */
bool lease_set_take(struct lease_set *set, struct lease_range range, struct lease_range *taken);
void lease_set_remove(struct lease_set *set, struct lease_range range);

#endif
