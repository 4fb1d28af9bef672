/* Removes entries from a log: suffix truncation, reset and retention. */
#include "node/base/assert.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/segment/walker.h"
#include <stdlib.h>

void log_clear_cursors(struct log *log)
{
    for (unsigned i = 0; i < log->cursor_count; i++)
        if (log->cursors[i].segment != NULL)
            segment_unref(log->cursors[i].segment);
    free(log->cursors);
    log->cursors = NULL;
    log->cursor_count = 0;
    free(log->recent_spans);
    log->recent_spans = NULL;
}

/* ---- truncating the suffix ---- */

/* Locates an entry that is no longer in the tail cache by scanning headers from the nearest index entry. This
 * blocks. */
static int log_locate_in_file(struct log *log, struct segment *s, uint64_t index, struct log_position *at)
{
    struct index_span span = segment_find(s, log->directory, index_key_of(index));
    const struct hole *hole = log_hole_at(log, index);
    struct env_file *file;
    struct walker w;

    if (hole != NULL) {
        *at = hole->span.from;
        return 0;
    }
    if (!log_avoid_holes(log, s, index_key_of(index), &span))
        return ERR_CORRUPT;
    int status = segment_file_open_reader(s, s->place, log->directory, &file);
    if (status == 0) {
        walker_init(&w, file, &span.from, s->written, log->max_batch_bytes, false);
        int found = walker_seek_index(&w, index);
        if (found != 1)
            status = found == 0 ? ERR_CORRUPT : found;
        *at = w.at;
        walker_close(&w);
        env_file_close(log->options.env, file);
    }
    return status;
}

static int log_locate(struct log *log, struct segment *s, uint64_t index, struct log_position *at)
{
    const struct tail_entry *e = tail_find(&log->tail, index);

    *at = segment_begin(s);
    if (index == s->header.base_index)
        return 0;
    if (e == NULL)
        return log_locate_in_file(log, s, index, at);
    *at = e->at;
    return 0;
}

static void cap_operation(struct log_operation *op, const struct segment *s, uint64_t last_index,
                          uint64_t written)
{
    if (op->last_index > last_index)
        op->last_index = last_index;
    if (op->segment == s && op->written_end > written)
        op->written_end = written;
}

/* Caps the pending operations, so their completion does not mark truncated entries as written or durable. */
static void log_cap_operations(struct log *log, const struct segment *s, uint64_t last_index,
                               uint64_t written)
{
    struct list *queues[] = {&log->flush.operations, &log->wal.logged, &log->wal.logging, &log->operations};

    for (size_t i = 0; i < sizeof(queues) / sizeof(queues[0]); i++)
        LIST_FOR_EACH (node, queues[i])
            cap_operation(LIST_ITEM(node, struct log_operation, node), s, last_index, written);
    log->flushed = (struct index_record){0};
    if (log->durable_index > last_index)
        log->durable_index = last_index;
    if (log->written_index > last_index)
        log->written_index = last_index;
}

static struct log_operation *log_push_file_operation(struct log *log, enum operation_kind kind,
                                                     struct segment *s, uint64_t position,
                                                     uint64_t journal_sequence)
{
    struct log_operation *op = operation_create(kind, s, 0);

    op->position = position;
    op->journal_sequence = journal_sequence;
    log_push_operation(log, op);
    return op;
}

static struct log_operation *log_remove_segment(struct log *log, struct segment *s, uint64_t journal_sequence)
{
    log_interrupt_rewrite(log, s->header.base_index, s->end.index);
    struct log_operation *op = log_push_file_operation(log, OPERATION_REMOVE, s, 0, journal_sequence);
    log_drop_segment(s);
    return op;
}

void log_truncate_suffix(struct log *log, uint64_t index)
{
    struct log_position at;

    if (log->status != 0 || index >= log->end.index)
        return;
    ASSERT(index >= log_first_index(log));
    struct segment *s = log_segment_of_index(log, index);
    int status = log_locate(log, s, index, &at);
    if (status != 0) {
        log_read_failed(log, s, &at, status);
        return;
    }
    index = at.index; /* A gap is removed as a whole. */
    log_interrupt_rewrite(log, index, UINT64_MAX);
    /* Lower the recorded durable index first. Otherwise a crash after the truncation would appear to have
     * lost synced entries. */
    uint64_t sequence = log_lower_recorded_index(log, index - 1);
    log_wal_push_fence(log);
    while (log_active(log) != s)
        log_remove_segment(log, log_active(log), sequence);
    log_push_file_operation(log, OPERATION_TRUNCATE, s, at.position, sequence);
    log_cap_operations(log, s, index - 1, at.position);
    s->end = at;
    s->written = s->written < at.position ? s->written : at.position;
    segment_note_truncation(s, at.position);
    tail_truncate(&log->tail, index);
    log->end = at;
    log->generation++;
    log_clear_cursors(log);
    log_drop_removed_holes(log);
    if (log->start_offset > at.offset)
        log->start_offset = at.offset;

    log_check_progress(log);
    log_schedule(log);
}

