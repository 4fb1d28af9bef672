/* Dispatches the env functions to the implementation, and runs timers and deferred tasks. */
#include "node/base/assert.h"
#include "node/base/feature_level.h"
#include "node/env/activity.h"
#include "node/env/compute.h"
#include "node/env/corruption.h"
#include "node/env/datagram.h"
#include "node/env/env_ops.h"
#include "node/env/flush_task.h"
#include "node/env/half_close.h"
#include "node/env/http_client.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/shared_dir.h"
#include "proto/util/memory.h"
#include <stdatomic.h>
#include <string.h>

void env_init(struct env *env, const struct env_ops *ops)
{
    env->ops = ops;
    timer_heap_init(&env->timers);
    list_init(&env->deferred);
    list_init(&env->flushes);
    env->pacer = (struct pacer){0};
    job_queue_init(&env->costly_jobs[0]);
    job_queue_init(&env->costly_jobs[1]);
    decode_pool_init(&env->decode_pool);
    read_permits_init(&env->read_permits);
    env->activity = NULL;
    env->is_simulated = false;
    env->max_feature_level = FEATURE_LEVEL_MAX;
    env->sabotage = SABOTAGE_NONE;
    env->small_thresholds = 0;
    env->watcher.notify = NULL;
    memset(env->thresholds_exceeded, 0, sizeof(env->thresholds_exceeded));
    limit_usage_init(env);
    corruption_init(env);
}

void env_close(struct env *env)
{
    limit_usage_close(env);
    corruption_close(env);
    timer_heap_close(&env->timers);
    turn_queue_close(&env->pacer.waiting);
    job_queue_close(&env->costly_jobs[0]);
    job_queue_close(&env->costly_jobs[1]);
    decode_pool_close(&env->decode_pool);
    read_permits_close(&env->read_permits);
}

bool env_is_simulated(const struct env *env)
{
    return env->is_simulated;
}

#if SABOTAGE_IS_BUILT
/* packaging/no_sabotage.sh looks for this symbol, so no optimization may remove it. */
__attribute__((used)) bool env_sabotaged(const struct env *env, enum sabotage sabotage)
{
    return env->sabotage == sabotage;
}
#endif

size_t env_threshold(const struct env *env, enum threshold threshold, size_t usual, size_t small)
{
    return (env->small_thresholds >> threshold & 1) != 0 ? small : usual;
}

void env_threshold_exceeded(struct env *env, enum threshold threshold)
{
    env->thresholds_exceeded[threshold]++;
}

/* The watchdog reads the activities in a signal handler, so the compiler must keep the order of the stores.
 */
void activity_begin(struct env *env, struct activity *activity)
{
    activity->outer = env->activity;
    atomic_signal_fence(memory_order_seq_cst);
    env->activity = activity;
}

void activity_end(struct env *env)
{
    env->activity = env->activity->outer;
    atomic_signal_fence(memory_order_seq_cst);
}

/* ---- clock and randomness ---- */

uint64_t env_now_ns(struct env *env)
{
    return env->ops->now_ns(env);
}

uint64_t env_clock_ns(struct env *env)
{
    return env->ops->clock_ns(env);
}

int64_t env_uptime_ms(struct env *env)
{
    return env->ops->uptime_ms(env);
}

int64_t env_wall_ms(struct env *env)
{
    return env_wall_us(env) / 1000;
}

int64_t env_wall_us(struct env *env)
{
    return env->ops->wall_us(env);
}

uint64_t env_random(struct env *env)
{
    return env->ops->random(env);
}

void env_random_bytes(struct env *env, void *out, size_t size)
{
    env->ops->random_bytes(env, out, size);
}

/* ---- timers and deferred work ---- */

void env_timer_start(struct env *env, struct env_timer *timer, uint64_t delay_ns,
                     void (*cb)(struct env_timer *timer))
{
    uint64_t now_ns = env_now_ns(env);
    timer->cb = cb;
    timer_heap_start(&env->timers, &timer->slot,
                     delay_ns < UINT64_MAX - now_ns ? now_ns + delay_ns : UINT64_MAX - 1);
}

