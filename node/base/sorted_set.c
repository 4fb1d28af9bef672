/* Implements the sorted set with binary search. */
#include "node/base/sorted_set.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

size_t sorted_set_position(const struct sorted_set *set, const void *key, sorted_set_compare compare)
{
    size_t low = 0, high = set->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (compare(key, set->items[middle]) > 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void *sorted_set_find(const struct sorted_set *set, const void *key, sorted_set_compare compare)
{
    size_t at = sorted_set_position(set, key, compare);
    return at < set->count && compare(key, set->items[at]) == 0 ? set->items[at] : NULL;
}

void sorted_set_insert(struct sorted_set *set, const void *key, sorted_set_compare compare, void *item)
{
    size_t at = sorted_set_position(set, key, compare);
    if (set->count == set->capacity) {
        set->capacity = 2 * set->capacity + 2;
        set->items = memory_realloc(set->items, set->capacity * sizeof(*set->items));
    }
    memmove(set->items + at + 1, set->items + at, (set->count - at) * sizeof(*set->items));
    set->items[at] = item;
    set->count++;
}

void *sorted_set_remove(struct sorted_set *set, const void *key, sorted_set_compare compare)
{
    size_t at = sorted_set_position(set, key, compare);
    if (at == set->count || compare(key, set->items[at]) != 0)
        return NULL;
    void *item = set->items[at];
    set->count--;
    memmove(set->items + at, set->items + at + 1, (set->count - at) * sizeof(*set->items));
    return item;
}

void sorted_set_reset(struct sorted_set *set)
{
    set->count = 0;
}

void sorted_set_clear(struct sorted_set *set, void (*destroy)(void *item))
{
    for (size_t i = 0; destroy != NULL && i < set->count; i++)
        destroy(set->items[i]);
    free(set->items);
    *set = (struct sorted_set){0};
}
