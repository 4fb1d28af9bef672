#include "node/service/queues/consume/lease_set.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static int64_t end_of(struct lease_range range)
{
    return range.first + range.count;
}

/* Returns the index of the first range that does not lie completely before `range`. */
static size_t position_of(const struct lease_set *set, struct lease_range range)
{
    size_t low = 0, high = set->range_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        struct lease_range r = set->ranges[middle];
        if (r.delivery < range.delivery || (r.delivery == range.delivery && end_of(r) <= range.first))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool overlaps_at(const struct lease_set *set, size_t index, struct lease_range range)
{
    return range.count > 0 && index < set->range_count && set->ranges[index].delivery == range.delivery &&
           set->ranges[index].first < end_of(range);
}

static void insert_at(struct lease_set *set, size_t index, struct lease_range range)
{
    if (set->range_count == set->capacity) {
        set->capacity = set->capacity > 0 ? 2 * set->capacity : 2;
        set->ranges = memory_realloc(set->ranges, set->capacity * sizeof range);
    }
    memmove(&set->ranges[index + 1], &set->ranges[index], (set->range_count++ - index) * sizeof range);
    set->ranges[index] = range;
}

static void remove_at(struct lease_set *set, size_t index)
{
    memmove(&set->ranges[index], &set->ranges[index + 1], (--set->range_count - index) * sizeof *set->ranges);
}

/* Extends `before` by `after` if they are adjacent. */
static bool join(struct lease_range *before, struct lease_range after)
{
    if (before->delivery != after.delivery || end_of(*before) != after.first ||
        after.count > UINT32_MAX - before->count)
        return false;
    before->count += after.count;
    return true;
}

void lease_set_clear(struct lease_set *set)
{
    free(set->ranges);
    *set = (struct lease_set){0};
}

void lease_set_add(struct lease_set *set, struct lease_range range)
{
    if (range.count == 0)
        return;
    lease_set_remove(set, range);
    set->size += range.count;
    size_t index = position_of(set, range);
    if (index > 0 && join(&set->ranges[index - 1], range))
        index--;
    else
        insert_at(set, index, range);
    if (index + 1 < set->range_count && join(&set->ranges[index], set->ranges[index + 1]))
        remove_at(set, index + 1);
}

bool lease_set_overlaps(const struct lease_set *set, struct lease_range range)
{
    return overlaps_at(set, position_of(set, range), range);
}

bool lease_set_find(const struct lease_set *set, int64_t first, int64_t end, struct lease_range *found)
{
    *found = (struct lease_range){.first = end};
    for (size_t next = 0; next < set->range_count && found->first > first;) {
        uint32_t delivery = set->ranges[next].delivery;
        size_t index = position_of(set, (struct lease_range){first, 0, delivery});
        next = position_of(set, (struct lease_range){INT64_MAX, 0, delivery});
        if (index == next || set->ranges[index].first >= found->first)
            continue;
        struct lease_range r = set->ranges[index];
        int64_t from = r.first > first ? r.first : first, to = end_of(r) < end ? end_of(r) : end;
        *found = (struct lease_range){from, (uint32_t)(to - from), delivery};
    }
    return found->count > 0;
}

bool lease_set_take(struct lease_set *set, struct lease_range range, struct lease_range *taken)
{
    size_t index = position_of(set, range);
    if (!overlaps_at(set, index, range))
        return false;
    struct lease_range found = set->ranges[index];
    int64_t first = found.first > range.first ? found.first : range.first;
    int64_t end = end_of(found) < end_of(range) ? end_of(found) : end_of(range);
    struct lease_range before = {found.first, (uint32_t)(first - found.first), found.delivery};
    struct lease_range after = {end, (uint32_t)(end_of(found) - end), found.delivery};
    if (before.count == 0 && after.count == 0)
        remove_at(set, index);
    else
        set->ranges[index] = before.count > 0 ? before : after;
    if (before.count > 0 && after.count > 0)
        insert_at(set, index + 1, after);
    set->size -= (size_t)(end - first);
    if (taken != NULL)
        *taken = (struct lease_range){first, (uint32_t)(end - first), found.delivery};
    return true;
}

void lease_set_remove(struct lease_set *set, struct lease_range range)
{
    while (lease_set_take(set, range, NULL))
        continue;
}
