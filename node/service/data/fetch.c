/* Starts, delays and completes a fetch. fetch_pass.c reads the records. */
#include "node/service/data/fetch_op.h"
#include "node/service/data/fetch_origins.h"
#include "node/service/partition_router.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

/* Minimum interval between the passes of a fetch whose min_bytes exceeds 1. It avoids a new pass for every
 * appended batch. */
enum { PASS_INTERVAL_MS = 2 };
/* An otherwise empty result with an error of the bucket is delayed by up to this time, because some clients
 * repeat their fetch immediately. */
enum { BUCKET_ERROR_DELAY_MS = 500 };

static void stop_watching(struct fetch_op *f)
{
    env_timer_stop(f->service->env, &f->delayed_pass);
    env_timer_stop(f->service->env, &f->follower_check);
    env_task_stop(f->service->env, &f->pass);
    for (unsigned i = 0; i < f->call->partition_count; i++) {
        if (f->items[i].watched != NULL)
            partition_unwatch(&f->items[i].watcher);
        f->items[i].watched = NULL;
        bucket_wait_stop(&f->items[i].bucket_wait);
    }
}

static void report_aborted(struct fetch_item *item)
{
    struct fetch_partition *p = item->partition;
    aborted_list_finish(&item->aborted, p->next_offset);
    p->aborted = item->aborted.items;
    p->aborted_count = p->size_bytes > 0 ? item->aborted.count : 0;
}

static void complete(struct fetch_op *f)
{
    struct fetch_call *call = f->call;
    bool canceled = f->session == NULL;
    for (unsigned i = 0; f->loading > 0 && i < call->partition_count; i++)
        if (call->partitions[i].size_bytes == 0 && f->items[i].bucket_wait.is_pending)
            call->partitions[i].status = bucket_wait_last_error(&f->items[i].bucket_wait);
    stop_watching(f);
    env_timer_stop(f->service->env, &f->deadline);
    if (f->has_waited)
        access_remove_observer(&f->observer);
    if (canceled)
        fetch_drop_chunks(f);
    call->throttle_ms = canceled ? 0
                        : f->is_withheld && f->size_bytes == 0
                            ? session_turn_ms(f->session, QUOTA_FETCH)
                            : session_charge(f->session, QUOTA_FETCH, f->size_bytes);
    call->chunk_count = f->chunk_count;
    struct slice *chunks = call->chunks = fetch_take_chunks(f);
    call->op = NULL;
    unsigned count = call->partition_count; /* The callback may free the call. */
    for (unsigned i = 0; i < count; i++)
        report_aborted(&f->items[i]);
    async_complete(&call->async, canceled ? ERR_CANCELED : 0);
    for (unsigned i = 0; i < count; i++)
        free(f->items[i].aborted.items);
    free(chunks);
    free(f);
}

/* ---- waiting for records ---- */

static void run_pass(struct fetch_op *f)
{
    stop_watching(f);
    fetch_pass_start(f);
}

static void on_pass(struct env_task *task)
{
    run_pass(container_of(task, struct fetch_op, pass));
}

static void on_delayed_pass(struct env_timer *timer)
{
    run_pass(container_of(timer, struct fetch_op, delayed_pass));
}

static void on_follower_check(struct env_timer *timer)
{
    run_pass(container_of(timer, struct fetch_op, follower_check));
}

static void schedule_pass(struct fetch_op *f)
{
    env_defer(f->service->env, &f->pass, on_pass);
}

void fetch_on_bucket(struct bucket_wait *w)
{
    struct fetch_op *f = container_of(w, struct fetch_item, bucket_wait)->fetch;
    f->bucket_responded = true;
    if (f->read_count == 0 && f->memory != FETCH_MEMORY_AWAITED)
        schedule_pass(f);
}

static void on_partition_changed(struct partition_watcher *w, int status)
{
    struct fetch_item *item = container_of(w, struct fetch_item, watcher);
    struct fetch_op *f = item->fetch;
    if (status != 0)
        item->watched = NULL;
    else if (partition_readable_end(item->watched, f->call->isolation) == item->partition->readable_end)
        return; /* The new records are behind an open transaction. */
    if ((status != 0 && !item->on_follower) || f->min_bytes <= 1)
        schedule_pass(f);
    else if (!env_timer_running(&f->delayed_pass))
        env_timer_start(f->service->env, &f->delayed_pass, PASS_INTERVAL_MS * NS_PER_MS, on_delayed_pass);
}

