/* Reads raw batches by Raft index, for replica catch-up. */
#include "node/base/assert.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct range_read {
    struct read_plan plan;
    struct log_wait wait;
    struct env_task task;
    struct log_range_req *req;
    struct buf *buf;
    struct log_position first;   /* Log position before the first batch returned. */
    struct log_position stopped; /* Log position after the last batch returned. */
};

static void range_finish(struct range_read *r, int status)
{
    struct log_range_req *req = r->req;
    struct log *log = req->log;

    buf_unref(r->buf);
    free(r);
    req->private_ = NULL;
    req->cb(req, status);
    log_read_ended(log);
}

/* Advances over the complete batches in the buffer. If not even the first one fits, sets `need` to its size.
 * Returns 0 or an error. [worker] */
static int range_take(struct range_read *r, size_t available, size_t *need)
{
    struct batch_header header;

    *need = 0;
    while (r->stopped.index <= r->req->to_index) {
        size_t from = (size_t)(r->stopped.position - r->first.position);
        int result = log_position_advance(&r->stopped, r->buf->data + from, available - from,
                                          r->plan.log->max_batch_bytes, true, &header);
        if (result == LOG_POSITION_NEED_MORE && from == 0)
            *need = header.size;
        if (result != LOG_POSITION_ADVANCED)
            return result == LOG_POSITION_NEED_MORE ? 0 : result;
    }
    return 0;
}

static size_t range_size(const struct log_range_req *req)
{
    return req->max_bytes < BATCH_HEADER_SIZE ? BATCH_HEADER_SIZE : req->max_bytes;
}

static size_t range_at_most(const struct range_read *r, const struct log_position *from, size_t size)
{
    uint64_t left = r->plan.end - from->position;

    return size < left ? size : (size_t)left;
}

/* Reads `size` bytes into the buffer, growing it if necessary. [worker] */
static int range_fill(struct range_read *r, size_t size)
{
    if (size > r->buf->capacity) {
        buf_unref(r->buf);
        r->buf = buf_create(size);
    }
    ssize_t n = env_file_read(r->plan.file, r->buf->data, size, r->first.position);
    if (n < 0)
        return (int)n;
    return (size_t)n < size ? ERR_CORRUPT : 0; /* A short read means that written data is missing. */
}

/* Reads the range, retrying with a larger buffer if the first batch does not fit. [worker] */
static int range_read_batches(struct range_read *r)
{
    size_t need = range_size(r->req), have = 0;

    while (need > 0) {
        size_t size = range_at_most(r, &r->first, need);
        if (have > 0 && (size <= have || size < need))
            return ERR_CORRUPT;
        have = size;
        int status = range_fill(r, size);
        if (status == 0)
            status = range_take(r, size, &need);
        if (status != 0)
            return status;
    }
    return 0;
}

/* Seeks to the first requested entry and reads from there. [worker] */
static int range_read_segment(void *data)
{
    struct range_read *r = data;
    struct walker w;

    walker_init(&w, r->plan.file, &r->plan.from, r->plan.end, r->plan.log->max_batch_bytes, false);
    int found = walker_seek_index(&w, r->req->from_index);
    r->first = w.at;
    r->stopped = w.at;
    walker_close(&w);
    return found == 1 ? range_read_batches(r) : found == 0 ? ERR_CORRUPT : found;
}

static void range_work(struct env_work *job)
{
    struct range_read *r = container_of(job, struct log_range_req, job)->private_;

    r->stopped = r->plan.from;
    log_run_read(&r->plan, range_read_segment, r);
}

static void range_deliver(struct range_read *r)
{
    struct log_range_req *req = r->req;

    req->bytes = slice_of(r->buf, r->buf->data, (size_t)(r->stopped.position - r->first.position));
    req->first_index = r->first.index;
    req->last_index = r->stopped.index - 1;
    req->previous_term = r->first.term;
    req->first_offset = r->first.offset;
}

static void range_start(struct range_read *r);

