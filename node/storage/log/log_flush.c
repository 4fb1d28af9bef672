/* Starts and completes a log's flushes, and records its durable index in the journal. */
#include "node/base/assert.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

static const uint64_t retry_ns = 200 * NS_PER_MS;
static const uint64_t durable_index_delay_ns = NS_PER_S;

void log_push_operation(struct log *log, struct log_operation *op)
{
    list_push(&log->operations, &op->node);
}

/* ---- waiting for the journal ---- */

static void abort_queued(struct env_task *task);

static void log_journal_reached(struct journal_wait *wait, int status)
{
    struct log *log = container_of(wait, struct log, journal_wait);

    if (status == 0) {
        log->journal_waits = false;
        log_schedule(log);
        return;
    }
    /* This may run inside log_append, which must not call back. */
    log->journal_status = status;
    env_defer(log->options.env, &log->abandon_task, abort_queued);
}

static uint64_t log_journal_needed(const struct log *log, const struct log_operation *op)
{
    return op->journal_sequence > log->journal_barrier ? op->journal_sequence : log->journal_barrier;
}

bool log_journal_ready(const struct log *log, const struct log_operation *op)
{
    uint64_t sequence = log_journal_needed(log, op);

    return sequence == 0 || journal_durable(log->options.journal) >= sequence;
}

bool log_await_journal(struct log *log, const struct log_operation *op)
{
    if (log_journal_ready(log, op))
        return true;
    log->journal_waits = true;
    journal_wait(log->options.journal, &log->journal_wait, log_journal_needed(log, op), log_journal_reached);
    log_close_progress(log); /* A closing log does not wait for a journal that is out of space. */
    return false;
}

/* ---- scheduling ---- */

static void log_schedule_operations(struct log *log)
{
    if (list_empty(&log->operations) || log->journal_waits || log->flush_kind == FLUSH_DIRECT ||
        wal_client_is_busy(&log->wal.client) || flusher_client_is_queued(&log->flusher_client))
        return;
    if (log_wal_accepts(log))
        log_wal_submit(log);
    else if (log->flush_kind == FLUSH_NONE)
        flusher_submit(log->options.flusher, &log->flusher_client);
}

static bool log_needs_write(const struct log *log)
{
    return log->status == 0 && !list_empty(&log->wal.logged) &&
           (log->wal.needs_write || !list_empty(&log->waiting));
}

static bool log_needs_checkpoint(const struct log *log)
{
    return log->status == 0 && log->wal.needs_checkpoint;
}

static bool log_needs_maintenance(const struct log *log)
{
    return log->status == 0 && log->wal.file_changes > 0;
}

void log_schedule(struct log *log)
{
    log_patch_resume(log);
    if (log->retry_waits)
        return;
    log_schedule_operations(log);
    if (log->flush_kind != FLUSH_NONE || log->closing)
        return;
    if (log_needs_write(log))
        flusher_submit_background(log->options.flusher, &log->write_client, FLUSHER_WRITE_BEHIND);
    if (log_needs_checkpoint(log))
        flusher_submit_background(log->options.flusher, &log->checkpoint_client, FLUSHER_CHECKPOINT);
    if (log_needs_maintenance(log))
        flusher_submit_background(log->options.flusher, &log->maintenance_client, FLUSHER_MAINTENANCE);
}

void log_request_write(struct log *log)
{
    if (list_empty(&log->wal.logged) || log->wal.needs_write)
        return;
    log->wal.needs_write = true;
    log_schedule(log);
}

/* ---- starting a flush ---- */

/* Moves trims and swaps into the flush ahead of earlier operations, which may be waiting for the space that
 * they free. `*limit_index` is the first entry that must stay. Each operation that is passed lowers it to its
 * own segment. A pending creation also protects the preceding segment, which is still the newest file: the
 * replay needs that file, and would overwrite a rewritten one. */
static void take_removals(struct list *operations, struct flush *r, uint64_t *limit_index)
{
    for (struct list *node = list_first(operations), *next; node != operations; node = next) {
        const struct log_operation *op = LIST_ITEM(node, struct log_operation, node);
        uint64_t end_index = op->kind == OPERATION_SWAP ? op->swap_end_index : op->segment->end.index;
        next = node->next;
        if (op->is_background && (op->kind == OPERATION_REMOVE || op->kind == OPERATION_SWAP) &&
            end_index <= *limit_index) {
            list_remove(node);
            list_push(&r->operations, node);
        } else {
            *limit_index =
                min_u64(*limit_index, op->segment->header.base_index - (op->kind == OPERATION_CREATE));
        }
    }
}

