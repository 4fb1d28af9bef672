/* Reads data batches by offset, from the tail cache or a segment file.
 *
 * A read of a file allocates only what its permit covers (read_permits.h). If the first batch is larger, the
 * worker reports its size, and the read continues there with a new permit. */
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/env/decode_pool.h"
#include "node/env/read_permits.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/segment/fragment.h"
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum {
    READ_MIN_BYTES = 4096,
    PERMIT_MIN_BYTES = 64 * 1024, /* Saves most reads of a single batch the second permit. */
};

/* ---- reading from the tail cache ---- */

/* Adds the bytes to the result, merging adjacent slices of one buffer. Returns false if the result is
 * full. */
static bool read_add_slice(struct log_read_req *req, const struct slice *bytes)
{
    struct slice *last = req->n > 0 ? &req->slices[req->n - 1] : NULL;

    if (last != NULL && last->owner == bytes->owner && last->data + last->size == bytes->data) {
        last->size += bytes->size;
    } else {
        if (req->n == LOG_READ_MAX_SLICES)
            return false;
        req->slices[req->n++] = slice_ref(*bytes);
    }
    req->size += bytes->size;
    return true;
}

static void log_read_tail(struct log *log, struct log_read_req *req, size_t position)
{
    for (; position < log->tail.count && req->next_offset < req->limit_offset; position++) {
        const struct tail_entry *e = tail_at(&log->tail, position);
        if (e->next_offset == e->at.offset)
            continue; /* Skip control batches. */
        if (e->next_offset > req->limit_offset ||
            (req->size > 0 && req->size + e->bytes.size > req->max_bytes) || !read_add_slice(req, &e->bytes))
            return;
        req->next_offset = e->next_offset;
    }
}

/* ---- reading from a file ---- */

struct file_read {
    struct decode_job job;
    struct read_plan plan;
    struct log_read_req *req;
    struct buf *buf;
    /* The result is the range of `size` bytes at `from` in the buffer. */
    size_t from;
    size_t size;
    bool needs_disk;
    struct read_permit permit;
    size_t permitted_bytes;
    size_t needed_bytes;         /* Size of the batch at `stopped` if it exceeds the permit, or 0. */
    size_t first_bytes;          /* The `needed_bytes` of the run that this one continues, or 0. */
    struct log_position stopped; /* Log position after the last batch that was consumed. */
    struct log_position resume;  /* Log position at which the next sequential read begins. */
    /* The requested offset, or a later one if compaction has removed all records in between. */
    int64_t offset;
    uint64_t skipped_term; /* Term of the last of those records. */
    struct index_key deferred_key; /* A search of the index file that a cursor normally saves. */
    struct log_wait wait;
    struct log_fragment fragment; /* Its count becomes 0 if the file does not have it. */
};

void log_plan_read(struct log *log, struct read_plan *plan, struct segment *s, struct index_key key)
{
    struct index_span span = {segment_begin(s), s->end};

    plan->log = log;
    plan->key = segment_index_narrow(&s->index, key, &span) ? (struct index_key){0} : key;
    plan->from = span.from;
    plan->end = s->written;
    plan->generation = log->generation;
    plan->place = s->place;
    plan->holes = PLAN_IGNORES_HOLES;
    plan->status = 0;
    plan->segment = segment_ref(s);
}

void log_plan_intact_read(struct log *log, struct read_plan *plan, struct segment *s, struct index_key key)
{
    log_plan_read(log, plan, s, key);
    struct index_span span = {plan->from, {.position = plan->end}};
    plan->holes = log_avoid_holes(log, s, key, &span) ? PLAN_BETWEEN_HOLES : PLAN_IN_HOLE;
    if (plan->holes == PLAN_BETWEEN_HOLES) {
        plan->from = span.from;
        plan->end = span.to.position;
    }
}

void log_run_read(struct read_plan *plan, int (*read)(void *data), void *data)
{
    struct index_span span = {.from = plan->from};

    if (plan->holes == PLAN_IN_HOLE) {
        plan->status = ERR_CORRUPT;
        return;
    }
    if (plan->key.kind != KEY_NONE)
        segment_search_index(plan->segment, plan->log->directory, plan->key, plan->end, &span);
    plan->from = span.from;
    plan->status = segment_file_open_reader(plan->segment, plan->place, plan->log->directory, &plan->file);
    if (plan->status == 0) {
        plan->status = read(data);
        env_file_close(plan->log->options.env, plan->file);
    }
    plan->file = NULL;
}

