/* Implements a segment's list of aborted transactions. Node i of the tree is entries[i - 1], and its subtree
 * has the span(i) nodes that end with it. */
#include "node/storage/segment/aborts.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { FIRST_CAPACITY = 4 };

static size_t span(size_t node)
{
    return node & -node;
}

void segment_aborts_close(struct segment_aborts *list)
{
    free(list->entries);
    *list = (struct segment_aborts){0};
}

void segment_aborts_add(struct segment_aborts *list, const struct log_abort *abort)
{
    if (list->n == list->capacity) {
        list->capacity += list->capacity / 2 + FIRST_CAPACITY;
        list->entries = memory_realloc(list->entries, list->capacity * sizeof(*list->entries));
    }
    size_t node = ++list->n;
    int64_t lowest = abort->first_offset;
    for (size_t step = 1; step < span(node); step *= 2)
        if (list->entries[node - step - 1].lowest_first_offset < lowest)
            lowest = list->entries[node - step - 1].lowest_first_offset;
    list->entries[node - 1] = (struct segment_abort){*abort, lowest};
}

void segment_aborts_truncate(struct segment_aborts *list, int64_t offset)
{
    while (list->n > 0 && list->entries[list->n - 1].abort.marker_offset >= offset)
        list->n--;
}

struct lookup {
    const struct segment_abort *entries;
    int64_t from_offset, to_offset;
    void (*each)(void *data, const struct log_abort *abort);
    void *data;
};

/* Reports the matches among the nodes after `first`, up to and including `last`. The range must consist of
 * complete subtrees. */
static void visit(const struct lookup *l, size_t first, size_t last)
{
    if (last == first || l->entries[last - 1].abort.marker_offset < l->from_offset)
        return;
    const struct segment_abort *root = &l->entries[last - 1];
    visit(l, first, last - span(last));
    if (root->lowest_first_offset >= l->to_offset)
        return;
    visit(l, last - span(last), last - 1);
    if (root->abort.first_offset < l->to_offset)
        l->each(l->data, &root->abort);
}

void segment_aborts_each(const struct segment_aborts *list, int64_t from_offset, int64_t to_offset,
                         void (*each)(void *data, const struct log_abort *abort), void *data)
{
    visit(&(struct lookup){list->entries, from_offset, to_offset, each, data}, 0, list->n);
}
