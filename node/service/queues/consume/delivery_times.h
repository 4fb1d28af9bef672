/* The times at which a holder got its messages. A lease cannot tell, because an extension replaces its start.
 *
 * A delivery appends one entry, and a settlement costs nothing. The entries of settled messages are removed
 * in bulk when the array is full. A zeroed struct is empty. */
#ifndef SERVICE_QUEUES_CONSUME_DELIVERY_TIMES_H
#define SERVICE_QUEUES_CONSUME_DELIVERY_TIMES_H

#include "node/service/queues/consume/lease_set.h"

struct delivery_times {
    struct delivery_time *entries;
    size_t count, capacity;
    size_t sorted_count; /* This many entries at the start are in the order of their offsets. */
};

void delivery_times_close(struct delivery_times *t);
/* `held` and `buffered` are the holder's unsettled messages, without `range`. */
void delivery_times_add(struct delivery_times *t, struct lease_range range, uint64_t now_ms,
                        const struct lease_set *held, const struct lease_set *buffered);
/* Keeps only the unsettled messages, and sorts them. Returns the earliest time, or UINT64_MAX. */
uint64_t delivery_times_update(struct delivery_times *t, const struct lease_set *held,
                               const struct lease_set *buffered);
/* Returns the time of an unsettled message, or UINT64_MAX. */
uint64_t delivery_times_find(struct delivery_times *t, int64_t offset, const struct lease_set *held,
                             const struct lease_set *buffered);

#endif