/* Moves `at` to the batch that contains the requested offset. [worker] */
static int file_read_seek(struct file_read *f, struct log_position *at)
{
    struct walker w;

    if (at->offset == f->offset)
        return 0;
    walker_init(&w, f->plan.file, at, f->plan.end, f->plan.log->max_batch_bytes, false);
    int found = walker_seek_offset(&w, f->offset);
    *at = w.at;
    walker_close(&w);
    return found == 1 ? 0 : found == 0 ? ERR_CORRUPT : found;
}

/* Adds the batch at `at` in the buffer to the result. Returns false if the result is full. A batch that
 * follows a control batch is moved over it, so that any number of them still yields one slice. [worker] */
static bool file_read_add(struct file_read *f, const struct batch_header *header, size_t at)
{
    if (f->size == 0)
        f->from = at;
    else if (f->size + header->size > f->req->max_bytes)
        return false;
    if (f->from + f->size != at)
        memmove(f->buf->data + f->from + f->size, f->buf->data + at, header->size);
    f->size += header->size;
    return true;
}

/* Returns false if the batch certainly has no record at or after `offset`. [worker] */
static bool has_record_from(struct file_read *f, const struct batch_header *header,
                            const unsigned char *batch)
{
    const int64_t offset = f->offset;
    struct batch_reader reader;
    struct record record;

    if (!batch_is_thinned(header) ||
        (header->record_count > 0 && header->record_count > offset - header->base_offset))
        return true;
    int result = batch_reader_init(&reader, batch, header->size, decode_job_limit(&f->job, BATCH_MAX_SIZE));
    if (decode_job_exceeded(&f->job, result))
        return true; /* The read is repeated. */
    while (result >= 0 && (result = batch_reader_next(&reader, &record)) == 1 && record.offset < offset)
        ;
    batch_reader_close(&reader);
    return header->record_count > 0 && result != 0;
}

/* Consumes the batch at `from` in the buffer, which ends at `after`. Returns false if the read ends before
 * it. Some Kafka clients stall on a response that has only older records, so such batches are skipped.
 * [worker] */
static bool file_read_consume(struct file_read *f, const struct batch_header *header, size_t from,
                              const struct log_position *after)
{
    const int64_t limit = f->req->limit_offset;

    if (batch_is_served(header) && (f->size > 0 || has_record_from(f, header, f->buf->data + from))) {
        if (after->offset > limit || !file_read_add(f, header, from))
            return false;
        f->resume = *after;
    } else if (f->size == 0 && after->offset > f->offset) {
        f->offset = after->offset < limit ? after->offset : limit;
        f->skipped_term = after->term;
        return f->offset < limit;
    } else if (after->offset == f->resume.offset) {
        f->resume = *after;
    }
    return true;
}

/* Adds the batches in the buffer to the result. If the buffer ends before the first data batch does, sets
 * `need` to the size of the incomplete batch, and otherwise to 0. Returns 0 or an error. [worker] */
static int file_read_take(struct file_read *f, size_t available, size_t *need)
{
    struct log_position at = f->stopped;
    uint64_t start = at.position;
    struct batch_header header;

    *need = 0;
    for (;;) {
        size_t from = (size_t)(at.position - start);
        int result = log_position_advance(&at, f->buf->data + from, available - from,
                                          f->plan.log->max_batch_bytes, true, &header);
        if (result == LOG_POSITION_NEED_MORE && f->size == 0 && start + available < f->plan.end)
            *need = header.size;
        if (result != LOG_POSITION_ADVANCED)
            return result == LOG_POSITION_NEED_MORE ? 0 : result;
        if (!file_read_consume(f, &header, from, &at))
            return 0;
        f->stopped = at;
    }
}

static size_t file_read_at_most(const struct file_read *f, const struct log_position *from, size_t size)
{
    uint64_t left = f->plan.end - from->position;

    return size < left ? size : (size_t)left;
}

static size_t file_read_size(const struct log_read_req *req)
{
    return req->max_bytes < READ_MIN_BYTES ? READ_MIN_BYTES : req->max_bytes;
}

/* Reads `size` bytes into the buffer, growing it if necessary. [worker] */
static int file_read_fill(struct file_read *f, size_t size)
{
    if (size > f->buf->capacity) {
        buf_unref(f->buf);
        f->buf = buf_create(size);
    }
    ssize_t n = env_file_read(f->plan.file, f->buf->data, size, f->stopped.position);
    if (n < 0)
        return (int)n;
    return (size_t)n < size ? ERR_CORRUPT : 0; /* A short read means that written data is missing. */
}