static void range_done(struct env_work *job)
{
    struct range_read *r = container_of(job, struct log_range_req, job)->private_;
    struct log *log = r->plan.log;
    int status = log->closing ? ERR_CANCELED : r->plan.status;
    bool again = log_read_should_retry(&r->plan, &r->stopped);

    if (status == 0 && !again)
        range_deliver(r);
    segment_unref(r->plan.segment);
    if (!again) {
        range_finish(r, status);
        return;
    }
    buf_unref(r->buf);
    r->buf = NULL;
    if (!log_wait_patched(log, &r->wait))
        range_start(r);
}

static void range_copied(struct env_task *task)
{
    struct range_read *r = container_of(task, struct range_read, task);
    int status = r->req->log->closing ? ERR_CANCELED : 0;

    if (status == 0)
        range_deliver(r);
    range_finish(r, status);
}

/* Copies durable entries that are not written yet from the tail cache. A backup would otherwise make every
 * active log write a few bytes, and later sync them. */
static void range_copy_unwritten(struct range_read *r, const struct segment *s)
{
    const struct log_range_req *req = r->req;
    struct log *log = req->log;

    r->first = r->stopped = tail_find(&log->tail, req->from_index)->at;
    while (r->stopped.index <= req->to_index && r->stopped.index <= log->durable_index &&
           r->stopped.index < s->end.index) {
        const struct tail_entry *e = tail_find(&log->tail, r->stopped.index);
        uint64_t size = r->stopped.position - r->first.position;
        if (size > 0 && size + e->bytes.size > req->max_bytes)
            break;
        r->stopped.index = e->next_index;
        r->stopped.position += e->bytes.size;
    }
    r->buf = buf_create((size_t)(r->stopped.position - r->first.position));
    for (uint64_t index = r->first.index; index < r->stopped.index;) {
        const struct tail_entry *e = tail_find(&log->tail, index);
        memcpy(r->buf->data + (e->at.position - r->first.position), e->bytes.data, e->bytes.size);
        index = e->next_index;
    }
    env_defer(log->options.env, &r->task, range_copied);
}

/* Resumes the read after its first entry was written or truncated. */
static void range_ready(struct log_wait *wait, int status)
{
    struct range_read *r = container_of(wait, struct range_read, wait);

    if (status != 0)
        range_finish(r, status);
    else
        range_start(r);
}

static void range_start(struct range_read *r)
{
    struct log_range_req *req = r->req;
    struct log *log = req->log;

    if (req->from_index < log_first_index(log) || req->from_index >= log->end.index) {
        range_finish(r, ERR_NOT_FOUND);
        return;
    }
    struct segment *s = log_segment_of_index(log, req->from_index);
    if (req->from_index > log->written_index) {
        if (req->from_index <= log->durable_index && log->status == 0)
            range_copy_unwritten(r, s);
        else
            log_wait_written(log, &r->wait, req->from_index);
        return;
    }
    log_plan_intact_read(log, &r->plan, s, index_key_of(req->from_index));
    r->buf = buf_create(range_at_most(r, &r->plan.from, range_size(req)));
    env_work(log->options.env, &req->job, range_work, range_done);
}

int log_read_range(struct log *log, struct log_range_req *req, uint64_t from_index, uint64_t to_index,
                   size_t max_bytes, void (*cb)(struct log_range_req *req, int status))
{
    if (log->closing)
        return ERR_CANCELED;
    if (from_index < log_first_index(log) || from_index >= log->end.index || to_index < from_index)
        return ERR_NOT_FOUND;
    struct range_read *r = memory_zalloc(sizeof(*r));
    req->cb = cb;
    req->log = log;
    req->from_index = from_index;
    req->to_index = to_index;
    req->max_bytes = max_bytes;
    req->bytes = slice_none();
    req->private_ = r;
    r->req = req;
    r->wait.ready = range_ready;
    log_read_begun(log);
    range_start(r);
    return 0;
}
