/* Runs the jobs that extend and read a log's trace index; see log_trace.h. */
#include "node/storage/log/log_trace.h"
#include "node/env/decode_pool.h"
#include "node/env/thresholds.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/trace/trace_file.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static size_t block_bytes(const struct log *log)
{
    return env_threshold(log->options.env, THRESHOLD_TRACE_BLOCK, 1024 * 1024, 2048);
}

/* Reading a smaller run costs no more than opening an index. Nearly empty partitions thus have no file. */
static bool is_worth_indexing(const struct log *log, uint64_t bytes)
{
    return bytes >= block_bytes(log) / 16;
}

static struct trace_source source_of(const struct read_plan *plan)
{
    return (struct trace_source){.env = plan->log->options.env,
                                 .directory = plan->log->directory,
                                 .segment = plan->segment,
                                 .batches = plan->file,
                                 .size = plan->end,
                                 .max_batch_bytes = plan->log->max_batch_bytes};
}

/* Returns true if the segment was deleted or replaced. Its name may then belong to another one. */
static bool is_dropped(const struct segment *s)
{
    return list_empty(&s->node);
}

/* ---- extending ---- */

struct extension {
    struct decode_job job;
    struct env_work discard;
    struct read_plan plan;
    struct trace_extent extent;
    uint64_t known_file_bytes; /* Of the segment's extent, when the job started. */
    uint64_t last_index, indexed_bytes;
    size_t block_bytes;
    log_trace_extend_cb cb;
    void *data;
};

static uint64_t backlog_of(const struct log *log, const struct segment *s)
{
    uint64_t bytes = s->written - s->trace.end.position;
    return s->place == SEGMENT_IN_PLACE && s->end.offset > log->start_offset && is_worth_indexing(log, bytes)
               ? bytes
               : 0;
}

uint64_t log_trace_backlog_bytes(const struct log *log)
{
    uint64_t bytes = 0;
    LIST_FOR_EACH (node, &log->segments)
        bytes += backlog_of(log, LIST_ITEM(node, struct segment, node));
    return bytes;
}

/* [worker] */
static int extend_file(void *data)
{
    struct extension *e = data;
    struct trace_source source = source_of(&e->plan);
    source.job = &e->job;
    if (e->extent.file_bytes == 0)
        e->extent = trace_file_read(&source, NULL);
    uint64_t start = e->extent.end.position;
    int status = trace_file_extend(&source, &e->extent, e->last_index, e->block_bytes);
    e->indexed_bytes = e->extent.end.position - start;
    return status;
}

static void extension_work(struct decode_job *job)
{
    struct extension *e = container_of(job, struct extension, job);
    log_run_read(&e->plan, extend_file, e);
}

static void extension_discard(struct env_work *job)
{
    const struct read_plan *plan = &container_of(job, struct extension, discard)->plan;
    segment_remove_trace(plan->segment, plan->log->directory);
}

static void extension_finish(struct env_work *job)
{
    struct extension *e = container_of(job, struct extension, discard);
    struct log *log = e->plan.log;
    log->extends_trace = false;
    segment_unref(e->plan.segment);
    e->cb(e->data, e->plan.status, e->indexed_bytes);
    free(e);
    log_read_ended(log);
}

static void extension_done(struct decode_job *job)
{
    struct extension *e = container_of(job, struct extension, job);
    struct segment *s = e->plan.segment;
    struct env *env = e->plan.log->options.env;
    if (is_dropped(s)) {
        /* The job may have created the file after the segment's files were removed. */
        e->plan.status = 0;
        env_work(env, &e->discard, extension_discard, extension_finish);
        return;
    }
    /* A truncation or a lookup can have invalidated the extent meanwhile. */
    if (e->plan.generation == e->plan.log->generation && s->trace.file_bytes == e->known_file_bytes)
        s->trace = e->extent;
    if (e->indexed_bytes > e->block_bytes)
        env_threshold_exceeded(env, THRESHOLD_TRACE_BLOCK);
    extension_finish(&e->discard);
}

