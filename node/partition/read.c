/* The life of a load:
 *
 *     pending --> ready --> taken by a read, expired, or displaced
 *      |   ^
 *      v   | a reader returns after RETRY_MS
 *     failed --> expired
 *
 * A ready load holds its records, because a cache under pressure could drop them before the reader returns,
 * again and again. They count against the cache's budget. */
#include "node/partition/read.h"
#include "node/storage/log/log_aborts.h"

#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/partition/internal.h"
#include "node/partition/remote_call.h"
#include "node/remote/chunk.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum {
    READY_BYTES_MAX = 8 * REMOTE_BLOCK_BYTES, /* They also leave half of the cache to the downloads. */
    READY_KEPT_MS = 1000,
    RETRY_MS = 1000,
    FAILURE_KEPT_MS = 30000,
};

struct remote_load {
    struct partition *partition;
    int64_t offset;
    struct list node, ready_node;
    struct list waiters;
    struct remote_call call;
    struct env_timer timer;
    int error; /* That of the last attempt. A request that is overdue counts as failed, but continues. */
    uint64_t failed_ms;
    /* The result, if the load is ready. */
    struct slice bytes;
    struct log_abort *aborts;
    size_t abort_count;
};

bool partition_is_deleted(const struct partition *p, int64_t offset)
{
    const struct remote_log *log = &p->tiering.log;
    if (offset >= partition_start_offset(p))
        return false;
    return offset < log->first_offset || offset >= remote_log_end_offset(log) ||
           !env_sabotaged(p->broker->env, SABOTAGE_REMOTE_START_STALE);
}

bool partition_has_overtaken(const struct partition *p, int64_t offset)
{
    return partition_is_deleted(p, offset_set_skip(&p->skips, offset));
}

bool partition_is_remote(const struct partition *p, int64_t offset)
{
    const struct remote_log *log = &p->tiering.log;
    return !remote_log_is_empty(log) && partition_is_running(p) && offset >= log->first_offset &&
           offset < remote_log_end_offset(log) && offset < log_start_offset(raft_group_log(p->group)) &&
           !partition_is_deleted(p, offset);
}

/* The bucket also serves the offsets of a hole in the local log, and those up to a gap that has replaced one.
 */
static bool reads_bucket(const struct partition *p, int64_t offset)
{
    const struct remote_log *log = &p->tiering.log;
    return partition_is_remote(p, offset) ||
           (!remote_log_is_empty(log) && offset >= log->first_offset && offset < remote_log_end_offset(log) &&
            (offset < p->lost_offsets.replaced_end || partition_hole_from(p, offset).first <= offset) &&
            !partition_is_deleted(p, offset));
}

/* ---- loads ---- */

static bool is_ready(const struct remote_load *load)
{
    return !list_empty(&load->ready_node);
}

static bool is_surplus(const struct remote_load *load)
{
    return !limit_admits(load->partition->broker->options.env, LIMIT_REMOTE_LOADS,
                         load->partition->broker->loads.count);
}

static void load_destroy(struct remote_load *load)
{
    struct broker *b = load->partition->broker;
    if (is_ready(load)) {
        b->loads.ready_bytes -= load->bytes.owner->capacity;
        remote_set_retained(b->options.remote, b->loads.ready_bytes);
        list_remove(&load->ready_node);
        slice_unref(&load->bytes);
    }
    b->loads.count--;
    remote_call_stop(&load->call);
    env_timer_stop(b->env, &load->timer);
    list_remove(&load->node);
    free(load->aborts);
    free(load);
}

/* A callback may destroy the load, or cancel another wait. */
static void wake(struct remote_load *load)
{
    struct list woken;
    list_init(&woken);
    while (!list_empty(&load->waiters)) {
        struct bucket_wait *w = LIST_ITEM(list_first(&load->waiters), struct bucket_wait, node);
        w->load = NULL;
        list_remove(&w->node);
        list_push(&woken, &w->node);
    }
    while (!list_empty(&woken)) {
        struct bucket_wait *w = LIST_ITEM(list_first(&woken), struct bucket_wait, node);
        bucket_wait_stop(w);
        w->cb(w);
    }
}

