/* Implements the binary heap of timers. */
#include "node/env/timer_heap.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdlib.h>

void timer_heap_init(struct timer_heap *h)
{
    *h = (struct timer_heap){0};
}

void timer_heap_close(struct timer_heap *h)
{
    for (size_t i = 0; i < h->size; i++)
        h->entries[i].timer->position = 0;
    free(h->entries);
    *h = (struct timer_heap){0};
}

static bool before(const struct timer_heap_entry *a, const struct timer_heap_entry *b)
{
    if (a->deadline_ns != b->deadline_ns)
        return a->deadline_ns < b->deadline_ns;
    return a->sequence < b->sequence;
}

static void put(struct timer_heap *h, size_t i, struct timer_heap_entry entry)
{
    h->entries[i] = entry;
    entry.timer->position = i + 1;
}

static void sift_up(struct timer_heap *h, size_t i, struct timer_heap_entry entry)
{
    while (i > 0 && before(&entry, &h->entries[(i - 1) / 2])) {
        put(h, i, h->entries[(i - 1) / 2]);
        i = (i - 1) / 2;
    }
    put(h, i, entry);
}

static void sift_down(struct timer_heap *h, size_t i, struct timer_heap_entry entry)
{
    for (;;) {
        size_t child = 2 * i + 1;
        if (child >= h->size)
            break;
        if (child + 1 < h->size && before(&h->entries[child + 1], &h->entries[child]))
            child++;
        if (!before(&h->entries[child], &entry))
            break;
        put(h, i, h->entries[child]);
        i = child;
    }
    put(h, i, entry);
}

/* Stores the entry in the vacant slot `i` and sifts it up or down to restore the heap order. */
static void settle(struct timer_heap *h, size_t i, struct timer_heap_entry entry)
{
    if (i > 0 && before(&entry, &h->entries[(i - 1) / 2]))
        sift_up(h, i, entry);
    else
        sift_down(h, i, entry);
}

static void grow(struct timer_heap *h)
{
    if (h->size < h->capacity)
        return;
    h->capacity = h->capacity == 0 ? 64 : 2 * h->capacity;
    h->entries = memory_realloc(h->entries, h->capacity * sizeof(*h->entries));
}

void timer_heap_start(struct timer_heap *h, struct env_timer *timer, uint64_t deadline_ns)
{
    const struct timer_heap_entry entry = {deadline_ns, h->next_sequence++, timer};
    timer->deadline_ns = deadline_ns;
    timer->sequence = entry.sequence;
    if (timer->position != 0) {
        settle(h, timer->position - 1, entry);
        return;
    }
    grow(h);
    h->size++;
    sift_up(h, h->size - 1, entry);
}

void timer_heap_stop(struct timer_heap *h, struct env_timer *timer)
{
    if (timer->position == 0)
        return;
    size_t i = timer->position - 1;
    ASSERT(i < h->size && h->entries[i].timer == timer);
    const struct timer_heap_entry last = h->entries[--h->size];
    timer->position = 0;
    if (last.timer != timer)
        settle(h, i, last);
}

uint64_t timer_heap_next(const struct timer_heap *h)
{
    return h->size == 0 ? UINT64_MAX : h->entries[0].deadline_ns;
}

unsigned timer_heap_run(struct timer_heap *h, uint64_t now_ns)
{
    /* Timers that a callback starts sort after all timers that were already due, so the loop can stop at the
     * first new one. */
    uint64_t end = h->next_sequence;
    unsigned fired = 0;
    while (h->size > 0 && h->entries[0].deadline_ns <= now_ns && h->entries[0].sequence < end) {
        struct env_timer *timer = h->entries[0].timer;
        timer_heap_stop(h, timer);
        timer->cb(timer);
        fired++;
    }
    return fired;
}
