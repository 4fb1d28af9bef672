/* Implements the log functions that the broker calls, on the batches of a fake_group. */
#include "node/storage/log/log_aborts.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "tests/unit/partition/helper_fake_group.h"
#include <assert.h>
#include <stdlib.h>

static struct fake_group *of_log(const struct log *log)
{
    return (struct fake_group *)log;
}

struct log_cleaning log_cleaning(const struct log *log)
{
    (void)log;
    return (struct log_cleaning){0};
}

int64_t log_start_offset(const struct log *log)
{
    return of_log(log)->start_offset;
}

uint64_t log_first_index(const struct log *log)
{
    return of_log(log)->deleted + 1;
}
uint64_t log_size_bytes(const struct log *log)
{
    (void)log;
    return 0;
}

int64_t log_retention_offset(const struct log *log, int64_t retention_bytes, int64_t oldest_timestamp_ms,
                             int64_t limit_offset)
{
    struct fake_group *g = of_log(log);
    (void)retention_bytes;
    g->retention_oldest_ms = oldest_timestamp_ms;
    return g->retention_offset < limit_offset ? g->retention_offset : limit_offset;
}

/* These are for kept entries and remote storage, which are tested on real logs. */
void log_truncate_prefix_keeping(struct log *log, int64_t offset, uint64_t limit_index, uint64_t kept_index)
{
    (void)log, (void)offset, (void)limit_index, (void)kept_index;
    abort();
}

uint64_t log_trimmed_segment_end(const struct log *log, int64_t offset)
{
    (void)offset;
    return log_first_index(log);
}

uint64_t log_bytes_from(const struct log *log, int64_t offset)
{
    (void)log, (void)offset;
    return 0;
}

uint64_t log_index_near(const struct log *log, int64_t offset)
{
    (void)offset;
    return log_first_index(log);
}

uint64_t log_bytes_below(const struct log *log, int64_t offset, bool with_active)
{
    const struct fake_group *g = of_log(log);
    return (offset > g->start_offset ? g->sealed_bytes : 0) +
           (with_active && offset >= log_end_offset(log) ? g->active_bytes : 0);
}

void log_configure(struct log *log, uint64_t segment_bytes, uint64_t segment_ms)
{
    (void)segment_ms;
    of_log(log)->configured_segment_bytes = segment_bytes;
}

void log_each_abort(const struct log *log, int64_t from_offset, int64_t to_offset,
                    void (*each)(void *data, const struct log_abort *abort), void *data)
{
    const struct fake_group *g = of_log(log);
    ((struct fake_group *)(uintptr_t)g)->abort_searches++;
    for (unsigned i = g->deleted; i < g->count; i++) {
        const struct fake_batch *b = &g->batches[i];
        struct marker m;
        if (b->header.base_offset >= from_offset && marker_decode(b->bytes.data, b->bytes.size, &m) == 0 &&
            !m.commits && m.first_offset >= 0 && m.first_offset < to_offset)
            each(data, &(struct log_abort){m.producer_id, m.first_offset, b->header.base_offset});
    }
}

static void fill_read(struct fake_group *g, struct log_read_req *req)
{
    for (unsigned i = 0; i < g->count && req->n < LOG_READ_MAX_SLICES; i++) {
        const struct fake_batch *b = &g->batches[i];
        int64_t next = batch_next_offset(&b->header);
        if (next <= req->offset || batch_is_control(&b->header))
            continue;
        if (next > req->limit_offset || (req->n > 0 && req->size + b->bytes.size > req->max_bytes))
            break;
        req->slices[req->n++] = slice_ref(b->bytes);
        req->size += b->bytes.size;
        req->next_offset = next;
    }
}

static void on_read(struct env_task *task)
{
    struct fake_group *g = container_of(task, struct fake_group, read_task);
    while (g->read_count > 0) {
        struct log_read_req *req = g->reads[--g->read_count];
        if (g->read_status == 0)
            fill_read(g, req);
        req->cb(req, g->read_status);
    }
}

void fake_group_release_reads(struct fake_group *g)
{
    on_read(&g->read_task);
}

/* Reads that complete immediately count as served from the tail cache. */
bool log_is_cached(const struct log *log, int64_t offset)
{
    const struct fake_group *g = of_log(log);
    return !g->async_reads && offset >= g->start_offset;
}

