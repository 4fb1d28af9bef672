#include "node/storage/log/log_offsets.h"
#include "node/base/assert.h"
#include "node/storage/log/log_internal.h"

uint64_t log_index_near(const struct log *log, int64_t offset)
{
    const struct segment *s = log_segment_of_offset(log, offset);
    ASSERT(s != NULL);
    const struct log_position *entry = segment_index_by_offset(&s->index, offset);
    return entry != NULL ? entry->index : s->header.base_index;
}

static uint64_t segment_bytes_from(const struct segment *s, int64_t offset)
{
    if (offset <= s->header.base_offset)
        return s->end.position;
    const struct log_position *before = segment_index_by_offset(&s->index, offset - 1);
    unsigned next = before != NULL ? (unsigned)(before - s->index.entries) + 1 : 0;
    return next < s->index.n ? s->end.position - s->index.entries[next].position : 0;
}

uint64_t log_bytes_from(const struct log *log, int64_t offset)
{
    uint64_t bytes = 0;
    for (const struct list *node = log->segments.prev; node != &log->segments; node = node->prev) {
        const struct segment *s = LIST_ITEM(node, struct segment, node);
        if (s->end.offset <= offset)
            break;
        bytes += segment_bytes_from(s, offset);
    }
    return bytes;
}
