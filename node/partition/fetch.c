/* Reads committed records. A read never waits for new records; long polling is in service/data/fetch.c.
 *
 *   READING --> DONE --> callback
 *     |  ^
 *     v  |
 *   CONFIRMING (at most once): the offset is beyond the end of the log, so leadership must be confirmed
 *   THROTTLED: the records must be read from the disk, which is background I/O (storage/throttle.h)
 *
 * A result that may have an expired message of an indexed topic stays in READING until that removal is
 * committed. So does a read that waits for memory (large_reads.h). */
#include "node/partition/internal.h"

#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/turn_queue.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <string.h>

enum { EXPIRY_CHECK_MS = 4, EXPIRY_CHECKS_MAX = 500, MEMORY_CHECK_MS = 4, MEMORY_CHECKS_MAX = 250 };

static void read_more(struct fetch_req *req);

size_t broker_reading_bytes(const struct broker *b)
{
    return b->reading_bytes;
}

static void set_held_bytes(struct fetch_req *req, size_t bytes)
{
    struct broker *b = req->broker;
    b->reading_bytes = b->reading_bytes - req->held_bytes + bytes;
    req->held_bytes = bytes;
}

static void drop_slices(struct fetch_req *req)
{
    set_held_bytes(req, 0);
    for (unsigned i = 0; i < req->read.n; i++)
        slice_unref(&req->read.slices[i]);
    req->read.n = 0;
    req->read.size = 0;
    req->read.next_offset = req->offset;
}

/* ---- completion ---- */

static void on_done(struct env_task *task)
{
    struct fetch_req *req = container_of(task, struct fetch_req, task);
    if (req->canceled)
        req->status = ERR_CANCELED;
    if (req->status != 0)
        drop_slices(req);
    set_held_bytes(req, 0); /* From here on, the caller accounts for the memory. */
    if (req->large_read != NULL)
        large_read_end(req->large_read, req->read.n > 0 ? req->read.slices[0].owner : NULL);
    req->cb(req, req->status);
}

static void count_result(struct partition *p, const struct fetch_req *req)
{
    struct broker_metrics *m = &p->broker->metrics;
    if (req->status != 0)
        error_counters_add(&m->fetch_errors, req->status);
    if (req->status != 0 || req->read.n == 0 || req->is_probe)
        return;
    uint64_t records = (uint64_t)partition_count_offsets(p, req->offset, req->read.next_offset);
    p->metrics.records_out += records;
    p->metrics.bytes_out += req->read.size;
    if (!p->is_internal)
        traffic_add(&m->fetched, records, req->read.size);
}

/* Stores the result and defers the callback. The request does not access the partition after this call. */
static void finish(struct fetch_req *req, int status)
{
    struct partition *p = req->partition;
    struct env *env = p->broker->env;
    /* A follower's log cancels its reads when a snapshot replaces it. */
    if (req->on_follower && (status == ERR_OFFSET_OUT_OF_RANGE || status == ERR_CORRUPT ||
                             status == ERR_REPLICA_FAILED || (status == ERR_CANCELED && !req->canceled)))
        status = ERR_NOT_LEADER;
    req->state = FETCH_DONE;
    req->status = status;
    partition_read_close(&req->source);
    list_remove(&req->throttled_node);
    throttle_release(p->broker->options.throttle, &req->permit, 0);
    req->readable_end = partition_readable_end(p, req->isolation);
    req->start_offset = partition_start_offset(p);
    count_result(p, req);
    env_defer(env, &req->task, on_done);
}

bool fetch_fail_throttled(struct partition *p, unsigned limit)
{
    for (unsigned failed = 0; !list_empty(&p->throttled) && failed < limit; failed++)
        finish(LIST_ITEM(list_first(&p->throttled), struct fetch_req, throttled_node), ERR_NOT_LEADER);
    return list_empty(&p->throttled);
}

/* ---- reading ---- */

static void read_disk(struct fetch_req *req);

/* Returns 0 if the replica has the role that the request needs. */
static int check_role(const struct fetch_req *req)
{
    uint32_t leader_id;
    int32_t leader_epoch;
    if (req->on_follower)
        return partition_is_readable_follower(req->partition) ? 0 : ERR_NOT_LEADER;
    return partition_check_leader(req->partition, &leader_id, &leader_epoch);
}