void log_reset(struct log *log, uint64_t next_index, uint64_t previous_term, int64_t next_offset)
{
    ASSERT(next_index >= 1 && next_offset >= 0);
    if (log->status != 0)
        return;
    uint64_t sequence = log_clear_recorded_index(log, next_index - 1);
    log_cap_operations(log, NULL, 0, 0);
    log_wal_push_fence(log);
    while (log_active(log) != NULL)
        log_remove_segment(log, log_active(log), sequence)->is_reset = true;
    tail_truncate(&log->tail, 0);
    log_clear_cursors(log);
    log->generation++;
    log->end = (struct log_position){
        .index = next_index, .offset = next_offset, .term = previous_term, .max_timestamp_ms = -1};
    log->start_offset = next_offset;
    log->durable_index = log->written_index = next_index - 1;
    log_drop_removed_holes(log);
    log_start_segment(log);
    log_schedule(log);
}

static bool has_removal(const struct list *operations)
{
    LIST_FOR_EACH (node, operations) {
        const struct log_operation *op = LIST_ITEM(node, struct log_operation, node);
        if (op->kind == OPERATION_TRUNCATE || (op->kind == OPERATION_REMOVE && !op->is_background))
            return true;
    }
    return false;
}

bool log_is_removing(const struct log *log)
{
    return has_removal(&log->operations) ||
           (log->flush_kind != FLUSH_NONE && has_removal(&log->flush.operations));
}

/* ---- truncating the prefix ---- */

/* Returns the offset after the entry `index`, or a slightly lower one if only the sparse index is
 * available. */
static int64_t log_offset_after(const struct log *log, uint64_t index)
{
    if (index >= log_last_index(log))
        return log->end.offset;
    const struct tail_entry *e = tail_find_or_earlier(&log->tail, index);
    if (e != NULL)
        return e->next_index <= index + 1 ? e->next_offset : e->at.offset;
    const struct segment *s = log_segment_of_index(log, index);
    if (s == NULL)
        return log->start_offset;
    if (s->end.index == index + 1)
        return s->end.offset;
    return log_find_span(log, s, index_key_of(index)).from.offset;
}

void log_truncate_prefix(struct log *log, int64_t offset, uint64_t limit_index)
{
    log_truncate_prefix_keeping(log, offset, limit_index, UINT64_MAX);
}

uint64_t log_trimmed_segment_end(const struct log *log, int64_t offset)
{
    const struct segment *s = log_oldest(log);
    bool is_trimmed = s != NULL && s != log_active(log) && s->end.offset <= log->start_offset;
    return is_trimmed && s->header.base_offset < offset ? s->end.index : log_first_index(log);
}

void log_truncate_prefix_keeping(struct log *log, int64_t offset, uint64_t limit_index, uint64_t kept_index)
{
    if (log->status != 0 || log_is_blocked(log))
        return;
    int64_t limit_offset = offset > log->start_offset ? log_offset_after(log, limit_index) : offset;
    if (offset > limit_offset)
        offset = limit_offset;
    if (offset > log->start_offset)
        log->start_offset = offset;
    for (;;) {
        struct segment *s = log_oldest(log);
        if (s == NULL || s == log_active(log) || s->end.offset > log->start_offset ||
            s->end.index > limit_index || s->end.index > kept_index)
            break;
        tail_drop_through(&log->tail, s->end.index - 1);
        log_remove_segment(log, s, 0)->is_background = true;
        log->generation++;
        log_clear_cursors(log);
        log_drop_removed_holes(log);
    }
    log_schedule(log);
}

uint64_t log_bytes_below(const struct log *log, int64_t offset, bool with_active)
{
    uint64_t bytes = 0;

    LIST_FOR_EACH (node, &log->segments) {
        const struct segment *s = LIST_ITEM(node, struct segment, node);
        if (s->end.offset > offset || (s == log_active(log) && !with_active))
            break;
        bytes += s->end.position;
    }
    return bytes;
}

int64_t log_retention_offset(const struct log *log, int64_t retention_bytes, int64_t oldest_timestamp_ms,
                             int64_t limit_offset)
{
    int64_t offset = log->start_offset;
    uint64_t size = log_size_bytes(log);

    if (log->status != 0 || log->closing)
        return offset;
    LIST_FOR_EACH (node, &log->segments) {
        const struct segment *s = LIST_ITEM(node, struct segment, node);
        size -= s->end.position;
        bool is_excess = retention_bytes >= 0 && size >= (uint64_t)retention_bytes;
        bool is_old = oldest_timestamp_ms >= 0 && s->end.max_timestamp_ms < oldest_timestamp_ms;
        if (s->end.offset > limit_offset || (!is_excess && !is_old))
            break;
        /* A segment that compaction has emptied has no age, and expires with its successor. Deleting it
         * earlier would reset the consumers whose position is in it. */
        if (s->end.offset > offset && (is_excess || s->end.max_timestamp_ms >= 0))
            offset = s->end.offset;
    }
    return offset;
}