void env_timer_stop(struct env *env, struct env_timer *timer)
{
    timer_heap_stop(&env->timers, &timer->slot);
}

unsigned env_run_timers(struct timer_heap *timers, uint64_t now_ns)
{
    /* Timers that a callback starts sort after all timers that were already due, so the loop can stop at the
     * first new one. */
    uint64_t end = timers->next_sequence;
    unsigned fired = 0;
    for (struct heap_timer *slot; (slot = timer_heap_pop(timers, now_ns, end)) != NULL; fired++) {
        struct env_timer *timer = container_of(slot, struct env_timer, slot);
        timer->cb(timer);
    }
    return fired;
}

static bool task_waiting(const struct env_task *task)
{
    return task->node.next != NULL && !list_empty(&task->node);
}

static void queue_task(struct list *queue, struct env_task *task, void (*cb)(struct env_task *task))
{
    if (task_waiting(task))
        return;
    task->cb = cb;
    list_push(queue, &task->node);
}

/* An idle task must not point to itself. A copy, such as that of a completed request, would seem to be
 * queued, and would never run. */
static void dequeue_task(struct env_task *task)
{
    list_remove(&task->node);
    task->node = (struct list){0};
}

void env_defer(struct env *env, struct env_task *task, void (*cb)(struct env_task *task))
{
    queue_task(&env->deferred, task, cb);
}

void env_defer_flush(struct env *env, struct env_task *task, void (*cb)(struct env_task *task))
{
    queue_task(&env->flushes, task, cb);
}

void env_task_stop(struct env *env, struct env_task *task)
{
    (void)env;
    if (task_waiting(task))
        dequeue_task(task);
}

/* Runs the tasks that are in the queue now. */
static void run_tasks(struct list *queue)
{
    struct list batch;
    list_init(&batch);
    list_move(queue, &batch);
    while (!list_empty(&batch)) {
        struct env_task *task = LIST_ITEM(list_first(&batch), struct env_task, node);
        dequeue_task(task);
        task->cb(task);
    }
}

void env_run_deferred(struct env *env)
{
    enum { MAX_PASSES = 8, MAX_PASSES_PER_FLUSH = 4 };
    for (int pass = 1; pass <= MAX_PASSES && env_has_deferred(env); pass++) {
        run_tasks(&env->deferred);
        if (list_empty(&env->deferred) || pass % MAX_PASSES_PER_FLUSH == 0)
            run_tasks(&env->flushes);
    }
}

void env_work(struct env *env, struct env_work *job, void (*work)(struct env_work *job),
              void (*done)(struct env_work *job))
{
    job->work = work;
    job->done = done;
    env->ops->work(env, job);
}

void env_compute(struct env *env, struct env_work *job, void (*work)(struct env_work *job),
                 void (*done)(struct env_work *job))
{
    job->work = work;
    job->done = done;
    (env->ops->compute != NULL ? env->ops->compute : env->ops->work)(env, job);
}

void env_shared_dir_work(struct env *env, struct env_work *job, void (*work)(struct env_work *job),
                         void (*done)(struct env_work *job))
{
    job->work = work;
    job->done = done;
    (env->ops->shared_dir_work != NULL ? env->ops->shared_dir_work : env->ops->work)(env, job);
}

void env_post(struct env *env, struct env_post *post, void (*cb)(struct env_post *post))
{
    post->cb = cb;
    env->ops->post(env, post);
}

/* ---- files ---- */

int env_file_open(struct env *env, const char *path, int flags, struct env_file **file)
{
    ASSERT((flags & (ENV_READ | ENV_WRITE)) != 0);
    int status = env->ops->file_open(env, path, flags, file);
    if (status == 0)
        (*file)->env = env;
    return status;
}

void env_file_close(struct env *env, struct env_file *file)
{
    (void)env;
    file->ops->close(file);
}

ssize_t env_file_read(struct env_file *file, void *data, size_t size, uint64_t position)
{
    return file->ops->read(file, data, size, position);
}

