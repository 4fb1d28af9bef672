/* Searches one log; see log_search.h. */
#include "node/monitor/trace/log_search.h"
#include "node/env/decode_pool.h"
#include "node/monitor/trace/tracer.h"
#include "node/partition/abort_set.h"
#include "node/partition/partition.h"
#include "node/partition/remote_call.h"
#include "node/partition/removal.h"
#include "node/queue/log/batch_walk.h"
#include "node/queue/runtime.h"
#include "node/storage/log/log_trace.h"
#include "node/storage/trace/trace_filter.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    READ_BYTES = 1024 * 1024,
    /* A job ends at the first of these limits. The loop then describes its matches. */
    JOB_BYTES_MAX = 4 * 1024 * 1024,
    JOB_MATCHES_MAX = 64,
    INDEX_BUSY_WAIT_MS = 2,
};

/* The record's bytes follow its headers. */
struct match {
    struct batch_header batch;
    struct record record;
    struct record_header headers[];
};

/* Between callbacks, either the timer runs or one request or job is pending. */
struct log_search {
    struct service *service; /* NULL once the search is abandoned. */
    struct tracer *tracer;   /* Valid while `service` is set. */
    const struct log_search_callbacks *callbacks;
    void *data;
    uint64_t log_id;
    struct trace_id id;
    struct offset_range left;    /* The offsets that are not searched yet. */
    struct offset_range evicted; /* It replaces `left` when that is empty. */
    uint64_t extend_to_index;    /* 0 once the index is extended. */
    struct env_timer timer;

    struct log_trace_lookup lookup;
    size_t next_range;
    struct remote_call filter;
    int64_t chunk_end;                      /* The end of the last chunk that may have the id. */
    const struct partition *read_partition; /* Only for comparisons. */
    int64_t read_offset;
    struct partition_read source;
    struct log_read_req read; /* Also holds the result of `transient_read`. */
    struct queue_read transient_read;

    struct decode_job job;
    int job_status;
    struct match *matches[JOB_MATCHES_MAX];
    unsigned match_count;
};

static void advance(struct log_search *s);

static void release_results(struct log_search *s)
{
    partition_read_close(&s->source);
    while (s->read.n > 0)
        slice_unref(&s->read.slices[--s->read.n]);
    while (s->match_count > 0)
        free(s->matches[--s->match_count]);
}

static void finish(struct log_search *s, int status)
{
    void (*done)(void *data, int status) = s->service != NULL ? s->callbacks->done : NULL;
    void *data = s->data;
    release_results(s);
    bytes_close(&s->lookup.ranges);
    free(s);
    if (done != NULL)
        done(data, status);
}

/* Stores the readable offsets of the log. Returns false unless this node leads it. */
static bool find_bounds(const struct service *service, uint64_t log_id, struct offset_range *bounds)
{
    const struct queue_log *transient = queue_runtime_transient_log(service->queue_runtime, log_id);
    const struct partition *p = broker_partition(service->broker, log_id);
    if (transient != NULL)
        *bounds = (struct offset_range){transient->ops->start_offset(transient),
                                        transient->ops->stable_offset(transient)};
    else if (p != NULL && raft_group_is_ready_leader(partition_group(p)))
        *bounds = (struct offset_range){partition_first_offset(p), partition_high_watermark(p)};
    else
        return false;
    return true;
}

static void skip_to(struct log_search *s, int64_t offset)
{
    if (offset > s->left.first)
        s->left.first = offset;
}

/* ---- matching [worker] ---- */

static const void *copy_field(unsigned char **to, const void *data, size_t size)
{
    if (data == NULL)
        return NULL;
    *to += size;
    return memcpy(*to - size, data, size);
}

static struct match *match_create(const struct batch_header *batch, const struct record *r)
{
    struct match *m =
        memory_alloc(sizeof(*m) + r->header_count * sizeof(m->headers[0]) +
                     batch_record_size_bound(r->key_size, r->value_size, r->headers, r->header_count));
    unsigned char *bytes = (unsigned char *)(m->headers + r->header_count);
    m->batch = *batch;
    m->record = *r;
    m->record.key = copy_field(&bytes, r->key, r->key_size);
    m->record.value = copy_field(&bytes, r->value, r->value_size);
    m->record.headers = m->headers;
    m->record.header_count = 0;
    for (size_t i = 0; i < r->header_count; i++) {
        if (message_header_has_name(&r->headers[i], HEADER_BCC))
            continue;
        struct record_header *h = &m->headers[m->record.header_count++];
        *h = r->headers[i];
        h->key = copy_field(&bytes, h->key, h->key_size);
        h->value = copy_field(&bytes, h->value, h->value_size);
    }
    return m;
}

static void match_records(struct log_search *s, struct batch_reader *reader)
{
    struct record record;
    while (s->match_count < JOB_MATCHES_MAX && batch_reader_next(reader, &record) == 1) {
        if (record.offset >= s->left.first && record.offset < s->left.end &&
            trace_id_is_in_record(&s->id, &record)) {
            s->matches[s->match_count++] = match_create(&reader->header, &record);
            skip_to(s, record.offset + 1);
        }
    }
}

