/* Looks up aborted transactions in the lists of a log's segments (segment/aborts.h). */
#include "node/storage/log/log_aborts.h"
#include "node/storage/log/log_internal.h"

void log_each_abort(const struct log *log, int64_t from_offset, int64_t to_offset,
                    void (*each)(void *data, const struct log_abort *abort), void *data)
{
    /* Search from the end, where most readers are. */
    const struct list *node = &log->segments;
    while (node->prev != &log->segments &&
           LIST_ITEM(node->prev, struct segment, node)->end.offset > from_offset)
        node = node->prev;
    for (; node != &log->segments; node = node->next)
        segment_aborts_each(&LIST_ITEM(node, struct segment, node)->aborts, from_offset, to_offset, each,
                            data);
}