/* Skips the queued operations that a later reset would undo, because they may be waiting for the space that
 * it frees. None of them is durable, so a crash leaves a state that the files had anyway. */
static void skip_before_reset(struct list *operations)
{
    bool is_undone = false;

    for (struct list *node = list_last(operations); node != operations; node = node->prev) {
        struct log_operation *op = LIST_ITEM(node, struct log_operation, node);
        is_undone |= op->is_reset;
        if (is_undone && op->kind != OPERATION_REMOVE && op->kind != OPERATION_SWAP &&
            op->kind != OPERATION_FENCE)
            op->is_skipped = true;
    }
}

/* Moves the logged operations up to the last roll into the flush. */
static void log_take_rolls(struct log *log, struct flush *r)
{
    struct list *logged = &log->wal.logged, *end = list_first(logged);

    LIST_FOR_EACH (node, logged) {
        const struct log_operation *op = LIST_ITEM(node, struct log_operation, node);
        if (op->kind == OPERATION_CREATE && log_operation_is_maintenance(op))
            end = node->next;
    }
    while (list_first(logged) != end) {
        struct list *node = list_first(logged);
        list_remove(node);
        list_push(&r->operations, node);
    }
}

static void log_fill_background_flush(struct log *log, struct flush *r, enum flush_kind kind)
{
    uint64_t limit_index = UINT64_MAX;

    if (kind == FLUSH_MAINTENANCE && !log->no_space)
        log_take_rolls(log, r);
    if (kind == FLUSH_MAINTENANCE || log->no_space)
        take_removals(&log->wal.logged, r, &limit_index);
    if (list_empty(&r->operations))
        list_move(&log->wal.logged, &r->operations);
}

/* Moves the logged operations into the flush, and then queued ones up to FORMAT_FLUSH_MAX_BYTES. A single
 * larger operation is flushed alone. Returns false if the first queued operation must wait. */
static bool log_fill_direct_flush(struct log *log, struct flush *r)
{
    uint64_t bytes = 0, limit_index = UINT64_MAX;

    list_init(&r->operations);
    if (log->no_space) {
        take_removals(&log->wal.logged, r, &limit_index);
        take_removals(&log->operations, r, &limit_index);
        if (!log->directory_missing)
            skip_before_reset(&log->operations);
    }
    if (!list_empty(&r->operations))
        return true;
    if (list_empty(&log->operations) ||
        !log_await_journal(log, LIST_ITEM(list_first(&log->operations), struct log_operation, node)))
        return false;
    list_move(&log->wal.logged, &r->operations);
    while (!list_empty(&log->operations)) {
        struct log_operation *op = LIST_ITEM(list_first(&log->operations), struct log_operation, node);
        if (!log_journal_ready(log, op) || (bytes > 0 && bytes + op->bytes > FORMAT_FLUSH_MAX_BYTES))
            break;
        bytes += op->bytes;
        list_remove(&op->node);
        list_push(&r->operations, &op->node);
        if (op->kind == OPERATION_FENCE)
            break;
    }
    return true;
}

static void log_flush_work(struct env_work *job)
{
    struct log *log = container_of(job, struct log, flush_job);

    flush_run(&log->flush);
}

static void log_flush_done(struct env_work *job);

/* A failed flush returns its unfinished operation to the head of a queue. */
static bool may_be_half_done(const struct list *operations)
{
    return !list_empty(operations) &&
           LIST_ITEM(list_first(operations), struct log_operation, node)->kind != OPERATION_WRITE;
}

/* Runs the operations in log->flush. */
static void log_run_flush(struct log *log, enum flush_kind kind)
{
    struct flush *r = &log->flush;

    /* A direct flush would overtake the operations in a frame. add_record checks the converse. */
    ASSERT(kind != FLUSH_DIRECT || list_empty(&log->wal.logging));

    flusher_hold_file(log->options.flusher, &log->file);
    r->syncs = kind != FLUSH_WRITE_BEHIND || !log->file.is_held;
    r->adds_zeros = kind == FLUSH_DIRECT && log->wal.incarnation == 0;
    r->directory_missing = log->directory_missing;
    r->bytes = r->write_ns = r->sync_ns = 0;
    r->sync_failed = false;
    log->flush_kind = kind;
    r->may_mark = !may_be_half_done(&log->wal.logged) && !may_be_half_done(&log->wal.logging) &&
                  !may_be_half_done(&log->operations);
    /* The loss of an only segment shows in the durable index. During a reset, the files are another log's. */
    bool has_oldest =
        log->options.needs_patch != NULL && log_oldest(log) != log_active(log) && !log_is_removing(log);
    r->oldest = has_oldest ? log_oldest(log)->header : (struct segment_header){0};
    log_index_begin_flush(log);
    log->wal.needs_write = log->wal.needs_write && !list_empty(&log->wal.logged);
    env_work(log->options.env, &log->flush_job, log_flush_work, log_flush_done);
}