static void on_thinned(struct fetch_req *req, int status)
{
    struct partition *p = req->partition;
    set_held_bytes(req, req->read.size);
    finish(req, partition_is_running(p) ? status : ERR_NOT_LEADER);
    partition_unref(p);
}

/* Returns true until the messages that had expired at the time of the read are removed. Later ones do not
 * count, because a stream in which some always expire would otherwise never be read. */
static bool awaits_expiry(struct fetch_req *req)
{
    struct partition *p = req->partition;
    const struct slice *first = &req->read.slices[0];
    struct batch_header header;
    if (p->gate == NULL || p->config.retention_ms < 0 || !topic_config_is_indexed(&p->config) ||
        req->shows_removed || req->is_probe || req->read.n == 0 ||
        batch_header_decode(first->data, first->size, first->size, &header) != 0)
        return false;
    if (req->expiry_checks == 0)
        req->read_ms = partition_time_ms(p);
    const int64_t time_ms = partition_time_of(
        p, batch_is_log_append_time(&header) ? header.max_timestamp_ms : header.base_timestamp_ms);
    if (time_ms > req->read_ms - p->config.retention_ms)
        return false; /* Messages expire in the order of their offsets. */
    if (req->expired_end < 0 && p->gate->is_expiring(p->gate, time_ms, req->read.next_offset, req->read_ms))
        return true;
    if (req->expired_end < 0)
        req->expired_end = partition_next_kept(p, REMOVALS_AHEAD, 0);
    return partition_next_kept(p, REMOVALS_COMMITTED, req->offset) < req->expired_end;
}

static void filter(struct fetch_req *req);

static void on_expiry_check(struct env_timer *timer)
{
    struct fetch_req *req = container_of(timer, struct fetch_req, expiry_timer);
    struct partition *p = req->partition;
    if (req->canceled)
        finish(req, ERR_CANCELED);
    else if (!partition_is_running(p) || ++req->expiry_checks == EXPIRY_CHECKS_MAX)
        finish(req, ERR_NOT_LEADER); /* Every client repeats its fetch after this error. */
    else
        filter(req);
    partition_unref(p);
}

static void filter(struct fetch_req *req)
{
    if (awaits_expiry(req)) {
        partition_ref(req->partition);
        env_timer_start(req->broker->env, &req->expiry_timer, EXPIRY_CHECK_MS * NS_PER_MS, on_expiry_check);
        return;
    }
    /* The log start offset can overtake a read, and the set then no longer shows what it must hide. */
    int status =
        req->offset < req->partition->removals.dropped_end ? ERR_OFFSET_OUT_OF_RANGE : isolation_apply(req);
    if (status == 0 && thinning_start(req, on_thinned))
        partition_ref(req->partition);
    else
        finish(req, status);
}

static void await_memory(struct fetch_req *req);

static void on_memory_check(struct env_timer *timer)
{
    struct fetch_req *req = container_of(timer, struct fetch_req, memory_timer);
    struct partition *p = req->partition;
    /* The wait must end, because the caller's own result may hold the memory. */
    if (req->canceled || !partition_is_running(p) || ++req->memory_checks == MEMORY_CHECKS_MAX)
        finish(req, req->canceled ? ERR_CANCELED : ERR_NOT_LEADER);
    else
        await_memory(req);
    partition_unref(p);
}

static void await_memory(struct fetch_req *req)
{
    struct broker *b = req->broker;
    req->large_read = large_read_begin(&b->large_reads, b->env, req->read.owner, req->read.needed_bytes);
    if (req->large_read == NULL) {
        partition_ref(req->partition);
        env_timer_start(b->env, &req->memory_timer, MEMORY_CHECK_MS * NS_PER_MS, on_memory_check);
        return;
    }
    req->read.batch_limit_bytes = req->read.needed_bytes = 0;
    int status = check_role(req);
    if (status != 0)
        finish(req, status);
    else
        read_more(req);
}