/* Skips the rest of a run of control batches that follows the cursor. [worker] */
static void file_read_skip_run(struct file_read *f)
{
    struct index_span span = {.from = f->stopped};

    if (f->deferred_key.kind == KEY_NONE || f->stopped.position == f->plan.from.position)
        return;
    segment_search_index(f->plan.segment, f->plan.log->directory, f->deferred_key, f->plan.end, &span);
    f->stopped = f->resume = span.from;
    f->deferred_key.kind = KEY_NONE;
}

/* Reads until the result has a data batch or no more can be returned. [worker] */
static int file_read_batches(struct file_read *f)
{
    const size_t usual = file_read_size(f->req);
    size_t need = max_size(usual, f->first_bytes);

    while (need > 0 && !f->job.needs_more) {
        if (file_read_at_most(f, &f->stopped, need) > f->permitted_bytes) {
            f->needed_bytes = need;
            return 0;
        }
        file_read_skip_run(f);
        size_t size = file_read_at_most(f, &f->stopped, need > usual ? need : usual);
        int status = file_read_fill(f, size);
        if (status != 0)
            return status;
        status = file_read_take(f, size, &need);
        if (status != 0)
            return status;
    }
    return 0;
}

/* Replaces the records of `batch` with the first bytes of the stored batch's records. [worker] */
static void misplace_fragment(const struct file_read *f, unsigned char *batch)
{
    struct batch_header h;

    batch_header_decode(batch, BATCH_HEADER_SIZE, BATCH_MAX_SIZE, &h);
    (void)env_file_read(f->plan.file, batch + BATCH_HEADER_SIZE, f->fragment.size,
                        f->stopped.position + BATCH_HEADER_SIZE);
    batch_seal(batch, &h);
}

/* Returns true if the result is the requested fragment. [worker] */
static bool file_read_fragment(struct file_read *f)
{
    struct buf *buf =
        f->fragment.count > 0 ? log_fragment_read(&f->fragment, f->plan.file, f->stopped.position) : NULL;

    if (buf == NULL) {
        f->fragment.count = 0;
        return false;
    }
    if (env_sabotaged(f->plan.segment->env, SABOTAGE_FRAGMENT_MISPLACED))
        misplace_fragment(f, buf->data);
    buf_unref(f->buf);
    f->buf = buf;
    f->from = 0;
    f->size = BATCH_HEADER_SIZE + f->fragment.size;
    f->resume.offset = f->fragment.offset + f->fragment.count;
    return true;
}

/* Performs the read, unless it is restricted to the page cache and would miss. [worker] */
static int file_read_segment(void *data)
{
    struct file_read *f = data;
    size_t size = file_read_at_most(f, &f->plan.from, file_read_size(f->req));

    if (f->first_bytes > 0)
        return file_read_batches(f);
    f->needs_disk = f->req->cached_only && !env_file_is_cached(f->plan.file, f->plan.from.position, size);
    if (f->needs_disk)
        return 0;
    int status = file_read_seek(f, &f->plan.from);

    f->stopped = f->resume = f->plan.from;
    return status != 0 || file_read_fragment(f) ? status : file_read_batches(f);
}

static void file_read_work(struct decode_job *job)
{
    struct file_read *f = container_of(job, struct file_read, job);
    const int64_t offset = f->offset;

    f->needed_bytes = 0;
    f->stopped = f->resume = f->plan.from;
    log_run_read(&f->plan, file_read_segment, f);
    if (job->needs_more) {
        f->offset = offset;
        f->size = 0;
    }
}

/* Returns an unused cursor, a new one or, at the limit, the least recently used one. */
static struct log_cursor *log_spare_cursor(struct log *log)
{
    struct log_cursor *oldest = NULL;

    for (unsigned i = 0; i < log->cursor_count; i++)
        if (oldest == NULL || log->cursors[i].used < oldest->used)
            oldest = &log->cursors[i];
    if (oldest != NULL && (oldest->segment == NULL ||
                           !limit_admits(log->options.env, LIMIT_READ_CURSORS, log->cursor_count + 1)))
        return oldest;
    log->cursors = memory_realloc(log->cursors, (log->cursor_count + 1) * sizeof(*log->cursors));
    log->cursors[log->cursor_count] = (struct log_cursor){0};
    return &log->cursors[log->cursor_count++];
}

