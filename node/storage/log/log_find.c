/* Finds the offset for a timestamp. */
#include "node/base/assert.h"
#include "node/env/decode_pool.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { FIND_MAX_TIMESTAMP = -3 };

/* A timestamp search, which runs one job per segment. A search for the greatest timestamp first determines
 * its value, from each segment's maximum and from a header scan of the segments at the ends of the range. */
struct find {
    struct decode_job job;
    struct read_plan plan;
    struct log_wait wait;
    struct log_find_req *req;
    bool measuring; /* True while determining the greatest timestamp, before searching for its record. */
    bool scans_tail; /* True during the first of the two scans that measure a segment. */
    int64_t target_ms;
    int64_t from_offset; /* The requested offset or the log start offset, whichever is greater. */
    int64_t next_offset; /* Segments before this offset have been searched. */
    int64_t greatest_ms;
    struct log_position stopped;
    bool seeks_from_offset; /* The index file may have an entry between the plan's start and `from_offset`. */
};

static void find_finish(struct find *f, int status)
{
    struct log_find_req *req = f->req;
    struct log *log = req->log;

    free(f);
    req->private_ = NULL;
    req->cb(req, status);
    log_read_ended(log);
}

/* ---- on the worker ---- */

static void find_take(struct find *f, int64_t offset, int64_t timestamp_ms)
{
    f->req->offset = offset < f->req->limit_offset ? offset : -1;
    f->req->timestamp_ms = f->req->offset < 0 ? -1 : timestamp_ms;
}

/* Searches the records of one batch. Returns 1 if a record was found, or 0 if all matching records are
 * deleted.
 *
 * This layer does not validate records. If they are unreadable, or all older than the header's maximum
 * timestamp, the search stops and reports the batch's first offset. */
static int find_in_batch(struct find *f, const unsigned char *bytes, const struct batch_header *header)
{
    struct batch_reader reader;
    struct record record;
    bool found = false;
    int result = batch_reader_init(&reader, bytes, header->size, decode_job_limit(&f->job, BATCH_MAX_SIZE));

    if (decode_job_exceeded(&f->job, result))
        return 1;
    while (result >= 0 && !found && (result = batch_reader_next(&reader, &record)) == 1)
        found = record.timestamp_ms >= f->target_ms && record.offset >= f->from_offset;
    bool cut = result == 0 && (header->base_offset < f->from_offset || batch_is_thinned(header));
    if (found)
        find_take(f, record.offset, record.timestamp_ms);
    else if (!cut)
        find_take(f, header->base_offset > f->from_offset ? header->base_offset : f->from_offset,
                  header->max_timestamp_ms);
    batch_reader_close(&reader);
    return found || !cut;
}

static void find_note(struct find *f, int64_t timestamp_ms)
{
    if (timestamp_ms > f->greatest_ms)
        f->greatest_ms = timestamp_ms;
}

/* Finds the greatest timestamp in a batch that is partly outside the range. The maximum in the header may
 * belong to a record there. */
static int find_measure_batch(struct find *f, const unsigned char *bytes, const struct batch_header *header)
{
    struct batch_reader reader;
    struct record record;
    int result = batch_reader_init(&reader, bytes, header->size, decode_job_limit(&f->job, BATCH_MAX_SIZE));

    if (decode_job_exceeded(&f->job, result))
        return 1;
    while (result >= 0 && (result = batch_reader_next(&reader, &record)) == 1)
        if (record.offset >= f->from_offset && record.offset < f->req->limit_offset &&
            record.timestamp_ms <= header->max_timestamp_ms)
            find_note(f, record.timestamp_ms);
    if (result < 0)
        find_note(f, header->max_timestamp_ms);
    batch_reader_close(&reader);
    return 0;
}

/* Reads and searches the records of the batch at `position`. Returns 1 if a record was found, 0 if not, or an
 * error. */
static int find_read_batch(struct find *f, const struct batch_header *header, uint64_t position)
{
    unsigned char *bytes = memory_alloc(header->size);
    ssize_t n = env_file_read(f->plan.file, bytes, header->size, position);
    int result = n < 0 ? (int)n : ERR_CORRUPT;

    if (n == (ssize_t)header->size && batch_crc_ok(bytes, header))
        result = f->measuring ? find_measure_batch(f, bytes, header) : find_in_batch(f, bytes, header);
    free(bytes);
    return result;
}

/* Processes one batch header. Returns 1 if the search is complete, 0 to continue, or an error. */
static int find_visit(struct find *f, const struct batch_header *header, const struct log_position *after)
{
    if (header->base_offset >= f->req->limit_offset && !batch_is_control(header))
        return 1;
    if (batch_is_control(header) || header->record_count == 0 || after->offset <= f->from_offset)
        return 0;
    if (!f->measuring && header->max_timestamp_ms < f->target_ms)
        return 0;
    if (f->measuring && header->base_offset >= f->from_offset && after->offset <= f->req->limit_offset) {
        find_note(f, header->max_timestamp_ms);
        return 0;
    }
    return find_read_batch(f, header, after->position - header->size);
}

/* Scans the batch headers of one segment. Returns 0 or an error. [worker] */
static int find_in_segment(void *data)
{
    struct find *f = data;
    struct batch_header header;
    struct walker w;
    int result;

    f->stopped = f->plan.from;
    walker_init(&w, f->plan.file, &f->plan.from, f->plan.end, f->plan.log->max_batch_bytes, false);
    while ((result = walker_next(&w, &header, NULL)) == 1 && (result = find_visit(f, &header, &w.at)) == 0)
        f->stopped = w.at;
    walker_close(&w);
    return result < 0 ? result : 0;
}

