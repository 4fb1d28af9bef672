/* Starts and completes a log's flushes, and records its durable index in the journal. */
#include "node/base/assert.h"
#include "node/base/memory.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/units.h"

static const uint64_t retry_ns = 200 * NS_PER_MS;
static const uint64_t durable_index_delay_ns = NS_PER_S;

void log_push_operation(struct log *log, struct operation *op)
{
    list_push(&log->operations, &op->node);
}

void log_schedule(struct log *log)
{
    if (!log->flush_running && !log->retry_waits && !log->journal_waits && !list_empty(&log->operations))
        flusher_submit(log->options.flusher, &log->flusher_client);
}

/* ---- starting a flush ---- */

static void log_abandon(struct env_task *task);

static void log_journal_reached(struct journal_wait *wait, int status)
{
    struct log *log = container_of(wait, struct log, journal_wait);

    log->journal_waits = false;
    if (status == 0) {
        log_schedule(log);
        return;
    }
    log_fail(log, status, "journal");
    env_defer(log->options.env, &log->abandon_task, log_abandon);
}

static bool log_journal_ready(struct log *log, const struct operation *op)
{
    return op->journal_sequence == 0 || journal_durable(log->options.journal) >= op->journal_sequence;
}

/* Returns true if a swap may run before earlier operations, which holds if they concern only later segments.
 * It frees disk space, like a removal. */
static bool log_swap_may_overtake(const struct log *log, const struct operation *op)
{
    for (const struct list *node = list_first(&log->operations); node != &op->node; node = node->next)
        if (LIST_ITEM(node, struct operation, node)->segment->header.base_index < op->swap_end_index)
            return false;
    return true;
}

/* Returns true if a segment removal may run before earlier operations. On a full disk, deleting the oldest
 * segments frees the space that those operations wait for. This is safe if the next segment already exists,
 * so the remaining files still form a valid log. */
static bool log_may_overtake(const struct log *log, const struct operation *op)
{
    if (op->kind == OPERATION_SWAP)
        return log_swap_may_overtake(log, op);
    if (op->kind != OPERATION_REMOVE || op->journal_sequence != 0 ||
        op->segment->end.index > log_first_index(log))
        return false;
    LIST_FOR_EACH (node, &log->operations) {
        const struct operation *before = LIST_ITEM(node, struct operation, node);
        if (before == op)
            return true;
        if (before->segment == op->segment || (before->kind == OPERATION_CREATE &&
                                               before->segment->header.base_index == op->segment->end.index))
            return false;
    }
    return false;
}

static void log_fill_with_removals(struct log *log, struct flush *r)
{
    struct list *next;

    for (struct list *node = list_first(&log->operations); node != &log->operations; node = next) {
        next = node->next;
        if (log_may_overtake(log, LIST_ITEM(node, struct operation, node))) {
            list_remove(node);
            list_push(&r->operations, node);
        }
    }
}

/* Moves operations into the flush, up to FORMAT_FLUSH_MAX_BYTES. A single larger operation is flushed
 * alone. */
static void log_fill_flush(struct log *log, struct flush *r)
{
    uint64_t bytes = 0;

    list_init(&r->operations);
    if (log->no_space)
        log_fill_with_removals(log, r);
    if (!list_empty(&r->operations))
        return;
    while (!list_empty(&log->operations)) {
        struct operation *op = LIST_ITEM(list_first(&log->operations), struct operation, node);
        if (!log_journal_ready(log, op) || (bytes > 0 && bytes + op->bytes > FORMAT_FLUSH_MAX_BYTES))
            return;
        bytes += op->bytes;
        list_remove(&op->node);
        list_push(&r->operations, &op->node);
    }
}

static void log_flush_work(struct env_work *job)
{
    struct log *log = container_of(job, struct log, flush_job);

    flush_run(&log->flush);
}

static void log_flush_done(struct env_work *job);

