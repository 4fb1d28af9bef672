/* Implements the sorted set of ids. */
#include "node/base/id_set.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* Returns the position of the first id that is not below `id`. */
static size_t position_of(const struct id_set *set, uint32_t id)
{
    size_t low = 0, high = set->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (set->ids[middle] < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool id_set_has(const struct id_set *set, uint32_t id)
{
    size_t at = position_of(set, id);
    return at < set->count && set->ids[at] == id;
}

void id_set_add(struct id_set *set, uint32_t id)
{
    if (id_set_has(set, id))
        return;
    size_t at = position_of(set, id);
    set->ids = memory_realloc(set->ids, (set->count + 1) * sizeof *set->ids);
    memmove(&set->ids[at + 1], &set->ids[at], (set->count++ - at) * sizeof *set->ids);
    set->ids[at] = id;
}

void id_set_close(struct id_set *set)
{
    free(set->ids);
    *set = (struct id_set){0};
}