static void find_work(struct decode_job *job)
{
    struct find *f = container_of(job, struct find, job);

    if (f->seeks_from_offset) {
        struct index_span span = {.from = f->plan.from};
        segment_search_index(f->plan.segment, f->plan.log->directory,
                             (struct index_key){KEY_OFFSET, f->from_offset}, f->plan.end, &span);
        f->plan.from = span.from;
    }
    f->stopped = f->plan.from;
    log_run_read(&f->plan, find_in_segment, f);
}

/* ---- on the loop ---- */

static void find_measure(struct find *f);
static void find_search(struct find *f);

static bool find_over(const struct find *f)
{
    return f->plan.status != 0 || f->req->offset >= 0 || f->next_offset >= f->req->limit_offset;
}

static void find_done(struct decode_job *job)
{
    struct find *f = container_of(job, struct find, job);
    struct log *log = f->plan.log;
    bool again = log_read_should_retry(&f->plan, &f->stopped);

    if (again)
        f->req->offset = f->req->timestamp_ms = -1;
    else if (!f->scans_tail)
        f->next_offset = f->plan.segment->end.offset;
    segment_unref(f->plan.segment);
    if (log->closing) {
        find_finish(f, ERR_CANCELED);
    } else if (again && log_wait_patched(log, &f->wait)) {
        return;
    } else if (f->measuring && (again || f->plan.status == 0)) {
        find_measure(f);
    } else if (!again && find_over(f)) {
        find_finish(f, f->plan.status);
    } else {
        find_search(f);
    }
}

/* Scans from the key or from `from_offset`, whichever is later. */
static void find_run(struct find *f, struct segment *s, struct index_key key)
{
    struct log *log = f->req->log;

    log_plan_read(log, &f->plan, s, key);
    struct index_span span = {.from = f->plan.from};
    f->seeks_from_offset =
        span.from.offset < f->from_offset &&
        !segment_index_narrow(&s->index, (struct index_key){KEY_OFFSET, f->from_offset}, &span);
    f->plan.from = span.from;
    decode_job_start_reading(log->options.env, &f->job, f->req->owner, find_work, find_done);
}

static bool find_candidate(const struct find *f, const struct segment *s)
{
    return s->end.offset > f->next_offset && s->end.offset > s->header.base_offset &&
           s->header.base_offset < f->req->limit_offset && s->end.max_timestamp_ms >= f->target_ms &&
           s->written > 0;
}

static void find_search(struct find *f)
{
    struct log *log = f->req->log;

    LIST_FOR_EACH (node, &log->segments) {
        struct segment *s = LIST_ITEM(node, struct segment, node);
        if (find_candidate(f, s)) {
            find_run(f, s, (struct index_key){KEY_TIMESTAMP, f->target_ms});
            return;
        }
    }
    find_finish(f, 0);
}

static bool find_is_inside(const struct find *f, const struct segment *s)
{
    return s->header.base_offset >= f->from_offset && s->end.offset <= f->req->limit_offset;
}

/* Determines the greatest timestamp. Segments entirely inside the range supply their stored maximum, and
 * those at its ends are scanned twice: first the last records, which are usually the newest, and then all
 * from the first one that is newer. The index has running maxima, so if that record is deleted, the second
 * scan covers the rest of the segment. */
static void find_measure(struct find *f)
{
    LIST_FOR_EACH (node, &f->req->log->segments) {
        struct segment *s = LIST_ITEM(node, struct segment, node);
        if (s->end.offset <= f->next_offset || s->header.base_offset >= f->req->limit_offset)
            continue;
        if (!find_is_inside(f, s) && s->written > 0) {
            f->scans_tail = !f->scans_tail;
            find_run(f, s,
                     f->scans_tail
                         ? (struct index_key){KEY_OFFSET, f->req->limit_offset - 1}
                         : (struct index_key){KEY_TIMESTAMP, f->greatest_ms + (f->greatest_ms < INT64_MAX)});
            return;
        }
        find_note(f, s->end.max_timestamp_ms);
        f->next_offset = s->end.offset;
    }
    f->measuring = f->scans_tail = false;
    f->target_ms = f->greatest_ms;
    f->next_offset = f->from_offset;
    find_search(f);
}

static void find_start(struct find *f)
{
    int64_t start = f->req->log->start_offset;
    f->from_offset = f->req->from_offset > start ? f->req->from_offset : start;
    f->next_offset = f->from_offset;
    f->greatest_ms = -1;
    f->target_ms = f->req->target_ms;
    f->measuring = f->target_ms == FIND_MAX_TIMESTAMP;
    if (f->measuring)
        find_measure(f);
    else
        find_search(f);
}

static void find_ready(struct log_wait *wait, int status)
{
    struct find *f = container_of(wait, struct find, wait);

    if (status != 0)
        find_finish(f, status);
    else
        find_start(f);
}

int log_find_timestamp(struct log *log, struct log_find_req *req, int64_t target_ms, int64_t from_offset,
                       int64_t limit_offset, void (*cb)(struct log_find_req *req, int status))
{
    if (log->closing)
        return ERR_CANCELED;
    struct find *f = memory_zalloc(sizeof(*f));
    req->cb = cb;
    req->log = log;
    req->target_ms = target_ms;
    req->from_offset = from_offset;
    req->limit_offset = limit_offset;
    req->offset = -1;
    req->timestamp_ms = -1;
    req->private_ = f;
    f->req = req;
    f->wait.ready = find_ready;
    log_read_begun(log);
    /* A search reads only files, so it waits until all submitted entries are written. */
    log_wait_written(log, &f->wait, log_last_index(log));
    return 0;
}
