/* A binary min-heap of running timers, ordered by (deadline, start sequence). The node's environments and the
 * client use it, so all fire equal deadlines in the same order. A zeroed heap is empty. */
#ifndef PROTO_UTIL_TIMER_HEAP_H
#define PROTO_UTIL_TIMER_HEAP_H

#include <stddef.h>
#include <stdint.h>

/* The owner embeds this, and stops it before freeing it. A zeroed timer is stopped. The fields are read-only.
 */
struct heap_timer {
    uint64_t deadline_ns;
    uint64_t sequence; /* Start order, which breaks ties between equal deadlines. */
    size_t position;   /* Heap index plus 1; 0 if the timer is not running. */
};

struct timer_heap {
    /* Holds a copy of the sort key, which avoids a cache miss on each timer during comparisons. */
    struct timer_heap_entry {
        uint64_t deadline_ns;
        uint64_t sequence;
        struct heap_timer *timer;
    } * entries; /* Private, like the next two fields. */
    size_t size;
    size_t capacity;
    uint64_t next_sequence;
};

void timer_heap_init(struct timer_heap *h);
/* Frees the heap. Timers that are still running are stopped without a callback. */
void timer_heap_close(struct timer_heap *h);
/* Starts the timer, or changes its deadline if it is running. */
void timer_heap_start(struct timer_heap *h, struct heap_timer *timer, uint64_t deadline_ns);
void timer_heap_stop(struct timer_heap *h, struct heap_timer *timer);
/* Returns the earliest deadline, or UINT64_MAX if no timer is running. */
uint64_t timer_heap_next(const struct timer_heap *h);
/* Stops and returns the earliest timer if it is due at `now_ns` and its sequence is below `end_sequence`.
 * Otherwise returns NULL. */
struct heap_timer *timer_heap_pop(struct timer_heap *h, uint64_t now_ns, uint64_t end_sequence);

#endif