static void log_store_cursor(struct log *log, struct segment *s, const struct log_position *at)
{
    struct log_cursor *c = log_spare_cursor(log);

    if (c->segment != NULL)
        segment_unref(c->segment);
    *c = (struct log_cursor){segment_ref(s), *at, ++log->cursor_clock};
}

/* Removes the cursor for this offset and returns true if there was one. The read stores a new cursor when it
 * completes. */
static bool log_take_cursor(struct log *log, const struct segment *s, int64_t offset, struct log_position *at)
{
    for (unsigned i = 0; i < log->cursor_count; i++) {
        struct log_cursor *c = &log->cursors[i];
        if (c->segment != s || c->at.offset != offset || c->at.position >= s->written)
            continue;
        *at = c->at;
        segment_unref(c->segment);
        *c = (struct log_cursor){0};
        return true;
    }
    return false;
}

static void file_read_deliver(struct file_read *f)
{
    struct log_read_req *req = f->req;

    req->size = f->size;
    req->needs_disk = f->needs_disk;
    req->needed_bytes = f->needed_bytes;
    if (f->size > 0) {
        req->slices[req->n++] = slice_of(f->buf, f->buf->data + f->from, f->size);
        req->next_offset = f->resume.offset;
    }
    /* After a cache miss, restore the cursor that this read consumed, because the retry needs it. */
    if ((f->size > 0 || f->needs_disk) && f->fragment.count == 0 &&
        f->plan.generation == f->plan.log->generation)
        log_store_cursor(f->plan.log, f->plan.segment, &f->resume);
}

static void file_read_finish(struct file_read *f, int status)
{
    struct log_read_req *req = f->req;
    struct log *log = req->log;

    free(f);
    req->private_ = NULL;
    req->cb(req, status);
    log_read_ended(log);
}

/* Returns a batch without records that spans the skipped offsets, or as many of them as a batch can. */
static void file_read_deliver_skipped(struct file_read *f)
{
    struct log_read_req *req = f->req;
    unsigned char batch[BATCH_HEADER_SIZE];

    batch_empty_encode(batch, req->offset, f->offset, (int32_t)f->skipped_term);
    req->slices[req->n++] = slice_copy(batch, sizeof(batch));
    req->size = sizeof(batch);
    req->next_offset = f->offset;
}

static void file_read_succeed(struct file_read *f)
{
    if (f->req->n == 0 && !f->req->needs_disk && f->req->needed_bytes == 0 && f->offset > f->req->offset)
        file_read_deliver_skipped(f);
    file_read_finish(f, 0);
}

static void file_read_start(struct file_read *f);
static void file_read_submit(struct file_read *f, size_t first_bytes);

/* Evaluates the request again, from f->offset on. */
static void file_read_continue(struct file_read *f)
{
    struct log_read_req *req = f->req;
    struct log *log = req->log;
    size_t position = tail_position_of_offset(&log->tail, f->offset);

    if (f->offset < log->start_offset || f->offset > log->end.offset) {
        file_read_finish(f, ERR_OFFSET_OUT_OF_RANGE);
    } else if (f->offset == log->end.offset || position < log->tail.count) {
        log_read_tail(log, req, position);
        file_read_succeed(f);
    } else {
        file_read_start(f);
    }
}

static void file_read_drop_buffer(struct file_read *f)
{
    buf_unref(f->buf);
    f->buf = NULL;
}

static void file_read_done(struct decode_job *job)
{
    struct file_read *f = container_of(job, struct file_read, job);
    struct log_read_req *req = f->req;
    int status = req->log->closing ? ERR_CANCELED : f->plan.status;
    bool again = log_read_should_retry(&f->plan, &f->stopped);
    bool is_exhausted = status == 0 && f->size == 0 && f->stopped.position == f->plan.end;

    read_permit_release(req->log->options.env, &f->permit);
    if (!again && status == 0 && f->needed_bytes > 0 &&
        (req->batch_limit_bytes == 0 || f->needed_bytes <= req->batch_limit_bytes)) {
        f->plan.from = f->stopped;
        f->plan.key.kind = KEY_NONE;
        file_read_submit(f, f->needed_bytes);
        return;
    }
    if (again)
        f->offset = req->offset;
    else if (status == 0)
        file_read_deliver(f);
    file_read_drop_buffer(f);
    segment_unref(f->plan.segment);
    if (again && log_wait_patched(req->log, &f->wait))
        return;
    if (again || is_exhausted)
        file_read_continue(f);
    else if (status == 0)
        file_read_succeed(f);
    else
        file_read_finish(f, status);
}

