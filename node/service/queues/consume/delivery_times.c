#include "node/service/queues/consume/delivery_times.h"

#include "proto/util/memory.h"
#include <stdlib.h>

enum { PRECISION_MS = 100, CAPACITY_MIN = 4, UNSORTED_MAX = 256 };

struct delivery_time {
    struct lease_range range;
    uint64_t time_ms;
};

void delivery_times_close(struct delivery_times *t)
{
    free(t->entries);
    *t = (struct delivery_times){0};
}

static void append(struct delivery_times *t, struct lease_range range, uint64_t time_ms)
{
    if (t->count == t->capacity) {
        t->capacity = 2 * t->capacity + CAPACITY_MIN;
        t->entries = memory_realloc(t->entries, t->capacity * sizeof *t->entries);
    }
    t->entries[t->count++] = (struct delivery_time){range, time_ms};
}

static int compare_entries(const void *a, const void *b)
{
    const struct delivery_time *x = a, *y = b;
    return (x->range.first > y->range.first) - (x->range.first < y->range.first);
}

/* The newest entry of a message counts, because an unsent message can come back with the same delivery
 * number. The remaining entries are disjoint, so their order no longer matters. */
static void remove_settled(struct delivery_times *t, const struct lease_set *held,
                           const struct lease_set *buffered)
{
    struct lease_set left = {0};
    struct delivery_times kept = {0};
    for (size_t i = 0; i < held->range_count; i++)
        lease_set_add(&left, held->ranges[i]);
    for (size_t i = 0; i < buffered->range_count; i++)
        lease_set_add(&left, buffered->ranges[i]);
    for (size_t i = t->count; i > 0 && left.size > 0; i--)
        for (struct lease_range taken; lease_set_take(&left, t->entries[i - 1].range, &taken);)
            append(&kept, taken, t->entries[i - 1].time_ms);
    lease_set_clear(&left);
    /* The next run takes them from the end of `left`, which moves no memory. */
    if (kept.count > 1)
        qsort(kept.entries, kept.count, sizeof *kept.entries, compare_entries);
    kept.sorted_count = kept.count;
    free(t->entries);
    *t = kept;
}

void delivery_times_add(struct delivery_times *t, struct lease_range range, uint64_t now_ms,
                        const struct lease_set *held, const struct lease_set *buffered)
{
    if (held->size + buffered->size == 0)
        t->count = t->sorted_count = 0;
    struct delivery_time *last = t->count > 0 ? &t->entries[t->count - 1] : NULL;
    if (last != NULL && now_ms - last->time_ms < PRECISION_MS && last->range.delivery == range.delivery &&
        last->range.first + last->range.count == range.first &&
        last->range.count <= UINT32_MAX - range.count) {
        last->range.count += range.count;
        return;
    }
    if (t->count > 0 && t->count == t->capacity) {
        remove_settled(t, held, buffered);
        t->capacity = 4 * (t->count + CAPACITY_MIN); /* Spreads the cost of the next run over many calls. */
        t->entries = memory_realloc(t->entries, t->capacity * sizeof *t->entries);
    }
    last = t->count > 0 ? &t->entries[t->count - 1] : NULL;
    if (t->sorted_count == t->count && (last == NULL || last->range.first + last->range.count <= range.first))
        t->sorted_count++;
    append(t, range, now_ms);
}

uint64_t delivery_times_update(struct delivery_times *t, const struct lease_set *held,
                               const struct lease_set *buffered)
{
    remove_settled(t, held, buffered);
    uint64_t earliest_ms = UINT64_MAX;
    for (size_t i = 0; i < t->count; i++)
        if (t->entries[i].time_ms < earliest_ms)
            earliest_ms = t->entries[i].time_ms;
    return earliest_ms;
}

static int compare_offset(const void *key, const void *item)
{
    const int64_t *offset = key;
    const struct lease_range *range = &((const struct delivery_time *)item)->range;
    return (*offset >= range->first + range->count) - (*offset < range->first);
}

uint64_t delivery_times_find(struct delivery_times *t, int64_t offset, const struct lease_set *held,
                             const struct lease_set *buffered)
{
    struct lease_range found;
    if (offset == INT64_MAX || !(lease_set_find(held, offset, offset + 1, &found) ||
                                 lease_set_find(buffered, offset, offset + 1, &found)))
        return UINT64_MAX;
    if (t->count - t->sorted_count > UNSORTED_MAX)
        remove_settled(t, held, buffered);
    for (size_t i = t->count; i > t->sorted_count; i--)
        if (compare_offset(&offset, &t->entries[i - 1]) == 0)
            return t->entries[i - 1].time_ms;
    const struct delivery_time *entry =
        t->count > 0 ? bsearch(&offset, t->entries, t->sorted_count, sizeof *t->entries, compare_offset)
                     : NULL;
    return entry != NULL ? entry->time_ms : UINT64_MAX;
}