/* A follower that falls behind notifies no watcher, so the fetch makes periodic passes. They also renew the
 * follower's subscription to commits. */
static void watch_follower(struct fetch_item *item, struct partition *partition)
{
    struct fetch_op *f = item->fetch;
    partition_watch_follower(partition, &item->watcher, on_partition_changed);
    if (!env_timer_running(&f->follower_check))
        env_timer_start(f->service->env, &f->follower_check, RAFT_GROUP_READER_INTERVAL_MS * NS_PER_MS,
                        on_follower_check);
}

/* Starts watching the item's partition. Returns false if the partition has changed since the pass read it. */
static bool watch(struct fetch_item *item)
{
    struct partition *partition;
    if (fetch_resolve(item, &partition) != 0 ||
        partition_readable_end(partition, item->fetch->call->isolation) != item->partition->readable_end)
        return false;
    if (item->on_follower)
        watch_follower(item, partition);
    else if (partition_watch(partition, &item->watcher, on_partition_changed) != 0)
        return false;
    item->watched = partition;
    return true;
}

/* Ends the wait if a right was revoked. The next pass reports the denial. */
static void on_access_changed(struct access_observer *observer)
{
    struct fetch_op *f = container_of(observer, struct fetch_op, observer);
    for (unsigned i = 0; f->session != NULL && i < f->call->partition_count; i++) {
        if (partition_router_authorize(f->session, &f->items[i].partition->id, &f->items[i].access) != 0) {
            service_fetch_expire(f->call);
            return;
        }
    }
}

static void expire(struct fetch_op *f);

static void on_deadline(struct env_timer *timer)
{
    expire(container_of(timer, struct fetch_op, deadline));
}

/* Sets the deadline, unless it is earlier already. */
static void limit_wait(struct fetch_op *f, uint64_t wait_ms)
{
    struct env *env = f->service->env;
    if (env_now_ms(env) + wait_ms >= f->deadline_ms)
        return;
    f->deadline_ms = env_now_ms(env) + wait_ms;
    env_timer_start(env, &f->deadline, wait_ms * NS_PER_MS, on_deadline);
}

static void wait_for_records(struct fetch_op *f)
{
    if (f->bucket_failed)
        limit_wait(f, BUCKET_ERROR_DELAY_MS);
    if (f->bucket_responded)
        schedule_pass(f);
    f->access_retries = f->awaits_access ? f->access_retries + 1 : 0;
    if (f->awaits_access)
        env_timer_start(f->service->env, &f->delayed_pass, FETCH_ACCESS_RETRY_MS * NS_PER_MS,
                        on_delayed_pass);
    if (!f->has_waited) {
        f->service->fetch_waits++;
        f->observer.changed = on_access_changed;
        access_add_observer(&f->service->sessions, &f->observer);
    }
    f->has_waited = true;
    fetch_drop_chunks(f);
    for (unsigned i = 0; i < f->call->partition_count; i++) {
        if (!watch(&f->items[i])) {
            schedule_pass(f);
            return;
        }
    }
}

/* Records in the bucket count towards min_bytes, like those that do not fit into the result. */
static bool is_enough(const struct fetch_op *f)
{
    if (f->failed || f->full || f->is_withheld)
        return true;
    size_t size = fetch_useful_bytes(f);
    return f->loading > 0 || f->bucket_failed || f->awaits_access ? size > 0 : size >= f->min_bytes;
}

static bool is_overdue(const struct fetch_op *f)
{
    return f->expired && !(f->outwaits_bucket && (f->loading > 0 || f->awaits_access) && !f->bucket_failed);
}

void fetch_pass_done(struct fetch_op *f)
{
    if (f->memory == FETCH_MEMORY_AWAITED && f->session != NULL)
        return;
    if (f->memory != FETCH_MEMORY_NONE)
        f->call->limits->release_memory(f->call->data);
    f->memory = FETCH_MEMORY_NONE;
    if (f->session != NULL && f->size_bytes > 0 && session_is_overdrawn(f->session)) {
        fetch_drop_chunks(f); /* Another fetch was faster. The next pass withholds the records. */
        schedule_pass(f);
        return;
    }
    if (is_enough(f) || is_overdue(f) || f->service->draining || !f->call->limits->may_wait(f->call->data))
        complete(f);
    else
        wait_for_records(f);
}