static int read_start(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
                      size_t max_bytes, void (*cb)(struct log_read_req *req, int status))
{
    struct fake_group *g = of_log(log);
    if (offset < g->start_offset || offset > log_end_offset(log))
        return ERR_OFFSET_OUT_OF_RANGE;
    req->cb = cb;
    req->size = 0;
    req->n = 0;
    req->next_offset = offset;
    req->offset = offset;
    req->limit_offset = limit_offset;
    req->max_bytes = max_bytes;
    req->needs_disk = req->cached_only && g->is_cold && g->async_reads;
    if (req->needs_disk)
        return 1;
    if (!g->async_reads) {
        fill_read(g, req);
        return 1;
    }
    g->reads[g->read_count++] = req;
    if (!g->hold_reads)
        env_defer(&g->env->env, &g->read_task, on_read);
    return 0;
}

int log_read(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
             size_t max_bytes, void (*cb)(struct log_read_req *req, int status))
{
    req->cached_only = false;
    return read_start(log, req, offset, limit_offset, max_bytes, cb);
}

int log_read_cached(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
                    size_t max_bytes, void (*cb)(struct log_read_req *req, int status))
{
    req->cached_only = true;
    return read_start(log, req, offset, limit_offset, max_bytes, cb);
}

int log_read_fragment(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
                      const struct log_fragment *fragment, void (*cb)(struct log_read_req *req, int status))
{
    (void)fragment;
    return log_read(log, req, offset, limit_offset, 1, cb);
}

uint64_t log_durable_index(const struct log *log)
{
    return of_log(log)->committed;
}

static void on_range(struct env_task *task)
{
    struct fake_group *g = container_of(task, struct fake_group, range_task);
    struct log_range_req *req = g->range;
    struct bytes out;
    bytes_init(&out);
    for (uint64_t i = req->from_index; g->range_status == 0 && i <= req->to_index; i++) {
        const struct slice *batch = &g->batches[i - 1].bytes;
        if (out.size > 0 && out.size + batch->size > req->max_bytes)
            break;
        bytes_append(&out, batch->data, batch->size);
        req->last_index = i;
    }
    req->bytes = out.size > 0 ? slice_copy(out.data, out.size) : slice_none();
    bytes_close(&out);
    g->ranges++;
    g->range = NULL;
    if (g->deletes_range)
        g->deleted = (unsigned)req->from_index;
    req->cb(req, g->range_status);
}

int log_read_range(struct log *log, struct log_range_req *req, uint64_t from_index, uint64_t to_index,
                   size_t max_bytes, void (*cb)(struct log_range_req *req, int status))
{
    struct fake_group *g = of_log(log);
    assert(g->range == NULL && from_index >= 1 && from_index <= to_index && to_index <= g->count);
    req->from_index = from_index;
    req->to_index = to_index;
    req->max_bytes = max_bytes;
    req->cb = cb;
    g->range = req;
    env_defer(&g->env->env, &g->range_task, on_range);
    return 0;
}

/* Searches by timestamp. Unlike the real log, it checks only batch headers and not individual records. */
static void find(const struct fake_group *g, struct log_find_req *req)
{
    req->offset = -1;
    req->timestamp_ms = -1;
    for (unsigned i = 0; i < g->count; i++) {
        const struct batch_header *h = &g->batches[i].header;
        if (batch_next_offset(h) > req->limit_offset)
            return;
        if (batch_next_offset(h) <= req->from_offset)
            continue;
        bool better = req->target_ms == OFFSET_MAX_TIMESTAMP ? h->max_timestamp_ms > req->timestamp_ms
                                                             : h->max_timestamp_ms >= req->target_ms;
        if (better) {
            req->offset = h->base_offset;
            req->timestamp_ms = h->max_timestamp_ms;
        }
        if (better && req->target_ms != OFFSET_MAX_TIMESTAMP)
            return;
    }
}

static void on_find(struct env_task *task)
{
    struct fake_group *g = container_of(task, struct fake_group, find_task);
    while (g->find_count > 0) {
        struct log_find_req *req = g->finds[--g->find_count];
        if (g->read_status == 0)
            find(g, req);
        req->cb(req, g->read_status);
    }
}

int log_find_timestamp(struct log *log, struct log_find_req *req, int64_t target_ms, int64_t from_offset,
                       int64_t limit_offset, void (*cb)(struct log_find_req *req, int status))
{
    struct fake_group *g = of_log(log);
    req->target_ms = target_ms;
    req->from_offset = from_offset;
    req->limit_offset = limit_offset;
    req->cb = cb;
    g->finds[g->find_count++] = req;
    env_defer(&g->env->env, &g->find_task, on_find);
    return 0;
}

struct log_segment_summary *log_summarize(const struct log *log, size_t *count)
{
    (void)log;
    *count = 0;
    return NULL;
}
