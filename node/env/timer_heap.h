/* The running timers of one env: a binary min-heap ordered by (deadline, start sequence). The production and
 * simulated environments share it, so both fire equal deadlines in the same order. */
#ifndef ENV_TIMER_HEAP_H
#define ENV_TIMER_HEAP_H

#include "node/env/env.h"

struct timer_heap {
    /* Holds a copy of the sort key, which avoids a cache miss on each timer during comparisons. */
    struct timer_heap_entry {
        uint64_t deadline_ns;
        uint64_t sequence;
        struct env_timer *timer;
    } * entries; /* private from here */
    size_t size;
    size_t capacity;
    uint64_t next_sequence;
};

void timer_heap_init(struct timer_heap *h);
/* Frees the heap. Timers that are still running are stopped without a callback. */
void timer_heap_close(struct timer_heap *h);
/* Starts the timer, or changes its deadline if it is running. */
void timer_heap_start(struct timer_heap *h, struct env_timer *timer, uint64_t deadline_ns);
void timer_heap_stop(struct timer_heap *h, struct env_timer *timer);
/* Returns the earliest deadline, or UINT64_MAX if no timer is running. */
uint64_t timer_heap_next(const struct timer_heap *h);
/* Fires every timer that is due at `now_ns`, except those that the callbacks start. Returns the number
 * fired. */
unsigned timer_heap_run(struct timer_heap *h, uint64_t now_ns);

#endif