/* A waiting fetch holds no records, so it needs one more pass before it completes. */
static void expire(struct fetch_op *f)
{
    f->expired = true;
    if (f->read_count == 0 && !f->awaiting_leader)
        schedule_pass(f);
}

void service_fetch_expire(struct fetch_call *call)
{
    call->op->outwaits_bucket = false;
    expire(call->op);
}

void service_fetch_resume(struct fetch_call *call, bool has_memory)
{
    struct fetch_op *f = call->op;
    f->memory = has_memory ? FETCH_MEMORY_HELD : FETCH_MEMORY_DENIED;
    f->expired |= !has_memory;
    schedule_pass(f);
}

static void cancel(struct async *a)
{
    struct fetch_call *call = container_of(a, struct fetch_call, async);
    struct fetch_op *f = call->op;
    f->session = NULL;
    if (f->awaiting_leader)
        partition_router_cancel(&f->leader_wait);
    fetch_pass_abort(f);
    service_fetch_expire(call);
}

/* ---- starting ---- */

/* Returns true if none of the partitions has a leader. The fetch waits only then, because one partition's
 * election must not delay the records or redirects of the others. */
static bool all_await_leaders(struct fetch_op *f)
{
    for (unsigned i = 0; i < f->call->partition_count; i++) {
        struct partition *partition;
        (void)fetch_resolve(&f->items[i], &partition);
        if (f->items[i].partition->route.kind != ROUTE_NO_LEADER)
            return false;
    }
    return f->call->partition_count > 0;
}

static void on_leader_wait_done(struct partition_call *call, int status)
{
    struct fetch_op *f = container_of(call, struct fetch_op, leader_wait);
    (void)status; /* The pass resolves every partition again. */
    f->awaiting_leader = false;
    run_pass(f);
}

static void wait_for_leader(struct fetch_op *f)
{
    static const struct partition_call_ops ops = {.operation = ACL_READ, .done = on_leader_wait_done};
    f->awaiting_leader = true;
    partition_call_init(&f->leader_wait, f->call->partitions[0].id);
    partition_router_start(&f->leader_wait, f->session, &ops);
}

size_t service_fetch_state_bytes(unsigned partition_count)
{
    return sizeof(struct fetch_op) + partition_count * sizeof(struct fetch_item);
}

ASYNC_DEFINE_DELIVER(deliver, struct fetch_call)

static const struct async_type fetch_type = {.deliver = deliver, .cancel = cancel};

void service_fetch(const struct session *session, struct fetch_call *call,
                   void (*cb)(struct fetch_call *call, int status))
{
    struct fetch_op *f = memory_zalloc(service_fetch_state_bytes(call->partition_count));
    call->op = f;
    f->call = call;
    call->cb = cb;
    async_begin(&call->async, &fetch_type, session->service->env);
    f->service = session->service;
    f->session = session;
    f->max_bytes = min_size(min_size(call->max_bytes, FETCH_MAX_BYTES), session_fetch_limit(session));
    f->min_bytes = min_size(call->min_bytes, f->max_bytes);
    list_init(&f->reads);
    for (unsigned i = 0; i < call->partition_count; i++) {
        f->items[i].fetch = f;
        f->items[i].access.operation = ACL_READ;
        f->items[i].partition = &call->partitions[i];
        if (call->is_kafka_client)
            fetch_origins_note_fetch(session, &call->partitions[i].id, call->partitions[i].offset);
    }
    f->expired = call->max_wait_ms == 0;
    f->outwaits_bucket = call->limits->has_no_connection;
    f->deadline_ms = UINT64_MAX;
    if (!f->expired)
        limit_wait(f, call->max_wait_ms);
    if (all_await_leaders(f))
        wait_for_leader(f);
    else
        schedule_pass(f);
    async_submitted(&call->async);
}

/* ---- fetches without memory limits ---- */

static size_t grant_bytes(void *data, size_t wanted_bytes)
{
    (void)data;
    return wanted_bytes;
}

static bool grant(void *data)
{
    (void)data;
    return true;
}

static void release_nothing(void *data)
{
    (void)data;
}

const struct fetch_limits fetch_no_limits = {grant_bytes, grant_bytes, grant, grant, release_nothing, true};
