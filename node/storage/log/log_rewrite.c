/* Drives a rewrite on the event loop. It divides the covered segments into runs. A rewriter turns each run
 * into one new segment, which takes the run's place in memory immediately and on disk with a flush operation.
 * The swap is therefore ordered with all truncations and removals. */
#include "node/storage/log/log_rewrite.h"
#include "node/base/assert.h"
#include "node/env/decode_pool.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/io_error.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/log/rewriter.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    /* Large appends wait while a swap removes the files of its run. */
    RUN_SEGMENTS_MAX = 64,
    /* An unchanged segment is copied for a merge only if it is small, or at most this many times as large as
     * its neighbour. Otherwise each rewrite would copy it again to add a few bytes. */
    MERGE_SMALL_BYTES = 4 * 1024 * 1024,
    MERGE_RATIO = 4,
    /* A copy may take the disk reserve divided by this, because the swap can free much more. */
    RESERVE_PART = 4,
};

struct rewrite {
    struct log *log;
    struct log_rewrite_req *req;
    /* The covered entries that are not rewritten yet. The current run begins at next_index. */
    uint64_t next_index;
    uint64_t end_index;
    int status; /* The reason to stop, or 0. */

    struct rewriter rewriter; /* Belongs to the worker while `job` or `step` runs. */
    unsigned run_segments;
    uint64_t run_written_bytes;
    int64_t run_timestamp_ms; /* Greatest timestamp of the run's first segment that kept a record, or -1. */

    struct env_task start_task;
    struct throttle_req permit;
    struct env_work job;
    struct decode_job step;
    struct log_append_req swap_req;
};

static void begin_run(struct rewrite *r);
static void request_step(struct rewrite *r);

/* ---- ending ---- */

static int stop_reason(const struct rewrite *r)
{
    return r->status != 0 ? r->status : r->log->status;
}

static void finish(struct rewrite *r, int status)
{
    struct log *log = r->log;
    struct log_rewrite_req *req = r->req;

    log->rewrite = NULL;
    req->private_ = NULL;
    free(r);
    req->cb(req, status);
    log_read_ended(log);
}

static void discard_work(struct env_work *job)
{
    rewriter_discard(&container_of(job, struct rewrite, job)->rewriter);
}

static void discard_done(struct env_work *job)
{
    struct rewrite *r = container_of(job, struct rewrite, job);

    rewriter_close(&r->rewriter);
    finish(r, r->status);
}

static void give_up(struct rewrite *r, int status)
{
    r->status = status;
    env_work(r->log->options.env, &r->job, discard_work, discard_done);
}

static void cancel(struct rewrite *r)
{
    if (r->status == 0)
        r->status = ERR_CANCELED;
    if (r->permit.state == THROTTLE_WAITING) {
        throttle_release(r->req->throttle, &r->permit, 0);
        give_up(r, r->status);
    }
}

void log_rewrite_cancel(struct log_rewrite_req *req)
{
    if (req->private_ != NULL)
        cancel(req->private_);
}

void log_interrupt_rewrite(struct log *log, uint64_t from_index, uint64_t end_index)
{
    struct rewrite *r = log->rewrite;

    if (r != NULL && from_index < r->end_index && end_index > r->next_index)
        cancel(r);
}

/* ---- swapping ---- */

static void on_swapped(struct log_append_req *req, int status)
{
    struct rewrite *r = container_of(req, struct rewrite, swap_req);

    log_read_begun(r->log);
    if (status != 0)
        finish(r, r->log->closing ? ERR_CANCELED : status);
    else
        begin_run(r);
}

static void replace_segments(struct log *log, struct segment *output)
{
    struct segment *s = log_segment_of_index(log, output->header.base_index);

    list_push(&s->node, &segment_ref(output)->node); /* Inserts it before `s`. */
    while (s->header.base_index < output->end.index) {
        struct segment *next = LIST_ITEM(s->node.next, struct segment, node);
        if (s->appended_ns > output->appended_ns)
            output->appended_ns = s->appended_ns;
        s->place = SEGMENT_REPLACED;
        log_drop_segment(s);
        s = next;
    }
    output->written = output->end.position;
    output->place = SEGMENT_SWAPPING;
    tail_drop_through(&log->tail, output->end.index - 1);
    log_clear_cursors(log);
    log_drop_removed_holes(log);
}