static void on_load_timer(struct env_timer *timer);

static void set_timer(struct remote_load *load, uint64_t delay_ms)
{
    env_timer_start(partition_env(load->partition), &load->timer, delay_ms * NS_PER_MS, on_load_timer);
}

static void load_fail(struct remote_load *load, uint64_t timer_ms)
{
    struct env *env = partition_env(load->partition);
    load->error =
        env_sabotaged(env, SABOTAGE_REMOTE_ERROR_RESETS) ? ERR_OFFSET_OUT_OF_RANGE : ERR_REMOTE_UNAVAILABLE;
    load->failed_ms = env_now_ms(env);
    set_timer(load, is_surplus(load) ? 0 : timer_ms);
    wake(load);
}

static void on_load_timer(struct env_timer *timer)
{
    struct remote_load *load = container_of(timer, struct remote_load, timer);
    if (load->call.partition != NULL && !(list_empty(&load->waiters) && is_surplus(load)))
        load_fail(load, BUCKET_WAIT_MS);
    else
        load_destroy(load);
}

static void on_loaded(struct remote_call *call, int status)
{
    struct remote_load *load = container_of(call, struct remote_load, call);
    struct remote_loads *loads = &load->partition->broker->loads;
    if (status != 0) {
        load_fail(load, FAILURE_KEPT_MS);
        return;
    }
    load->error = 0;
    load->bytes = call->req.bytes;
    load->abort_count = call->req.abort_count;
    if (load->abort_count > 0) {
        size_t size = load->abort_count * sizeof *load->aborts;
        load->aborts = memcpy(memory_alloc(size), call->req.aborts, size);
    }
    struct remote_store *store = load->partition->broker->options.remote;
    const uint64_t max_bytes = min_u64(READY_BYTES_MAX, remote_cache_budget(store) / 2);
    loads->ready_bytes += load->bytes.owner->capacity;
    remote_set_retained(store, loads->ready_bytes);
    while (loads->ready_bytes > max_bytes && !list_empty(&loads->ready))
        load_destroy(LIST_ITEM(list_first(&loads->ready), struct remote_load, ready_node));
    list_push(&loads->ready, &load->ready_node);
    set_timer(load, READY_KEPT_MS);
    wake(load);
}

static struct remote_load *find_load(const struct partition *p, int64_t offset)
{
    LIST_FOR_EACH (node, &p->loads) {
        struct remote_load *load = LIST_ITEM(node, struct remote_load, node);
        if (load->offset == offset)
            return load;
    }
    return NULL;
}

static int recent_error(const struct remote_load *load)
{
    if (load == NULL || env_now_ms(partition_env(load->partition)) - load->failed_ms >= RETRY_MS)
        return 0;
    return load->error;
}

/* Returns true if a read at `offset` would wait for the bucket, and then starts the download. The read would
 * join a pending `load`, which may still wait for a listing although another request has brought the block.
 */
static bool would_wait(struct partition *p, const struct remote_load *load, int64_t offset)
{
    if (load != NULL && is_ready(load))
        return false;
    if (load != NULL && load->call.partition != NULL)
        return load->call.req.is_cache_miss;
    return !remote_prepare_read(partition_remote(p), offset);
}

/* Waits for `load`, which is not ready, or for a new one if it is NULL. */
static void join_load(struct partition *p, struct remote_load *load, struct bucket_wait *w, int64_t offset,
                      size_t max_bytes, void (*cb)(struct bucket_wait *w))
{
    if (load == NULL) {
        load = memory_zalloc(sizeof *load);
        load->partition = p;
        load->offset = offset;
        list_init(&load->ready_node);
        list_init(&load->waiters);
        list_push(&p->loads, &load->node);
        p->broker->loads.count++;
    }
    if (load->call.partition == NULL) {
        remote_read(remote_call_begin(p, &load->call, 0, on_loaded), &load->call.req, offset,
                    remote_log_end_offset(&p->tiering.log), max_bytes, remote_call_end);
        set_timer(load, BUCKET_WAIT_MS);
    }
    w->is_pending = true;
    w->load = load;
    w->cb = cb;
    list_push(&load->waiters, &w->node);
}