/* Another kind of flush may have started while the log was queued. Its end schedules the log again. */
static bool log_may_flush(const struct log *log)
{
    return log->flush_kind == FLUSH_NONE && !log->retry_waits && !log_patch_is_writing(log);
}

static void log_start_direct_flush(struct flusher_client *client)
{
    struct log *log = container_of(client, struct log, flusher_client);

    if (log_may_flush(log) && log_fill_direct_flush(log, &log->flush))
        log_run_flush(log, FLUSH_DIRECT);
    else
        flusher_finished(log->options.flusher, NULL);
}

static enum flusher_lane lane_of(enum flush_kind kind)
{
    if (kind == FLUSH_MAINTENANCE)
        return FLUSHER_MAINTENANCE;
    return kind == FLUSH_CHECKPOINT ? FLUSHER_CHECKPOINT : FLUSHER_WRITE_BEHIND;
}

static void log_start_background_flush(struct log *log, enum flush_kind kind, bool is_needed)
{
    if (!is_needed || !log_may_flush(log)) {
        flusher_background_finished(log->options.flusher, lane_of(kind), NULL);
        return;
    }
    log_fill_background_flush(log, &log->flush, kind);
    log_run_flush(log, kind);
}

static void log_start_write_behind(struct flusher_client *client)
{
    struct log *log = container_of(client, struct log, write_client);

    log_start_background_flush(log, FLUSH_WRITE_BEHIND, log_needs_write(log));
}

static void log_start_checkpoint(struct flusher_client *client)
{
    struct log *log = container_of(client, struct log, checkpoint_client);

    log_start_background_flush(log, FLUSH_CHECKPOINT, log_needs_checkpoint(log));
}

static void log_start_maintenance(struct flusher_client *client)
{
    struct log *log = container_of(client, struct log, maintenance_client);

    log_start_background_flush(log, FLUSH_MAINTENANCE, log_needs_maintenance(log));
}

/* ---- the open file ---- */

static void log_close_file(struct flusher_file *file)
{
    struct log *log = container_of(file, struct log, file);

    if (log->open_segment == NULL)
        return;
    segment_writer_close(log->open_segment);
    segment_unref(log->open_segment);
    log->open_segment = NULL;
}

/* A flush closes each file that it seals or removes, so it leaves at most one open. After a failed write, an
 * unsynced file stays open even without permission. */
static void log_update_open_file(struct log *log)
{
    LIST_FOR_EACH (node, &log->flush.operations) {
        struct segment *s = LIST_ITEM(node, struct log_operation, node)->segment;
        if (s != log->open_segment && s->writer.file != NULL) {
            log_close_file(&log->file);
            log->open_segment = segment_ref(s);
        }
    }
    if (log->flush.unsynced.segment != NULL)
        return;
    if (log->file.is_held && log->open_segment != NULL && log->open_segment->writer.file != NULL) {
        flusher_idle_file(log->options.flusher, &log->file);
        return;
    }
    flusher_release_file(log->options.flusher, &log->file);
    log_close_file(&log->file);
}

void log_flush_init(struct log *log)
{
    log->flush = (struct flush){.env = log->options.env, .directory = log->directory};
    list_init(&log->flush.operations);
    flusher_client_init(&log->flusher_client, log_start_direct_flush);
    flusher_client_init(&log->write_client, log_start_write_behind);
    flusher_client_init(&log->checkpoint_client, log_start_checkpoint);
    flusher_client_init(&log->maintenance_client, log_start_maintenance);
    flusher_file_init(&log->file, log_close_file);
    list_init(&log->journal_wait.node);
}

/* ---- completing a flush ---- */

static void complete_all(struct list *operations, int status)
{
    while (!list_empty(operations)) {
        struct log_operation *op = LIST_ITEM(list_first(operations), struct log_operation, node);
        struct log_append_req *req = op->req;
        int result = status == 0 && op->is_skipped ? ERR_CANCELED : status;
        list_remove(&op->node);
        operation_destroy(op);
        if (req != NULL)
            req->cb(req, result);
    }
}