static void swap(struct rewrite *r)
{
    struct log *log = r->log;
    struct log_operation *op = operation_create(OPERATION_SWAP, r->rewriter.output, 0);

    replace_segments(log, op->segment);
    rewriter_close(&r->rewriter);
    r->next_index = op->swap_end_index = op->segment->end.index;
    r->swap_req.cb = on_swapped;
    op->is_background = true;
    op->req = &r->swap_req;
    log_push_operation(log, op);
    log_schedule(log);
    /* A closing log abandons operations that wait for disk space only when no read is in flight. */
    log_read_ended(log);
}

/* ---- copying a run ---- */

static enum disk_space free_space(const struct rewrite *r)
{
    const struct disk_reserve *reserve = r->log->options.reserve;

    return reserve != NULL ? disk_reserve_space(reserve) : DISK_SPACE_OK;
}

static bool should_merge(const struct rewrite *r, const struct segment *next)
{
    const struct rewriter *c = &r->rewriter;
    uint64_t size = c->output->end.position;

    /* On a nearly full disk, a run of several segments could exceed a limit that each alone would meet. */
    if (free_space(r) != DISK_SPACE_OK)
        return false;
    if (r->run_segments == RUN_SEGMENTS_MAX || size + next->end.position > r->log->options.segment_bytes)
        return false;
    if (r->req->merge_span_ms > 0 && r->run_timestamp_ms >= 0 &&
        next->end.max_timestamp_ms > r->run_timestamp_ms &&
        next->end.max_timestamp_ms - r->run_timestamp_ms > r->req->merge_span_ms)
        return false;
    return c->is_changed || size <= MERGE_SMALL_BYTES || size / MERGE_RATIO <= next->end.position;
}

static void end_source(struct rewrite *r)
{
    struct rewriter *c = &r->rewriter;
    uint64_t index = c->source->end.index;
    struct segment *next = LIST_ITEM(c->source->node.next, struct segment, node);

    if (r->run_timestamp_ms < 0)
        r->run_timestamp_ms = c->output->end.max_timestamp_ms;
    if (index < r->end_index && should_merge(r, next)) {
        rewriter_add(c, next);
        r->run_segments++;
        request_step(r);
    } else if (c->is_changed) {
        rewriter_finish(c);
        request_step(r);
    } else {
        rewriter_close(c);
        r->next_index = index;
        begin_run(r);
    }
}

/* Returns the status of the last step. A hole ends the rewrite, and any other I/O error fails the log. */
static int check_step(struct rewrite *r)
{
    const struct rewriter *c = &r->rewriter;

    if (c->read_failed && (log_has_hole_near(r->log, c->source, c->walker.at.index) ||
                           log_search_hole(r->log, c->source, &c->walker.at, c->status)))
        return ERR_CANCELED;
    if (c->read_failed)
        log_read_failed(r->log, c->source, &c->walker.at, c->status);
    else if (c->status != 0 && c->status != ERR_TOO_LARGE && !error_is_transient(c->status))
        log_fail(r->log, c->status, "rewrite");
    return c->status;
}

static void step_work(struct decode_job *job)
{
    struct rewrite *r = container_of(job, struct rewrite, step);

    r->req->max_bytes = job->max_bytes;
    rewriter_step(&r->rewriter);
    job->needs_more = r->rewriter.needs_memory && r->rewriter.status == 0;
}

static void account_step(struct rewrite *r)
{
    const struct rewriter *c = &r->rewriter;

    if (r->req->throttle != NULL)
        throttle_release(r->req->throttle, &r->permit, c->read_bytes);
    if (r->log->options.reserve != NULL)
        disk_reserve_charge(r->log->options.reserve, c->written_bytes);
    if (c->state == REWRITER_FILTERING || c->state == REWRITER_SOURCE_DONE)
        r->req->read_bytes += c->read_bytes;
    r->req->written_bytes += c->written_bytes;
    r->run_written_bytes += c->written_bytes;
}

static void step_done(struct decode_job *job)
{
    struct rewrite *r = container_of(job, struct rewrite, step);
    int status = stop_reason(r) != 0 ? stop_reason(r) : check_step(r);

    account_step(r);
    if (status != 0)
        give_up(r, status);
    else if (r->rewriter.state == REWRITER_PREPARED)
        swap(r);
    else if (r->rewriter.state == REWRITER_SOURCE_DONE)
        end_source(r);
    else
        request_step(r);
}