int partition_await_bucket(struct partition *p, struct bucket_wait *w, int64_t offset,
                           void (*cb)(struct bucket_wait *w))
{
    if (!partition_is_remote(p, offset) || offset_set_has(&p->lost_offsets.given_up, offset))
        return 0;
    struct remote_load *load = find_load(p, offset);
    if (recent_error(load) != 0)
        return load->error;
    if (!would_wait(p, load, offset))
        return 0;
    join_load(p, load, w, offset, REMOTE_BLOCK_BYTES, cb);
    return 1;
}

int bucket_wait_last_error(const struct bucket_wait *w)
{
    return w->load != NULL ? w->load->error : 0;
}

void bucket_wait_stop(struct bucket_wait *w)
{
    struct remote_load *load = w->load;
    if (!w->is_pending)
        return;
    w->is_pending = false;
    w->load = NULL;
    list_remove(&w->node);
    if (load != NULL && list_empty(&load->waiters) && is_surplus(load))
        load_destroy(load);
}

void partition_reads_close(struct partition *p)
{
    remote_calls_close(p);
    bytes_close(&p->known_times);
    bytes_init(&p->known_times);
    while (!list_empty(&p->loads))
        load_destroy(LIST_ITEM(list_first(&p->loads), struct remote_load, node));
}

/* ---- reads ---- */

static void clear_result(struct partition_read *read)
{
    read->result->n = 0;
    read->result->size = 0;
    read->result->needs_disk = false;
    read->result->next_offset = read->offset;
}

/* Takes the batches within the read's limits, and destroys the load. */
static void take(struct partition_read *read, struct remote_load *load)
{
    struct log_read_req *result = read->result;
    const struct slice all = load->bytes;
    struct batch_header header;
    size_t size = 0;
    while (batch_header_decode(all.data + size, all.size - size, all.size - size, &header) == 0 &&
           batch_next_offset(&header) <= read->limit_offset &&
           (size == 0 || size + header.size <= read->max_bytes)) {
        size += header.size;
        result->next_offset = batch_next_offset(&header);
    }
    if (size > 0)
        result->slices[result->n++] = slice_retain(all, 0, size);
    result->size = size;
    read->aborts = load->aborts;
    read->abort_count = load->abort_count;
    load->aborts = NULL;
    load_destroy(load);
}

/* A Kafka consumer advances only by the batches that it receives, so the result is an empty one. */
static void pass_given_up(struct partition_read *read, int64_t end)
{
    struct log_read_req *result = read->result;
    unsigned char batch[BATCH_HEADER_SIZE];
    result->next_offset = min_i64(end, read->limit_offset);
    batch_empty_encode(batch, read->offset, result->next_offset,
                       (int32_t)log_last_term(raft_group_log(read->partition->group)));
    result->slices[result->n++] = slice_copy(batch, sizeof batch);
    result->size = sizeof batch;
}

static void on_read_woken(struct bucket_wait *w);

/* Returns 1 if the result is set, 0 if the read waits, or an error. */
static int read_remote(struct partition_read *read)
{
    struct partition *p = read->partition;
    if (!partition_is_running(p))
        return ERR_CANCELED;
    if (!reads_bucket(p, read->offset)) /* The records are deleted, or their hole has been filled. */
        return read->offset >= log_start_offset(raft_group_log(p->group)) &&
                       !partition_is_deleted(p, read->offset)
                   ? ERR_REMOTE_UNAVAILABLE
                   : ERR_OFFSET_OUT_OF_RANGE;

    const int64_t kept = offset_set_skip(&p->lost_offsets.given_up, read->offset);
    if (kept > read->offset) {
        pass_given_up(read, kept);
        return 1;
    }

    struct remote_load *load = find_load(p, read->offset);
    if (recent_error(load) != 0)
        return load->error;
    if (load != NULL && is_ready(load)) {
        take(read, load);
        return 1;
    }
    read->needs_bucket =
        read->skips_bucket && partition_is_remote(p, read->offset) && would_wait(p, load, read->offset);
    if (read->needs_bucket)
        return 1;
    join_load(p, load, &read->wait, read->offset, read->max_bytes, on_read_woken);
    return 0;
}

