/* Implements the binary heap of timers. */
#include "proto/util/timer_heap.h"
#include "proto/util/memory.h"
#include <stdbool.h>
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

void timer_heap_start(struct timer_heap *h, struct heap_timer *timer, uint64_t deadline_ns)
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

void timer_heap_stop(struct timer_heap *h, struct heap_timer *timer)
{
    if (timer->position == 0)
        return;
    size_t i = timer->position - 1;
    if (i >= h->size || h->entries[i].timer != timer)
        abort(); /* The timer belongs to another heap, or was moved while it ran. */
    const struct timer_heap_entry last = h->entries[--h->size];
    timer->position = 0;
    if (last.timer != timer)
        settle(h, i, last);
}

uint64_t timer_heap_next(const struct timer_heap *h)
{
    return h->size == 0 ? UINT64_MAX : h->entries[0].deadline_ns;
}

struct heap_timer *timer_heap_pop(struct timer_heap *h, uint64_t now_ns, uint64_t end_sequence)
{
    if (h->size == 0 || h->entries[0].deadline_ns > now_ns || h->entries[0].sequence >= end_sequence)
        return NULL;
    struct heap_timer *timer = h->entries[0].timer;
    timer_heap_stop(h, timer);
    return timer;
}
