/* The client core's timers are kept in a binary min-heap, so the next deadline is found in constant time even
 * with thousands of partitions. Timers are embedded in their owners and must be cleared before the owner is
 * freed. */
#ifndef CLIENT_CORE_TIMER_H
#define CLIENT_CORE_TIMER_H

#include <stddef.h>
#include <stdint.h>

struct core;

struct core_timer {
    uint64_t at_ns;                                          /* The deadline. Read-only. */
    void (*cb)(struct core *core, struct core_timer *timer); /* The owner sets this once. */
    size_t heap_index; /* Private. Index in the heap, or 0 if the timer is not armed. */
};

struct core_timers {
    struct core_timer **heap; /* Private. heap[1] is the earliest timer. */
    size_t count;
    size_t capacity;
};

void core_timers_close(struct core_timers *timers);
/* Arms a timer, or changes its deadline if it is already armed. */
void core_timer_set(struct core_timers *timers, struct core_timer *timer, uint64_t at_ns);
/* Disarms a timer. Does nothing if it is not armed. */
void core_timer_clear(struct core_timers *timers, struct core_timer *timer);
/* Returns the earliest deadline, or UINT64_MAX if no timer is armed. */
uint64_t core_timers_next(const struct core_timers *timers);
/* Disarms and returns the earliest expired timer. Returns NULL if none has expired. */
struct core_timer *core_timers_pop(struct core_timers *timers, uint64_t now_ns);

#endif