static void match_batches(struct decode_job *job)
{
    struct log_search *s = container_of(job, struct log_search, job);
    struct batch_walk walk = {.slices = s->read.slices, .count = s->read.n};
    struct batch_reader reader = {0};
    struct batch_header header;
    size_t examined = 0;
    for (struct slice batch; examined < JOB_BYTES_MAX && batch_walk_next(&walk, &header, &batch);) {
        /* A malformed batch yields no records. */
        int status =
            batch_reader_reset(&reader, batch.data, batch.size, decode_job_limit(job, BATCH_MAX_SIZE));
        /* After the first batch, the next job begins with this one. */
        if (examined > 0 ? status == ERR_TOO_LARGE : decode_job_exceeded(job, status))
            break;
        if (status == ERR_OUT_OF_MEMORY)
            s->job_status = ERR_OUT_OF_MEMORY;
        match_records(s, &reader);
        if (s->match_count == JOB_MATCHES_MAX)
            break;
        skip_to(s, batch_next_offset(&header));
        examined += batch.size + reader.uncompressed.size;
    }
    batch_reader_close(&reader);
}

/* ---- steps ---- */

static void on_matched(struct decode_job *job)
{
    struct log_search *s = container_of(job, struct log_search, job);
    struct offset_range bounds;
    if (s->service == NULL || !find_bounds(s->service, s->log_id, &bounds)) {
        finish(s, ERR_NOT_LEADER);
        return;
    }
    bool continues = s->job_status == 0;
    const struct partition *p = broker_partition(s->service->broker, s->log_id);
    struct abort_set aborts = {0};
    /* If the log has lost the aborts meanwhile, the records that still exist are read again. */
    if (p != NULL && s->match_count > 0 &&
        (p != s->read_partition || abort_set_load(&aborts, &s->source) != 0)) {
        release_results(s);
        s->left.first = s->read_offset;
        s->next_range = 0;
    }
    for (unsigned i = 0; continues && i < s->match_count; i++) {
        const struct match *m = s->matches[i];
        if (m->record.offset >= bounds.first &&
            (p == NULL || !partition_is_removed(p, REMOVALS_COMMITTED, m->record.offset)))
            continues =
                s->callbacks->found(s->data, &m->batch, abort_set_has(&aborts, &m->batch), &m->record);
    }
    abort_set_close(&aborts);
    release_results(s);
    if (continues)
        advance(s);
    else
        finish(s, s->job_status);
}

static void on_timer(struct env_timer *timer)
{
    advance(container_of(timer, struct log_search, timer));
}

static void on_read(struct partition_read *source, int status)
{
    struct log_search *s = container_of(source, struct log_search, source);
    const struct log_read_req *read = &s->read;
    if (s->service == NULL || (status != 0 && status != ERR_OFFSET_OUT_OF_RANGE)) {
        finish(s, status);
    } else if (read->n == 0) {
        /* The log has changed during the read. */
        release_results(s);
        env_timer_start(s->service->env, &s->timer, NS_PER_MS, on_timer);
    } else {
        for (unsigned i = 0; i < read->n; i++)
            s->tracer->read_bytes += read->slices[i].size;
        decode_job_start(s->service->env, &s->job, s->read.owner, match_batches, on_matched);
    }
}

static void on_extended(void *data, int status, uint64_t bytes)
{
    struct log_search *s = data;
    if (s->service != NULL)
        s->tracer->read_bytes += bytes;
    if (status != 0)
        s->extend_to_index = 0;
    advance(s);
}

/* Indexing costs about as much as searching, and a trace that runs out of time then helps the next one.
 * Returns true if the search must wait. */
static bool extend_index(struct log_search *s, struct log *log)
{
    int status = log_trace_extend(log, s->extend_to_index, on_extended, s);
    if (status == ERR_IN_USE)
        env_timer_start(s->service->env, &s->timer, INDEX_BUSY_WAIT_MS * NS_PER_MS, on_timer);
    else if (status != 0)
        s->extend_to_index = 0;
    return s->extend_to_index != 0;
}

static void on_looked_up(struct log_trace_lookup *lookup)
{
    advance(container_of(lookup, struct log_search, lookup));
}

/* Skips the offsets that the last lookup has excluded. Returns the range to read, or NULL if none is left. */
static const struct offset_range *skip_excluded(struct log_search *s)
{
    const struct offset_range *ranges = (const void *)s->lookup.ranges.data;
    size_t count = s->lookup.ranges.size / sizeof(*ranges);
    while (s->next_range < count && ranges[s->next_range].end <= s->left.first)
        s->next_range++;
    const struct offset_range *range = s->next_range < count ? &ranges[s->next_range] : NULL;
    skip_to(s, range != NULL ? range->first : s->lookup.end_offset);
    return range;
}

