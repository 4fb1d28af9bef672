/* Orders the aborted transactions of a fetch (see isolation.h). */
#include "node/partition/transactions/isolation.h"
#include <stdlib.h>

static int compare_aborted(const void *left, const void *right)
{
    const struct aborted_transaction *a = left, *b = right;
    if (a->first_offset != b->first_offset)
        return a->first_offset < b->first_offset ? -1 : 1;
    return (a->producer_id > b->producer_id) - (a->producer_id < b->producer_id);
}

void aborted_list_finish(struct aborted_list *list, int64_t end_offset)
{
    if (list->count == 0)
        return;
    qsort(list->items, list->count, sizeof *list->items, compare_aborted);
    size_t kept = 0;
    for (size_t i = 0; i < list->count && list->items[i].first_offset < end_offset; i++)
        if (kept == 0 || compare_aborted(&list->items[kept - 1], &list->items[i]) != 0)
            list->items[kept++] = list->items[i];
    list->count = kept;
}
