/* Keeps the latest changes in a ring buffer; see changes.h. */
#include "node/cluster/metadata/changes.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/util/memory.h"

void tables_list_change(struct change_list *list, struct listed_change change)
{
    if (list->ring == NULL)
        list->ring = memory_alloc(CHANGES_KEPT * sizeof *list->ring);
    list->ring[list->end++ % CHANGES_KEPT] = change;
    list->first += list->end - list->first > CHANGES_KEPT;
}

bool metadata_read_changes(const struct metadata *m, uint64_t *cursor, struct change_visitor visitor,
                           void *data)
{
    const struct change_list *list = m->changes;
    uint64_t at = *cursor;
    *cursor = list->end;
    if (at < list->first)
        return false;
    for (; at < list->end; at++) {
        struct listed_change change = list->ring[at % CHANGES_KEPT];
        void (*visit)(void *data, uint64_t id) = change.is_group ? visitor.group_deleted : visitor.queue;
        if (visit != NULL)
            visit(data, change.id);
    }
    return true;
}