static void read_below(struct log_search *s, struct partition *p, int64_t end)
{
    s->read_partition = p;
    s->read_offset = s->left.first;
    s->source = (struct partition_read){.result = &s->read, .may_use_disk = true};
    int result = partition_read(p, &s->source, s->left.first, end, READ_BYTES, on_read);
    if (result != 0)
        on_read(&s->source, result < 0 ? result : 0);
}

static void on_filter_read(struct remote_call *call, int status)
{
    struct log_search *s = container_of(call, struct log_search, filter);
    struct slice *filter = &call->req.bytes;
    if (status != 0) {
        finish(s, status == ERR_CANCELED ? ERR_NOT_LEADER : status);
        return;
    }
    if (filter->size == 0 || trace_filter_may_have(filter->data, filter->size, trace_id_hash(&s->id)))
        s->chunk_end = call->req.part.end_offset;
    else
        skip_to(s, call->req.part.end_offset);
    slice_unref(filter);
    advance(s);
}

static void advance_in_bucket(struct log_search *s, struct partition *p)
{
    if (s->left.first < s->chunk_end)
        read_below(s, p, s->chunk_end);
    else
        remote_read_filter(remote_call_begin(p, &s->filter, BUCKET_WAIT_MS, on_filter_read), &s->filter.req,
                           s->left.first, remote_call_end);
}

static void advance_in_partition(struct log_search *s, struct partition *p)
{
    struct log *log = raft_group_log(partition_group(p));
    const struct offset_range *range = NULL;
    if (s->extend_to_index != 0 && extend_index(s, log))
        return;
    while (s->left.first < s->left.end && !partition_is_remote(p, s->left.first) &&
           (range = skip_excluded(s)) == NULL && s->left.first < s->left.end) {
        s->next_range = 0;
        if (!log_trace_lookup(log, &s->lookup, s->left.first, trace_id_hash(&s->id), on_looked_up))
            return;
    }
    if (s->left.first >= s->left.end && s->evicted.first < s->evicted.end) {
        s->left = s->evicted;
        s->evicted.end = s->chunk_end = 0;
        advance(s);
    } else if (s->left.first >= s->left.end) {
        finish(s, 0);
    } else if (range == NULL) {
        advance_in_bucket(s, p);
    } else {
        read_below(s, p, min_i64(range->end, s->left.end));
    }
}

static void on_transient_read(struct queue_read *read, int status, const struct slice *slices, unsigned count)
{
    struct log_search *s = container_of(read, struct log_search, transient_read);
    for (; s->read.n < count && s->read.n < LOG_READ_MAX_SLICES; s->read.n++)
        s->read.slices[s->read.n] = slice_ref(slices[s->read.n]);
    on_read(&s->source, status == ERR_UNKNOWN_QUEUE ? ERR_OFFSET_OUT_OF_RANGE : status);
}

static void advance_in_memory(struct log_search *s, struct queue_log *log)
{
    s->transient_read.cb = on_transient_read;
    if (s->left.first < s->left.end)
        log->ops->read(log, &s->transient_read, s->left.first, READ_BYTES, false);
    else
        finish(s, 0);
}

static void advance(struct log_search *s)
{
    struct offset_range bounds;
    if (s->service == NULL || !find_bounds(s->service, s->log_id, &bounds)) {
        finish(s, ERR_NOT_LEADER);
        return;
    }
    skip_to(s, bounds.first);
    struct partition *p = broker_partition(s->service->broker, s->log_id);
    if (p != NULL)
        advance_in_partition(s, p);
    else
        advance_in_memory(s, queue_runtime_transient_log(s->service->queue_runtime, s->log_id));
}

int log_search_start(struct service *service, struct tracer *tracer, uint32_t owner, uint64_t log_id,
                     const struct trace_id *id, const struct log_search_callbacks *callbacks, void *data,
                     struct log_search **search)
{
    struct offset_range bounds;
    *search = NULL;
    if (!find_bounds(service, log_id, &bounds))
        return ERR_NOT_LEADER;
    if (bounds.first >= bounds.end)
        return 0;
    const struct partition *p = broker_partition(service->broker, log_id);
    struct log_search *s = *search = memory_alloc(sizeof(*s));
    *s = (struct log_search){.service = service,
                             .tracer = tracer,
                             .read.owner = owner,
                             .callbacks = callbacks,
                             .data = data,
                             .log_id = log_id,
                             .id = *id,
                             .left = bounds,
                             .extend_to_index = p != NULL ? raft_group_applied_index(partition_group(p)) : 0};
    if (p != NULL && partition_is_remote(p, bounds.first)) {
        s->left.first = partition_local_start_offset(p);
        s->evicted = (struct offset_range){bounds.first, s->left.first};
    }
    env_timer_start(service->env, &s->timer, 0, on_timer);
    return 0;
}

void log_search_stop(struct log_search *s)
{
    bool is_idle =
        partition_read_try_stop(&s->source) || env_timer_running(&s->timer) || s->filter.partition != NULL;
    remote_call_stop(&s->filter);
    env_timer_stop(s->service->env, &s->timer);
    s->service = NULL;
    if (is_idle)
        finish(s, ERR_CANCELED);
}