static void after_read(struct fetch_req *req, int status)
{
    set_held_bytes(req, req->read.size);
    throttle_release(req->broker->options.throttle, &req->permit, req->read.size);
    if (status == 0 && req->read.needs_disk && !req->canceled)
        read_disk(req);
    else if (req->canceled)
        finish(req, ERR_CANCELED);
    else if (status == 0 && req->read.needed_bytes > 0)
        await_memory(req);
    else if (status == 0)
        filter(req);
    else
        finish(req, status);
}

int partition_read_error(const struct partition *p, int64_t offset, int status)
{
    const struct offset_set *lost = &p->lost_offsets.unreadable;
    if (status == ERR_CORRUPT && (offset < 0 ? lost->runs > 0 : offset_set_has(lost, offset)))
        return status;
    return status == ERR_CORRUPT || status == ERR_IO || status == ERR_NOT_FOUND ? ERR_REPLICA_FAILED : status;
}

static void on_read(struct partition_read *source, int status)
{
    struct fetch_req *req = container_of(source, struct fetch_req, source);
    struct partition *p = req->partition;
    /* The log cancels its reads when it closes. */
    if (!partition_is_running(p))
        status = ERR_NOT_LEADER;
    after_read(req, partition_read_error(p, req->offset, status));
    partition_unref(p);
}

/* Returns the offset up to which consumers may read. They must see only committed records. */
static int64_t served_end(const struct partition *p, struct isolation isolation)
{
    if (env_sabotaged(p->broker->env, SABOTAGE_UNCOMMITTED_SERVED))
        return log_end_offset(raft_group_log(p->group));
    return partition_readable_end(p, isolation);
}

static void on_confirmed(struct read_index_req *read_index, int status)
{
    struct fetch_req *req = container_of(read_index, struct fetch_req, read_index);
    struct partition *p = req->partition;
    req->confirmed = status == 0;
    if (req->canceled)
        finish(req, ERR_CANCELED);
    else if (status != 0 || !partition_is_running(p))
        finish(req, ERR_NOT_LEADER);
    else
        read_more(req);
    partition_unref(p);
}

static void confirm(struct fetch_req *req)
{
    struct partition *p = req->partition;
    req->state = FETCH_CONFIRMING;
    int status = raft_group_read_index(p->group, &req->read_index, on_confirmed);
    if (status == 0)
        partition_ref(p);
    else
        finish(req, status);
}

static void start_read(struct fetch_req *req, size_t limit)
{
    struct partition *p = req->partition;
    req->state = FETCH_READING;
    req->source.may_use_disk = req->permit.state == THROTTLE_ADMITTED;
    int status = partition_read(p, &req->source, req->offset, req->limit_offset, limit, on_read);
    if (status == 0) {
        partition_ref(p);
        set_held_bytes(req, req->source.is_remote ? 0 : limit);
    } else {
        after_read(req, status == 1 ? 0 : status);
    }
}

/* Returns how many bytes to read from a file. A file read must allocate a buffer, so the caller may lower the
 * size; a read from the tail cache needs none. */
static size_t file_read_bytes(struct fetch_req *req)
{
    return req->available_bytes != NULL ? req->available_bytes(req, req->max_bytes) : req->max_bytes;
}

static void on_admitted(struct throttle_req *permit)
{
    struct fetch_req *req = container_of(permit, struct fetch_req, permit);
    list_remove(&req->throttled_node);
    start_read(req, file_read_bytes(req));
}

static void read_disk(struct fetch_req *req)
{
    struct partition *p = req->partition;
    /* The role may have changed during the cache lookup, when this request was in no queue. */
    int status = check_role(req);
    if (status != 0) {
        finish(req, status);
        return;
    }
    req->state = FETCH_THROTTLED;
    list_push(&p->throttled, &req->throttled_node);
    if (throttle_acquire(p->broker->options.throttle, &req->permit, THROTTLE_NORMAL, req->max_bytes,
                         on_admitted))
        on_admitted(&req->permit);
}