static void log_flush_start(struct flusher_client *client)
{
    struct log *log = container_of(client, struct log, flusher_client);

    log->flush = (struct flush){
        .env = log->options.env, .directory = log->directory, .directory_missing = log->directory_missing};
    log_fill_flush(log, &log->flush);
    if (!list_empty(&log->flush.operations)) {
        log->flush_running = true;
        env_work(log->options.env, &log->flush_job, log_flush_work, log_flush_done);
        return;
    }
    flusher_finished(log->options.flusher, NULL);
    if (list_empty(&log->operations))
        return;
    const struct operation *op = LIST_ITEM(list_first(&log->operations), struct operation, node);
    log->journal_waits = true;
    journal_wait(log->options.journal, &log->journal_wait, op->journal_sequence, log_journal_reached);
    log_close_progress(log); /* A closing log does not wait for a journal that is out of space. */
}

void log_flush_init(struct log *log)
{
    flusher_client_init(&log->flusher_client, log_flush_start);
    list_init(&log->journal_wait.node);
}

/* ---- completing a flush ---- */

static void operation_complete(struct operation *op, int status)
{
    struct log_append_req *req = op->req;

    operation_destroy(op);
    if (req != NULL)
        req->cb(req, status);
}

static void log_operation_done(struct log *log, struct operation *op)
{
    if (op->kind == OPERATION_WRITE) {
        if (op->written_end > op->segment->written)
            op->segment->written = op->written_end;
        if (op->last_index > log->durable_index)
            log->durable_index = op->last_index;
    } else if (op->kind == OPERATION_SWAP) {
        op->segment->place = SEGMENT_IN_PLACE;
    }
}

/* Moves the first `n` operations to `done`, so callbacks can safely append, and requeues the others. */
static void log_take_done(struct log *log, unsigned n, struct list *done)
{
    list_init(done);
    for (; n > 0; n--) {
        struct list *node = list_first(&log->flush.operations);
        log_operation_done(log, LIST_ITEM(node, struct operation, node));
        list_remove(node);
        list_push(done, node);
    }
    while (!list_empty(&log->flush.operations)) {
        struct list *node = list_last(&log->flush.operations);
        list_remove(node);
        list_push_front(&log->operations, node);
    }
}

static void complete_all(struct list *operations, int status)
{
    while (!list_empty(operations)) {
        struct operation *op = LIST_ITEM(list_first(operations), struct operation, node);
        list_remove(&op->node);
        operation_complete(op, status);
    }
}

void log_abandon_operations(struct log *log, int status)
{
    struct list all;

    if (log->status == 0)
        /* The abandoned operations would leave a gap, so no later operation may run. */
        log->status = status;
    flusher_withdraw(log->options.flusher, &log->flusher_client);
    list_move(&log->operations, &all);
    complete_all(&all, status);
}

static void log_abandon(struct env_task *task)
{
    struct log *log = container_of(task, struct log, abandon_task);

    log_abandon_operations(log, log->status);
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

    if (!log->no_space)
        LOG(log->options.logger, LOG_ERROR, message, "group=%s", log->options.name);
    log->no_space = true;
    log->retry_waits = true;
    env_timer_start(log->options.env, &log->retry_timer, retry_ns, log_retry);
}

static void log_flush_succeeded(struct log *log)
{
    if (log->no_space)
        LOG(log->options.logger, LOG_INFO, "disk space is available again: the partition is writable",
            "group=%s", log->options.name);
    log->no_space = false;
}

static void log_flush_done(struct env_work *job)
{
    struct log *log = container_of(job, struct log, flush_job);
    struct flush *r = &log->flush;
    struct flush_result result = {r->bytes, r->write_ns, r->sync_ns, r->sync_failed};
    struct list done;
    int status = r->status;
    /* If a read found corruption during this flush, the log end was recorded in the journal without the
     * flushed entries. They must therefore not be acknowledged. */
    int failed = log->status;

    log->flush_running = false;
    log->directory_missing = r->directory_missing;
    flusher_finished(log->options.flusher, &result);
    log_take_done(log, r->done, &done);
    if (status == 0 || flush_can_retry(r, status))
        log->marker_valid = log->marker_valid && r->done == 0;
    if (status == 0)
        log_flush_succeeded(log);
    else if (flush_can_retry(r, status))
        log_flush_retry_later(log, status);
    else
        log_fail(log, status, r->sync_failed ? "sync" : "write");
    tail_evict(&log->tail, log->options.cache_bytes, log->durable_index);
    log_schedule_durable_index(log);
    log_start_idle_timer(log);
    log_wake_waiting(log);
    complete_all(&done, failed);
    if (log->status != 0)
        log_abandon_operations(log, log->status);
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