static size_t file_read_buffer_bytes(const struct file_read *f)
{
    return file_read_at_most(f, &f->plan.from, max_size(file_read_size(f->req), f->first_bytes));
}

static void file_read_permitted(struct read_permit *permit)
{
    struct file_read *f = container_of(permit, struct file_read, permit);

    f->buf = buf_create(file_read_buffer_bytes(f));
    decode_job_start_reading(f->req->log->options.env, &f->job, f->req->owner, file_read_work,
                             file_read_done);
}

static void file_read_submit(struct file_read *f, size_t first_bytes)
{
    struct env *env = f->req->log->options.env;
    const size_t min_bytes = env_threshold(env, THRESHOLD_DECODE_JOB, PERMIT_MIN_BYTES, READ_MIN_BYTES);

    file_read_drop_buffer(f);
    f->size = 0;
    f->first_bytes = first_bytes;
    f->permitted_bytes = max_size(file_read_buffer_bytes(f) + f->fragment.size, min_bytes);
    read_permit_acquire(env, &f->permit, f->req->owner, f->permitted_bytes, file_read_permitted);
}

static void file_read_ready(struct log_wait *wait, int status)
{
    struct file_read *f = container_of(wait, struct file_read, wait);

    if (status != 0)
        file_read_finish(f, status);
    else
        file_read_continue(f);
}

static void file_read_start(struct file_read *f)
{
    struct log *log = f->req->log;
    struct segment *s = log_segment_of_offset(log, f->offset);
    struct log_position cursor;

    /* Only a gap, a skip or a thinned batch can be neither written nor readable in the cache. */
    if (f->offset >= log_position_after(log, log->written_index).offset) {
        log_wait_written(log, &f->wait, log->written_index + 1);
        return;
    }
    ASSERT(s != NULL && s->written > 0);
    log_plan_intact_read(log, &f->plan, s, (struct index_key){KEY_OFFSET, f->offset});
    f->deferred_key.kind = KEY_NONE;
    /* An index entry can be closer than the cursor, if a long run of control batches follows the cursor. */
    if (log_take_cursor(log, s, f->offset, &cursor) && cursor.position > f->plan.from.position)
        f->plan.from = cursor;
    if (f->plan.from.offset == f->offset) {
        f->deferred_key = f->plan.key;
        f->plan.key.kind = KEY_NONE;
    }
    file_read_submit(f, 0);
}

bool log_is_cached(const struct log *log, int64_t offset)
{
    return tail_position_of_offset(&log->tail, offset) < log->tail.count;
}

static int read_start(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
                      size_t max_bytes, const struct log_fragment *fragment,
                      void (*cb)(struct log_read_req *req, int status))
{
    if (log->closing)
        return ERR_CANCELED;
    if (offset < log->start_offset || offset > log->end.offset)
        return ERR_OFFSET_OUT_OF_RANGE;
    req->cb = cb;
    req->log = log;
    req->offset = offset;
    req->limit_offset = limit_offset;
    req->max_bytes = max_bytes;
    req->size = 0;
    req->n = 0;
    req->needs_disk = false;
    req->needed_bytes = 0;
    req->next_offset = offset;
    if (offset >= limit_offset || offset == log->end.offset)
        return 1;
    log_note_read(log, offset);
    size_t position = tail_position_of_offset(&log->tail, offset);
    if (position < log->tail.count) {
        log_read_tail(log, req, position);
        return 1;
    }
    struct file_read *f = memory_zalloc(sizeof(*f));
    f->req = req;
    f->wait.ready = file_read_ready;
    f->offset = offset;
    if (fragment != NULL)
        f->fragment = *fragment;
    req->private_ = f;
    log_read_begun(log);
    file_read_start(f);
    return 0;
}

int log_read(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
             size_t max_bytes, void (*cb)(struct log_read_req *req, int status))
{
    req->cached_only = false;
    return read_start(log, req, offset, limit_offset, max_bytes, NULL, cb);
}

int log_read_cached(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
                    size_t max_bytes, void (*cb)(struct log_read_req *req, int status))
{
    req->cached_only = true;
    return read_start(log, req, offset, limit_offset, max_bytes, NULL, cb);
}

int log_read_fragment(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
                      const struct log_fragment *fragment, void (*cb)(struct log_read_req *req, int status))
{
    req->cached_only = false;
    return read_start(log, req, offset, limit_offset, 1, fragment, cb);
}