/* A Kafka consumer advances only by the batches that it receives. */
static void finish_at_limit(struct fetch_req *req)
{
    unsigned char batch[BATCH_HEADER_SIZE];
    batch_empty_encode(batch, req->offset, req->limit_offset,
                       (int32_t)log_last_term(raft_group_log(req->partition->group)));
    if (!req->isolation.is_filtered) {
        req->read.slices[req->read.n++] = slice_copy(batch, sizeof batch);
        req->read.size = sizeof batch;
    }
    req->read.next_offset = req->limit_offset;
    finish(req, 0);
}

static void read_more(struct fetch_req *req)
{
    struct partition *p = req->partition;
    req->state = FETCH_READING;
    req->read.n = 0;
    req->read.size = 0;
    req->read.next_offset = req->offset;
    req->limit_offset = served_end(p, req->isolation);
    struct log *log = raft_group_log(p->group);
    /* A consumer that has come from the source of a migration may be ahead of the copy, and waits for it. */
    bool beyond = !req->on_follower && !p->config.is_migrating && req->offset > log_end_offset(log);
    if (beyond && !req->confirmed) {
        confirm(req);
        return;
    }
    if (beyond || partition_has_overtaken(p, req->offset)) {
        finish(req, ERR_OFFSET_OUT_OF_RANGE);
        return;
    }
    if (req->offset >= req->limit_offset) {
        finish(req, 0);
        return;
    }
    if (partition_is_deleted(p, req->offset)) { /* Only skipped offsets lie before the log start offset. */
        if (partition_start_offset(p) >= req->limit_offset) {
            finish_at_limit(req);
            return;
        }
        req->offset = partition_start_offset(p);
    }
    req->offset = thinning_first_offset(req);
    start_read(req, log_is_cached(log, req->offset) ? req->max_bytes : file_read_bytes(req));
}

static void start(struct partition *p, struct fetch_req *req, int64_t offset, size_t max_bytes,
                  size_t (*available_bytes)(struct fetch_req *req, size_t wanted),
                  void (*cb)(struct fetch_req *req, int status))
{
    req->cb = cb;
    req->source = (struct partition_read){.result = &req->read,
                                          .permit = &req->permit,
                                          .skips_bucket = req->source.skips_bucket,
                                          .bucket_wait_ms = req->source.bucket_wait_ms};
    req->available_bytes = available_bytes;
    list_init(&req->throttled_node);
    req->permit = (struct throttle_req){0};
    memset(&req->task, 0, sizeof req->task);
    req->read.n = 0;
    req->read.size = 0;
    req->read.next_offset = offset;
    req->partition = p;
    req->broker = p->broker;
    req->offset = offset;
    req->max_bytes = max_bytes;
    req->held_bytes = 0;
    req->hidden_bytes = 0;
    req->expiry_timer = req->memory_timer = (struct env_timer){0};
    req->expiry_checks = req->memory_checks = 0;
    req->large_read = NULL;
    req->read.needed_bytes = 0;
    req->read.batch_limit_bytes =
        req->read.owner != TURN_OWNER_NODE && limit_has_shares(p->broker->env) ? LARGE_READ_BYTES : 0;
    req->expired_end = -1;
    req->confirmed = false;
    req->canceled = false;
    p->broker->metrics.fetches++;

    int status = check_role(req);
    if (status != 0)
        finish(req, status);
    else
        read_more(req);
}

void partition_fetch(struct partition *p, struct fetch_req *req, int64_t offset, size_t max_bytes,
                     size_t (*available_bytes)(struct fetch_req *req, size_t wanted),
                     void (*cb)(struct fetch_req *req, int status))
{
    req->on_follower = false;
    start(p, req, offset, max_bytes, available_bytes, cb);
}

void partition_fetch_follower(struct partition *p, struct fetch_req *req, int64_t offset, size_t max_bytes,
                              size_t (*available_bytes)(struct fetch_req *req, size_t wanted),
                              void (*cb)(struct fetch_req *req, int status))
{
    req->on_follower = true;
    start(p, req, offset, max_bytes, available_bytes, cb);
}

void partition_fetch_cancel(struct fetch_req *req)
{
    req->canceled = true;
    if (req->state == FETCH_THROTTLED)
        finish(req, ERR_CANCELED);
    else if (partition_read_try_stop(&req->source))
        on_read(&req->source, ERR_CANCELED);
}
