/* Sorts and searches the aborted transactions of a read (see abort_set.h). */
#include "node/partition/abort_set.h"

#include "proto/util/memory.h"
#include <stdlib.h>

static void add(void *data, const struct log_abort *abort)
{
    struct abort_set *set = data;
    if (set->count == set->capacity) {
        set->capacity = set->capacity * 2 + 8;
        set->items = memory_realloc(set->items, set->capacity * sizeof *set->items);
    }
    set->items[set->count++] = *abort;
}

/* The transactions of one producer are disjoint, so only a batch within a transaction compares as equal. */
static int compare(const void *left, const void *right)
{
    const struct log_abort *a = left, *b = right;
    if (a->producer_id != b->producer_id)
        return a->producer_id < b->producer_id ? -1 : 1;
    return (a->first_offset > b->marker_offset) - (a->marker_offset < b->first_offset);
}

int abort_set_load(struct abort_set *set, const struct partition_read *read)
{
    int status = partition_read_each_abort(read, add, set);
    if (set->count > 1)
        qsort(set->items, set->count, sizeof *set->items, compare);
    return status;
}

void abort_set_close(struct abort_set *set)
{
    free(set->items);
}

bool abort_set_has(const struct abort_set *set, const struct batch_header *header)
{
    const struct log_abort key = {header->producer_id, header->base_offset, header->base_offset};
    return set->count > 0 && batch_is_transactional(header) &&
           bsearch(&key, set->items, set->count, sizeof *set->items, compare) != NULL;
}