static void log_uncount(struct log *log, const struct log_operation *op)
{
    if (op->is_logged)
        log_wal_count(log, op, -1);
    else
        log->pending_bytes -= op->bytes;
}

static void log_operation_done(struct log *log, struct log_operation *op)
{
    log_uncount(log, op);
    if (op->is_skipped)
        return;
    if (op->kind == OPERATION_WRITE) {
        /* A truncation caps the pending writes, so reads never see removed bytes as written. */
        ASSERT(op->written_end <= op->segment->end.position);
        if (op->written_end > op->segment->written)
            op->segment->written = op->written_end;
        if (op->last_index > log->durable_index)
            log->durable_index = op->last_index;
        if (op->last_index > log->written_index)
            log->written_index = op->last_index;
    } else if (op->kind == OPERATION_SWAP) {
        op->segment->place = SEGMENT_IN_PLACE;
        segment_index_release(&op->segment->index, UINT64_MAX);
    } else if (op->kind == OPERATION_SEAL) {
        segment_index_release(&op->segment->index, op->position);
    } else if (op->kind == OPERATION_FENCE) {
        /* The fence invalidates all records, so none may be the only copy of its bytes. */
        ASSERT(list_empty(&log->wal.logging) && list_empty(&log->wal.logged));
        log_wal_fence(log);
    }
}

/* Moves the first `n` operations to `done`, so callbacks can safely append, and requeues the others. */
static void log_take_done(struct log *log, unsigned n, struct list *done)
{
    list_init(done);
    for (; n > 0; n--) {
        struct list *node = list_first(&log->flush.operations);
        log_operation_done(log, LIST_ITEM(node, struct log_operation, node));
        list_remove(node);
        list_push(done, node);
    }
    while (!list_empty(&log->flush.operations)) {
        struct log_operation *op = LIST_ITEM(list_last(&log->flush.operations), struct log_operation, node);
        list_remove(&op->node);
        list_push_front(op->is_logged ? &log->wal.logged : &log->operations, &op->node);
    }
}

static void abort_all(struct log *log, struct list *operations, int status)
{
    struct list all;

    list_move(operations, &all);
    LIST_FOR_EACH (node, &all)
        log_uncount(log, LIST_ITEM(node, struct log_operation, node));
    complete_all(&all, status);
}

void log_abort_logged_swap(struct log *log)
{
    if (log->status == 0)
        return;
    LIST_FOR_EACH (node, &log->wal.logged) {
        struct log_operation *op = LIST_ITEM(node, struct log_operation, node);
        struct log_append_req *req = op->req;
        op->req = NULL;
        if (req != NULL)
            req->cb(req, log->status);
    }
}

void log_abort_operations(struct log *log, int status)
{
    if (log->status == 0)
        /* The abandoned operations would leave a gap, so no later operation may run. */
        log->status = status;
    flusher_withdraw(log->options.flusher, &log->flusher_client);
    log_abort_logged_swap(log);
    /* Earlier operations complete first, and then call this function again. */
    if (list_empty(&log->wal.logging) && log->flush_kind != FLUSH_DIRECT)
        abort_all(log, &log->operations, status);
}

void log_flush_close(struct log *log)
{
    flusher_withdraw(log->options.flusher, &log->flusher_client);
    flusher_withdraw_background(&log->write_client);
    flusher_withdraw_background(&log->checkpoint_client);
    flusher_withdraw_background(&log->maintenance_client);
    flusher_release_file(log->options.flusher, &log->file);
    log_close_file(&log->file);
    free(log->flush.kept_page);
    log->flush.kept_page = NULL;
    abort_all(log, &log->wal.logged, log->status);
}

static void abort_queued(struct env_task *task)
{
    struct log *log = container_of(task, struct log, abandon_task);

    log->journal_waits = false;
    log_fail(log, log->journal_status, "journal");
    log_abort_operations(log, log->status);
    log_close_progress(log);
}

static void log_retry(struct env_timer *timer)
{
    struct log *log = container_of(timer, struct log, retry_timer);

    log->retry_waits = false;
    log_schedule(log);
}

static void log_flush_retry_later(struct log *log, int status)
{
    const char *message =
        status == ERR_NO_SPACE
            ? "disk full: the partition is read-only until space is freed"
            : "too many open files: the partition is read-only until some are closed; raise "
              "the limit (ulimit -n)";

    if (!log->no_space) {
        LOG(log->options.logger, LOG_ERROR, message, "group=%s", log->options.name);
        if (log->options.out_of_space != NULL)
            log->options.out_of_space(log->options.data);
    }
    log->no_space = true;
    log->retry_waits = true;
    log->wal.needs_write = true;
    env_timer_start(log->options.env, &log->retry_timer, retry_ns, log_retry);
}

