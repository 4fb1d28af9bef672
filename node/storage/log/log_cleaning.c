/* Maintains a log's compaction progress (see log_cleaning.h). */
#include "node/storage/log/log_cleaning.h"

#include "node/base/assert.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

struct log_cleaning log_cleaning(const struct log *log)
{
    return log->cleaning;
}

uint64_t log_set_cleaning(struct log *log, struct log_cleaning cleaning)
{
    log->cleaning = cleaning;
    return journal_put_cleaning(log->options.journal, log->options.raft_group_id, cleaning);
}

static uint64_t set_if_changed(struct log *log, struct log_cleaning cleaning)
{
    return log_cleaning_equal(log->cleaning, cleaning) ? 0 : log_set_cleaning(log, cleaning);
}

bool log_has_records(const struct log *log)
{
    return log->start_offset < log->end.offset;
}

bool log_can_copy(const struct log *log, struct log_cleaning source)
{
    return !log_has_records(log) ||
           source.horizon_offset <= max_i64(log->end.offset, log->cleaning.cleaned_offset);
}

uint64_t log_prepare_append(struct log *log)
{
    int64_t end = log->end.offset;
    return set_if_changed(log, (struct log_cleaning){min_i64(log->cleaning.cleaned_offset, end),
                                                     min_i64(log->cleaning.horizon_offset, end),
                                                     min_i64(log->cleaning.purged_offset, end)});
}

uint64_t log_prepare_copy(struct log *log, struct log_cleaning source)
{
    int64_t end = log->end.offset;
    struct log_cleaning cleaning = log->cleaning;
    cleaning.cleaned_offset = min_i64(cleaning.cleaned_offset, max_i64(source.cleaned_offset, end));
    if (source.horizon_offset > end)
        cleaning.horizon_offset = max_i64(cleaning.horizon_offset, source.horizon_offset);
    cleaning.purged_offset = min_i64(cleaning.purged_offset, end);
    return set_if_changed(log, cleaning);
}

void log_inherit_cleaning(struct log *log, struct log_cleaning source)
{
    struct log_cleaning cleaning = log->cleaning;
    cleaning.cleaned_offset = source.cleaned_offset;
    cleaning.purged_offset = 0;
    set_if_changed(log, cleaning);
}

struct log_segment_summary *log_summarize(const struct log *log, size_t *count)
{
    uint64_t now_ns = env_now_ns(log->options.env);
    *count = 0;
    LIST_FOR_EACH (node, &log->segments)
        ++*count;
    struct log_segment_summary *summaries = memory_alloc((*count + 1) * sizeof *summaries), *next = summaries;
    LIST_FOR_EACH (node, &log->segments) {
        const struct segment *s = LIST_ITEM(node, struct segment, node);
        *next++ = (struct log_segment_summary){.base_offset = s->header.base_offset,
                                               .end_offset = s->end.offset,
                                               .size_bytes = s->end.position,
                                               .created_ms = s->header.created_ms,
                                               .max_timestamp_ms = s->end.max_timestamp_ms,
                                               .held_ms = (int64_t)((now_ns - s->appended_ns) / 1000000)};
    }
    return summaries;
}

uint64_t log_index_near(const struct log *log, int64_t offset)
{
    const struct segment *s = log_segment_of_offset(log, offset);
    ASSERT(s != NULL);
    return log_find_span(log, s, (struct index_key){KEY_OFFSET, offset}).from.index;
}

static uint64_t segment_bytes_from(const struct log *log, const struct segment *s, int64_t offset)
{
    if (offset <= s->header.base_offset)
        return s->end.position;
    return s->end.position - log_find_span(log, s, (struct index_key){KEY_OFFSET, offset - 1}).to.position;
}

uint64_t log_bytes_from(const struct log *log, int64_t offset)
{
    uint64_t bytes = 0;
    for (const struct list *node = log->segments.prev; node != &log->segments; node = node->prev) {
        const struct segment *s = LIST_ITEM(node, struct segment, node);
        if (s->end.offset <= offset)
            break;
        bytes += segment_bytes_from(log, s, offset);
    }
    return bytes;
}
