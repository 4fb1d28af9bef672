/* Implements a log's segment list, state queries, failure and closing. */
#include "node/base/assert.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/small_file.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

/* ---- segments ---- */

static struct segment *segment_of(const struct log *log, const struct list *node)
{
    return node == &log->segments ? NULL : LIST_ITEM(node, struct segment, node);
}

struct segment *log_active(const struct log *log)
{
    return segment_of(log, log->segments.prev);
}

struct segment *log_oldest(const struct log *log)
{
    return segment_of(log, log->segments.next);
}

struct segment *log_segment_of_index(const struct log *log, uint64_t index)
{
    for (struct list *node = log->segments.prev; node != &log->segments; node = node->prev) {
        struct segment *s = LIST_ITEM(node, struct segment, node);
        if (s->header.base_index <= index)
            return s;
    }
    return NULL;
}

struct segment *log_segment_of_offset(const struct log *log, int64_t offset)
{
    for (struct list *node = log->segments.prev; node != &log->segments; node = node->prev) {
        struct segment *s = LIST_ITEM(node, struct segment, node);
        if (s->header.base_offset <= offset && s->end.offset > offset)
            return s;
    }
    return NULL;
}

void log_add_segment(struct log *log, struct segment *s)
{
    const struct segment *previous = log_active(log);

    /* Each segment names its files after its base index, so an empty one must not be followed. */
    ASSERT(previous == NULL || previous->header.base_index < s->header.base_index);
    list_push(&log->segments, &s->node);
}

void log_drop_segment(struct segment *s)
{
    list_remove(&s->node);
    segment_unref(s);
}

void log_check_progress(const struct log *log)
{
    ASSERT(log->written_index <= log->durable_index && log->durable_index < log->end.index);
}

/* ---- entries ---- */

uint64_t log_entry_end_index(const struct log_entry *entry)
{
    struct batch_gap gap;

    return entry->kind == LOG_GAP && batch_gap_decode(entry->bytes.data, entry->bytes.size, &gap)
               ? gap.end_index
               : entry->index + 1;
}

bool log_entry_is_rewritten(const struct log_entry *entry)
{
    struct batch_header header;

    if (entry->kind != LOG_DATA)
        return entry->kind == LOG_GAP;
    return batch_header_decode(entry->bytes.data, entry->bytes.size, entry->bytes.size, &header) == 0 &&
           batch_is_rewritten(&header);
}

/* ---- state ---- */

uint64_t log_first_index(const struct log *log)
{
    const struct segment *s = log_oldest(log);

    return s == NULL ? log->end.index : s->header.base_index;
}

uint64_t log_last_index(const struct log *log)
{
    return log->end.index - 1;
}

uint64_t log_durable_index(const struct log *log)
{
    return log->durable_index;
}

int64_t log_start_offset(const struct log *log)
{
    return log->start_offset;
}

int64_t log_end_offset(const struct log *log)
{
    return log->end.offset;
}

uint64_t log_last_term(const struct log *log)
{
    return log->end.term;
}

uint64_t log_size_bytes(const struct log *log)
{
    uint64_t size = 0;

    LIST_FOR_EACH (node, &log->segments)
        size += LIST_ITEM(node, struct segment, node)->end.position;
    return size;
}

int log_writable(const struct log *log)
{
    if (log->status != 0)
        return log->status;
    return log->no_space ? ERR_NO_SPACE : 0;
}

void log_configure(struct log *log, uint64_t segment_bytes, uint64_t segment_ms)
{
    log->options.segment_bytes = segment_bytes;
    log->options.segment_ms = segment_ms;
}

void log_fail(struct log *log, int status, const char *action)
{
    if (log->status != 0)
        return;
    log->status = status;
    LOG(log->options.logger, LOG_ERROR, "log failed: this replica stops", "group=%s what=%s error=%s",
        log->options.name, action, error_name(status));
    env_timer_stop(log->options.env, &log->retry_timer);
    log->retry_waits = false;
    journal_wait_stop(&log->journal_wait);
    log->journal_waits = false;
    if (!list_empty(&log->waiting) || log->rewrite != NULL)
        log_wake_waiting_later(log);
    if (log->options.failed != NULL)
        log->options.failed(log->options.data, status);
}

/* ---- closing ---- */

static int log_write_marker(struct log *log, const struct segment *s)
{
    char path[FORMAT_PATH_MAX];
    struct clean_marker marker = {s->header.base_index, s->end};
    struct bytes content;

    bytes_init(&content);
    format_marker_encode(&content, &marker);
    format_path(path, log->directory, "clean");
    int status = small_file_write_lazy(log->options.env, path, &content);
    bytes_close(&content);
    return status;
}