static void on_admitted(struct throttle_req *permit)
{
    struct rewrite *r = container_of(permit, struct rewrite, permit);

    decode_job_start_reading(r->log->options.env, &r->step, TURN_OWNER_NODE, step_work, step_done);
}

/* Even the fullest disk allows a small copy, because nothing else frees a segment of superseded records. */
static bool has_space(const struct rewrite *r)
{
    const struct disk_reserve *reserve = r->log->options.reserve;

    if (free_space(r) == DISK_SPACE_OK)
        return true;

    const uint64_t left_bytes =
        free_space(r) == DISK_SPACE_LOW ? disk_reserve_bytes(reserve) : disk_reserve_left_bytes(reserve);
    return r->run_written_bytes < left_bytes / RESERVE_PART;
}

static void request_step(struct rewrite *r)
{
    struct throttle *throttle = r->req->throttle;

    if (!has_space(r))
        give_up(r, ERR_NO_SPACE);
    else if (throttle == NULL ||
             throttle_acquire(throttle, &r->permit, THROTTLE_NORMAL, REWRITER_CHUNK_BYTES, on_admitted))
        on_admitted(&r->permit);
}

static void skip_unaffected(struct rewrite *r)
{
    const struct log_rewrite_req *req = r->req;

    while (req->is_unaffected != NULL && stop_reason(r) == 0 && r->next_index < r->end_index) {
        const struct segment *s = log_segment_of_index(r->log, r->next_index);
        if ((s->end.position <= MERGE_SMALL_BYTES && s->end.position <= r->log->options.segment_bytes / 2) ||
            !req->is_unaffected(req->data, s->header.base_offset, s->end.offset))
            return;
        r->next_index = s->end.index;
    }
}

static void begin_run(struct rewrite *r)
{
    struct log *log = r->log;

    skip_unaffected(r);
    if (stop_reason(r) != 0 || r->next_index == r->end_index) {
        finish(r, stop_reason(r));
        return;
    }
    rewriter_init(&r->rewriter, r->req, log->directory, log->max_batch_bytes,
                  log_segment_of_index(log, r->next_index));
    r->run_segments = 1;
    r->run_written_bytes = 0;
    r->run_timestamp_ms = -1;
    request_step(r);
}

/* ---- starting ---- */

static bool is_rewritable(const struct log *log, const struct segment *s, uint64_t limit_index)
{
    return s != log_active(log) && s->end.index - 1 <= limit_index && s->end.index - 1 <= log->written_index;
}

int64_t log_rewritable_offset(const struct log *log, uint64_t limit_index)
{
    LIST_FOR_EACH (node, &log->segments) {
        const struct segment *s = LIST_ITEM(node, struct segment, node);
        if (!is_rewritable(log, s, limit_index))
            return s->header.base_offset;
    }
    return log->end.offset;
}

void log_seal_below(struct log *log, int64_t offset)
{
    const struct segment *s = log_active(log);

    if (log_writable(log) != 0 || log_is_blocked(log) || s == NULL || segment_is_empty(s) ||
        s->header.base_offset >= offset)
        return;
    log_start_segment(log);
    log_schedule(log);
}

uint64_t log_patch_count(const struct log *log)
{
    return log->holes.patch_count;
}

static void select_segments(struct rewrite *r)
{
    const struct log_rewrite_req *req = r->req;

    LIST_FOR_EACH (node, &r->log->segments) {
        const struct segment *s = LIST_ITEM(node, struct segment, node);
        if (!is_rewritable(r->log, s, req->limit_index) || s->header.base_offset >= req->below_offset)
            return;
        if (r->next_index == 0)
            r->next_index = s->header.base_index;
        r->end_index = s->end.index;
    }
}

static void on_start(struct env_task *task)
{
    begin_run(container_of(task, struct rewrite, start_task));
}

void log_rewrite(struct log *log, struct log_rewrite_req *req,
                 void (*cb)(struct log_rewrite_req *req, int status))
{
    struct rewrite *r = memory_zalloc(sizeof(*r));

    ASSERT(log->rewrite == NULL && !log->closing);
    r->log = log;
    r->req = req;
    req->cb = cb;
    req->private_ = log->rewrite = r;
    req->read_bytes = req->written_bytes = 0;
    select_segments(r);
    log_read_begun(log);
    env_defer(log->options.env, &r->start_task, on_start);
}