static struct segment *next_to_index(const struct log *log, uint64_t last_index)
{
    LIST_FOR_EACH (node, &log->segments) {
        struct segment *s = LIST_ITEM(node, struct segment, node);
        if (backlog_of(log, s) > 0 && s->header.base_index <= last_index && s->trace.end.index <= last_index)
            return s;
    }
    return NULL;
}

int log_trace_extend(struct log *log, uint64_t last_index, log_trace_extend_cb cb, void *data)
{
    int status = log->closing ? ERR_CANCELED : log_writable(log);
    if (status != 0)
        return status;
    if (log->options.reserve != NULL && disk_reserve_space(log->options.reserve) != DISK_SPACE_OK)
        return ERR_NO_SPACE;
    struct segment *s = next_to_index(log, last_index);
    if (s == NULL)
        return ERR_NOT_FOUND;
    if (log->extends_trace)
        return ERR_IN_USE;

    struct extension *e = memory_alloc(sizeof(*e));
    *e = (struct extension){.extent = s->trace,
                            .known_file_bytes = s->trace.file_bytes,
                            .last_index = last_index,
                            .block_bytes = block_bytes(log),
                            .cb = cb,
                            .data = data};
    log->extends_trace = true;
    log_read_begun(log);
    log_plan_read(log, &e->plan, s, (struct index_key){0});
    decode_job_start_reading(log->options.env, &e->job, TURN_OWNER_NODE, extension_work, extension_done);
    return 0;
}

/* ---- looking up ---- */

struct lookup {
    struct env_work job;
    struct read_plan plan;
    struct trace_probe probe;
    struct trace_extent extent;
    uint64_t known_file_bytes;
    struct log_trace_lookup *req;
    void (*cb)(struct log_trace_lookup *req);
};

static void add_uncovered(struct log_trace_lookup *req, int64_t first)
{
    const struct offset_range range = {first, req->end_offset};
    if (range.first < range.end)
        bytes_append(&req->ranges, &range, sizeof(range));
}

/* [worker] */
static int probe_file(void *data)
{
    struct lookup *l = data;
    const struct trace_source source = source_of(&l->plan);
    l->extent = trace_file_read(&source, &l->probe);
    return 0;
}

static void lookup_work(struct env_work *job)
{
    struct lookup *l = container_of(job, struct lookup, job);
    log_run_read(&l->plan, probe_file, l);
}

static void lookup_done(struct env_work *job)
{
    struct lookup *l = container_of(job, struct lookup, job);
    struct log *log = l->plan.log;
    struct segment *s = l->plan.segment;
    if (l->plan.status != 0 || is_dropped(s)) {
        bytes_close(&l->probe.ranges);
        add_uncovered(l->req, s->header.base_offset);
    } else {
        if (l->extent.file_bytes < l->known_file_bytes)
            s->trace = (struct trace_extent){0}; /* The next extension repairs the file. */
        bytes_close(&l->req->ranges);
        l->req->ranges = l->probe.ranges;
        add_uncovered(l->req, l->extent.end.offset);
    }
    segment_unref(s);
    l->cb(l->req);
    free(l);
    log_read_ended(log);
}

bool log_trace_lookup(struct log *log, struct log_trace_lookup *req, int64_t offset, uint32_t hash,
                      void (*cb)(struct log_trace_lookup *req))
{
    struct segment *s = log_segment_of_offset(log, offset);
    bytes_clear(&req->ranges);
    req->end_offset = s != NULL ? s->end.offset : INT64_MAX;
    if (s == NULL || log->closing || s->place != SEGMENT_IN_PLACE || !is_worth_indexing(log, s->written)) {
        add_uncovered(req, offset);
        return true;
    }
    struct lookup *l = memory_alloc(sizeof(*l));
    *l = (struct lookup){.probe.hash = hash, .known_file_bytes = s->trace.file_bytes, .req = req, .cb = cb};
    log_read_begun(log);
    log_plan_read(log, &l->plan, s, (struct index_key){0});
    env_work(log->options.env, &l->job, lookup_work, lookup_done);
    return false;
}
