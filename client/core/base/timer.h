/* The client core's timers. They are embedded in their owners, and must be cleared before the owner is freed.
 */
#ifndef CLIENT_CORE_BASE_TIMER_H
#define CLIENT_CORE_BASE_TIMER_H

#include "proto/util/timer_heap.h"

struct core;

struct core_timer {
    struct heap_timer slot;
    void (*cb)(struct core *core, struct core_timer *timer); /* The owner sets this once. */
};

/* Arms a timer, or changes its deadline if it is already armed. */
static inline void core_timer_set(struct timer_heap *timers, struct core_timer *timer, uint64_t at_ns)
{
    if (timer->slot.position == 0 || timer->slot.deadline_ns != at_ns)
        timer_heap_start(timers, &timer->slot, at_ns);
}

/* Disarms a timer. Does nothing if it is not armed. */
static inline void core_timer_clear(struct timer_heap *timers, struct core_timer *timer)
{
    timer_heap_stop(timers, &timer->slot);
}

#endif