/* Returns true if the active segment has been finished. */
static bool log_finish_active(struct log *log)
{
    struct segment *s = log_active(log);
    struct bytes image;

    if (s == NULL || log->status != 0 || log->marker_valid || log_is_blocked(log))
        return false;
    bytes_init(&image);
    segment_finish_index(s, &image);
    /* All entries are durable. The index and marker only save a scan at the next start and have their own
     * checksums, so they are not synced, which would delay other I/O. */
    int status = segment_file_close_clean(s, log->directory, &image);
    bytes_close(&image);
    return status == 0;
}

static void log_close_work(struct env_work *job)
{
    struct log *log = container_of(job, struct log, close_job);
    bool is_finished = log_finish_active(log);

    if (!log_patch_write_closed(log) && is_finished && log->close_clean)
        (void)log_write_marker(log, log_active(log));
}

static void log_free(struct log *log)
{
    log_patch_closed(log);
    log_holes_close(log);
    while (!list_empty(&log->segments))
        log_drop_segment(log_active(log));
    tail_close(&log->tail);
    free(log->recent_spans);
    free(log->directory);
    free(log);
}

static void log_close_done(struct env_work *job)
{
    struct log *log = container_of(job, struct log, close_job);
    void (*closed)(void *data) = log->closed;
    void *data = log->closed_data;

    flusher_background_finished(log->options.flusher, FLUSHER_CLOSE, NULL);
    log_free(log);
    if (closed != NULL)
        closed(data);
}

static void log_close_begin(struct flusher_client *client)
{
    struct log *log = container_of(client, struct log, flusher_client);

    env_work(log->options.env, &log->close_job, log_close_work, log_close_done);
}

/* Queues the final close job. These jobs run one at a time, because a node closes all its logs together. On a
 * file system mounted with `discard`, releasing all their preallocated space concurrently would stall the
 * disk for about 100 ms. */
static void log_close_start(struct log *log)
{
    struct env *env = log->options.env;

    env_timer_stop(env, &log->retry_timer);
    env_timer_stop(env, &log->durable_index_timer);
    env_timer_stop(env, &log->expiry.timer);
    env_task_stop(env, &log->reject_task);
    env_task_stop(env, &log->abandon_task);
    env_task_stop(env, &log->wake_task);
    /* A read that was just canceled may have deferred this task again. */
    env_task_stop(env, &log->close_task);
    journal_wait_stop(&log->journal_wait);
    log_clear_cursors(log);

    log_flush_close(log);
    ASSERT(log->pending_bytes == 0 && log->wal.logged_memory == 0 && log->wal.file_changes == 0);
    ASSERT(list_empty(&log->wal.logging) && !log->holes.is_searching);

    log_wal_close(log);
    log_cache_account(log->options.cache, &log->cache_user, 0);
    flusher_client_init(&log->flusher_client, log_close_begin);
    flusher_submit_background(log->options.flusher, &log->flusher_client, FLUSHER_CLOSE);
}

static bool log_waits_for_space(const struct log *log)
{
    return log->no_space || (log->journal_waits && journal_waits_for_space(log->options.journal));
}

static void log_close_poll(struct env_timer *timer)
{
    log_close_progress(container_of(timer, struct log, retry_timer));
}

static void log_close_check(struct env_task *task)
{
    static const uint64_t poll_ns = 100 * NS_PER_MS;
    struct log *log = container_of(task, struct log, close_task);

    log_wake_waiting(log);
    if (log->flush_kind != FLUSH_NONE || wal_client_is_busy(&log->wal.client) || log->reads > 0)
        return;
    /* Do not wait for disk space, or the close might never complete. */
    if (!list_empty(&log->operations) && log_waits_for_space(log))
        log_abort_operations(log, ERR_NO_SPACE);
    if (list_empty(&log->operations) && list_empty(&log->rejected) && log->reads == 0 &&
        log_patch_may_close(log))
        log_close_start(log);
    else if (log->journal_waits || log->holes.patch != NULL)
        env_timer_start(log->options.env, &log->retry_timer, poll_ns, log_close_poll);
}

void log_close_progress(struct log *log)
{
    if (log->closing)
        env_defer(log->options.env, &log->close_task, log_close_check);
}

void log_close(struct log *log, bool clean, void (*closed)(void *data), void *data)
{
    ASSERT(!log->closing);
    log->closing = true;
    log->close_clean = clean;
    log->closed = closed;
    log->closed_data = data;
    env_timer_stop(log->options.env, &log->holes.timer);
    log_interrupt_rewrite(log, 0, UINT64_MAX);
    log_wal_push_fence(log);
    log_schedule_durable_index(log);
    log_schedule(log);
    log_close_progress(log);
}