bool env_file_is_cached(struct env_file *file, uint64_t position, size_t size)
{
    return file->ops->is_cached(file, position, size);
}

bool env_file_read_cached(struct env_file *file, void *data, size_t size, uint64_t position)
{
    return (file->ops->try_read != NULL && file->ops->try_read(file, data, size, position)) ||
           (env_file_is_cached(file, position, size) &&
            env_file_read(file, data, size, position) == (ssize_t)size);
}

void env_file_drop_cache(struct env_file *file, uint64_t position, uint64_t size)
{
    file->ops->drop_cache(file, position, size);
}

int env_file_write(struct env_file *file, const struct env_iovec *iov, unsigned n, uint64_t position)
{
    return file->ops->write(file, iov, n, position);
}

static void count_sync(struct env *env, enum env_sync_kind kind)
{
    if (env != NULL)
        atomic_fetch_add_explicit(&env->syncs[kind], 1, memory_order_relaxed);
}

uint64_t env_sync_count(struct env *env, enum env_sync_kind kind)
{
    return atomic_load_explicit(&env->syncs[kind], memory_order_relaxed);
}

int env_file_sync_frame(struct env_file *file)
{
    count_sync(file->env, ENV_SYNC_FRAME);
    return file->ops->sync(file);
}

int env_file_sync(struct env_file *file)
{
    count_sync(file->env, ENV_SYNC_OTHER);
    return file->ops->sync(file);
}

int env_file_allocate(struct env_file *file, uint64_t position, uint64_t size)
{
    return file->ops->allocate(file, position, size);
}

void env_file_start_writeback(struct env_file *file, uint64_t position, uint64_t size)
{
    if (file->ops->start_writeback != NULL)
        file->ops->start_writeback(file, position, size);
}

void env_file_discard(struct env_file *file, uint64_t position, uint64_t size)
{
    if (file->ops->discard != NULL)
        file->ops->discard(file, position, size);
}

int env_file_truncate(struct env_file *file, uint64_t size)
{
    return file->ops->truncate(file, size);
}

int env_file_size(struct env_file *file, uint64_t *size)
{
    return file->ops->size(file, size);
}

uint64_t env_file_next_data(struct env_file *file, uint64_t position)
{
    return file->ops->next_data != NULL ? file->ops->next_data(file, position) : position;
}

unsigned env_file_permissions(struct env_file *file)
{
    return file->ops->permissions != NULL ? file->ops->permissions(file) : 0;
}

int env_file_lock(struct env_file *file)
{
    return file->ops->lock(file);
}

int env_dir_create(struct env *env, const char *path)
{
    return env->ops->dir_create(env, path);
}

int env_dir_sync(struct env *env, const char *path)
{
    int status = env->ops->dir_sync(env, path);
    if (status != ERR_NOT_FOUND)
        count_sync(env, ENV_SYNC_OTHER);
    return status;
}

int env_dir_list(struct env *env, const char *path, void (*each)(void *data, const char *name), void *data)
{
    return env->ops->dir_list(env, path, each, data);
}

int env_rename(struct env *env, const char *from, const char *to)
{
    return env->ops->rename(env, from, to);
}

int env_rename_exclusive(struct env *env, const char *from, const char *to)
{
    return env->ops->rename_exclusive(env, from, to);
}

int env_remove(struct env *env, const char *path)
{
    return env->ops->remove(env, path);
}

int env_dir_remove(struct env *env, const char *path)
{
    return env->ops->dir_remove(env, path);
}

int env_free_space(struct env *env, const char *path, uint64_t *bytes)
{
    struct env_disk_usage usage;
    int rv = env_disk_usage(env, path, &usage);
    if (rv == 0)
        *bytes = usage.free_bytes;
    return rv;
}

int env_disk_usage(struct env *env, const char *path, struct env_disk_usage *usage)
{
    return env->ops->disk_usage(env, path, usage);
}

struct env_inodes env_inodes(struct env *env, const char *path)
{
    return env->ops->inodes != NULL ? env->ops->inodes(env, path) : (struct env_inodes){0};
}