static void log_flush_succeeded(struct log *log)
{
    if (log->no_space)
        LOG(log->options.logger, LOG_INFO, "disk space is available again: the partition is writable",
            "group=%s", log->options.name);
    log->no_space = false;
}

static void log_leave_flusher(struct log *log)
{
    const struct flush *r = &log->flush;
    const struct flush_result result = {r->bytes, r->write_ns, r->sync_ns, r->syncs, r->sync_failed};

    if (log->flush_kind == FLUSH_DIRECT)
        flusher_finished(log->options.flusher, &result);
    else
        flusher_background_finished(log->options.flusher, lane_of(log->flush_kind), &result);
    if (log->flush_kind == FLUSH_WRITE_BEHIND)
        log_cache_resume_turn(log->options.cache, &log->cache_user);
    log->flush_kind = FLUSH_NONE;
}

static void log_flush_done(struct env_work *job)
{
    struct log *log = container_of(job, struct log, flush_job);
    struct flush *r = &log->flush;
    struct list done;
    int status = r->status;
    /* If a read found corruption during this flush, the log end was recorded in the journal without the
     * flushed entries. They must therefore not be acknowledged. */
    int failed = log->status;

    log->directory_missing = r->directory_missing;
    log_index_end_flush(log);
    log_leave_flusher(log);
    log_update_open_file(log);
    log_take_done(log, r->done, &done);
    log_check_progress(log);

    if (status == 0 && failed == 0 && r->syncs)
        log_wal_note_synced(log);
    if (status == 0 || flush_can_retry(r, status))
        log->marker_valid = log->marker_valid && r->done == 0;
    if (status == 0)
        log_flush_succeeded(log);
    else if (flush_can_retry(r, status))
        log_flush_retry_later(log, status);
    else
        log_fail(log, status, r->sync_failed ? "sync" : "write");
    log_limit_memory(log);
    log_schedule_durable_index(log);
    log_wake_waiting(log);
    complete_all(&done, failed);
    if (log->status != 0)
        log_abort_operations(log, log->status);
    log_schedule(log);
    log_close_progress(log);
}

/* ---- appends to a failed log ---- */

static void log_complete_rejected(struct env_task *task)
{
    struct log *log = container_of(task, struct log, reject_task);
    struct list all;

    list_move(&log->rejected, &all);
    while (!list_empty(&all)) {
        struct log_append_req *req = LIST_ITEM(list_first(&all), struct log_append_req, node);
        list_remove(&req->node);
        req->cb(req, log->status);
    }
    log_close_progress(log);
}

void log_reject(struct log *log, struct log_append_req *req)
{
    list_push(&log->rejected, &req->node);
    env_defer(log->options.env, &log->reject_task, log_complete_rejected);
}

/* ---- recording the durable index in the journal ---- */

void log_record_durable_index(struct log *log)
{
    if (log->options.journal != NULL && log->status == 0 &&
        log->durable_index > log->recorded_durable_index) {
        log->recorded_durable_index = log->durable_index;
        journal_put_durable_index_lazy(log->options.journal, log->options.raft_group_id,
                                       log->recorded_durable_index);
    }
}

static void log_durable_index_due(struct env_timer *timer)
{
    log_record_durable_index(container_of(timer, struct log, durable_index_timer));
}

void log_schedule_durable_index(struct log *log)
{
    if (log->options.journal == NULL || log->durable_index <= log->recorded_durable_index)
        return;
    if (log->closing)
        log_record_durable_index(log);
    else if (!env_timer_running(&log->durable_index_timer))
        env_timer_start(log->options.env, &log->durable_index_timer, durable_index_delay_ns,
                        log_durable_index_due);
}

uint64_t log_clear_recorded_index(struct log *log, uint64_t last_index)
{
    log->recorded_durable_index = last_index;
    return log->options.journal != NULL
               ? journal_put_durable_index(log->options.journal, log->options.raft_group_id, 0)
               : 0;
}

uint64_t log_lower_recorded_index(struct log *log, uint64_t index)
{
    if (log->options.journal == NULL || log->recorded_durable_index <= index)
        return 0;
    log->recorded_durable_index = index;
    return journal_put_durable_index(log->options.journal, log->options.raft_group_id, index);
}