static void complete(struct partition_read *read, int status)
{
    env_timer_stop(partition_env(read->partition), &read->timeout);
    read->cb(read, status == 1 ? 0 : status);
}

static void on_read_woken(struct bucket_wait *w)
{
    struct partition_read *read = container_of(w, struct partition_read, wait);
    int status = read_remote(read);
    if (status != 0)
        complete(read, status);
}

static void on_read_timeout(struct env_timer *timer)
{
    struct partition_read *read = container_of(timer, struct partition_read, timeout);
    bucket_wait_stop(&read->wait);
    complete(read, ERR_REMOTE_UNAVAILABLE);
}

static int turn_to_bucket(struct partition_read *read)
{
    struct broker *b = read->partition->broker;
    read->is_remote = true;
    if (read->permit != NULL)
        throttle_release(b->options.throttle, read->permit, 0);
    int status = read_remote(read);
    if (status == 0 && read->bucket_wait_ms > 0)
        env_timer_start(b->env, &read->timeout, read->bucket_wait_ms * NS_PER_MS, on_read_timeout);
    return status;
}

/* Even a successful read is repeated after an eviction, because the log no longer knows its aborts. */
static void on_log_read(struct log_read_req *result, int status)
{
    struct partition_read *read = result->data;
    if (!read->is_canceled && reads_bucket(read->partition, read->offset)) {
        for (unsigned i = 0; i < result->n; i++)
            slice_unref(&result->slices[i]);
        clear_result(read);
        if ((status = turn_to_bucket(read)) == 0)
            return;
    }
    complete(read, status);
}

int partition_read(struct partition *p, struct partition_read *read, int64_t offset, int64_t limit_offset,
                   size_t max_bytes, void (*cb)(struct partition_read *read, int status))
{
    read->partition = p;
    read->offset = offset;
    read->limit_offset = limit_offset;
    read->max_bytes = max_bytes;
    read->cb = cb;
    read->is_canceled = read->is_remote = read->needs_bucket = false;
    read->result->data = read;
    clear_result(read);
    if (!partition_is_running(p))
        return ERR_CANCELED;
    if (reads_bucket(p, offset))
        return turn_to_bucket(read);
    if (offset < partition_local_start_offset(p) && !partition_is_deleted(p, offset))
        return ERR_REMOTE_UNAVAILABLE; /* The offset lies in a gap, which is about to be closed. */
    if (read->fragment != NULL)
        return log_read_fragment(raft_group_log(p->group), read->result, offset, limit_offset, read->fragment,
                                 on_log_read);
    return (read->may_use_disk ? log_read : log_read_cached)(raft_group_log(p->group), read->result, offset,
                                                             limit_offset, max_bytes, on_log_read);
}

bool partition_read_try_stop(struct partition_read *read)
{
    read->is_canceled = true;
    if (!read->wait.is_pending)
        return false;
    bucket_wait_stop(&read->wait);
    env_timer_stop(partition_env(read->partition), &read->timeout);
    return true;
}

int partition_read_each_abort(const struct partition_read *read,
                              void (*each)(void *data, const struct log_abort *abort), void *data)
{
    const struct partition *p = read->partition;
    int64_t end = read->result->next_offset;
    if (read->is_remote) {
        for (size_t i = 0; i < read->abort_count; i++)
            if (read->aborts[i].first_offset < end && read->aborts[i].marker_offset >= read->offset)
                each(data, &read->aborts[i]);
        return 0;
    }
    const struct log *log = raft_group_log(p->group);
    if (read->offset < log_start_offset(log))
        return partition_is_remote(p, read->offset) ? ERR_REMOTE_UNAVAILABLE : ERR_OFFSET_OUT_OF_RANGE;
    log_each_abort(log, read->offset, end, each, data);
    return 0;
}

void partition_read_close(struct partition_read *read)
{
    free(read->aborts);
    read->aborts = NULL;
    read->abort_count = 0;
}