int env_send_datagrams(struct env *env, const char *path, const struct env_iovec *messages, size_t count,
                       size_t *sent)
{
    *sent = 0;
    return env->ops->send_datagrams != NULL ? env->ops->send_datagrams(env, path, messages, count, sent)
                                            : ERR_UNSUPPORTED;
}

void env_process_usage(struct env *env, struct env_process_usage *usage)
{
    *usage = (struct env_process_usage){0};
    if (env->ops->process_usage != NULL)
        env->ops->process_usage(env, usage);
}

/* ---- memory ---- */

uint64_t env_memory_bytes(struct env *env)
{
    return env->ops->memory_bytes(env);
}

/* ---- streams ---- */

int env_connect(struct env *env, const char *host, uint16_t port, uint64_t timeout_ns,
                struct env_stream **stream, void (*cb)(void *data, struct env_stream *stream, int status),
                void *data)
{
    return env->ops->connect(env, host, port, timeout_ns, stream, cb, data);
}

int env_listen(struct env *env, const char *host, uint16_t port, struct env_listener **listener,
               void (*cb)(void *data, struct env_stream *stream), void *data)
{
    return env->ops->listen(env, host, port, listener, cb, data);
}

uint16_t env_listener_port(const struct env_listener *listener)
{
    return listener->ops->port(listener);
}

void env_listener_close(struct env_listener *listener)
{
    listener->ops->close(listener);
}

void env_stream_read_start(struct env_stream *stream, const struct env_stream_callbacks *callbacks,
                           void *data)
{
    stream->ops->read_start(stream, callbacks, data);
}

void env_stream_read_stop(struct env_stream *stream)
{
    stream->ops->read_stop(stream);
}

void env_stream_read_resume(struct env_stream *stream)
{
    stream->ops->read_resume(stream);
}

int env_stream_write(struct env_stream *stream, struct env_write *req, const struct slice *slices, unsigned n,
                     void (*cb)(struct env_write *req, int status))
{
    return stream->ops->write(stream, req, slices, n, cb);
}

size_t env_stream_pending(const struct env_stream *stream)
{
    return stream->ops->pending(stream);
}

const char *env_stream_peer(const struct env_stream *stream)
{
    return stream->ops->peer(stream);
}

const char *env_stream_local_host(const struct env_stream *stream)
{
    return stream->ops->local_host != NULL ? stream->ops->local_host(stream) : "";
}

bool env_stream_is_loopback(const struct env_stream *stream)
{
    return stream->ops->is_loopback(stream);
}

void env_stream_half_close(struct env_stream *stream)
{
    if (stream->ops->half_close != NULL)
        stream->ops->half_close(stream);
}

void env_stream_close(struct env_stream *stream, void (*cb)(void *data), void *data)
{
    stream->ops->close(stream, cb, data);
}

/* ---- event loop ---- */

void env_run(struct env *env)
{
    env->ops->run(env);
}

void env_run_once(struct env *env, bool wait)
{
    env->ops->run_once(env, wait);
}

void env_stop(struct env *env)
{
    env->ops->stop(env);
}

int env_on_signal(struct env *env, int signal, void (*cb)(void *data, int signal), void *data)
{
    return env->ops->on_signal(env, signal, cb, data);
}

void env_destroy(struct env *env)
{
    env->ops->destroy(env);
}

/* ---- outgoing HTTP requests ---- */

struct http_transfer *env_http_send(struct env *env, const struct http_outbound *request)
{
    return env->http->send(env->http, request);
}

void env_http_stop(struct env *env, struct http_transfer *transfer)
{
    env->http->stop(env->http, transfer);
}

struct http_transfer *env_trusted_http_send(struct env *env, const struct http_outbound *request)
{
    return env->trusted_http->send(env->trusted_http, request);
}

void env_trusted_http_stop(struct env *env, struct http_transfer *transfer)
{
    env->trusted_http->stop(env->trusted_http, transfer);
}

uint32_t env_max_feature_level(const struct env *env)
{
    return env->max_feature_level;
}
