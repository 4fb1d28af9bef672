/* The production environment: a libuv loop, timers on a timerfd, deferred tasks and signals. */
#include "node/env/linux/env_uv.h"
#include "node/base/assert.h"
#include "node/env/http/curl_client.h"
#include "node/env/linux/env_posix.h"
#include "node/env/linux/production.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

int env_uv_error(int status)
{
    return status == UV_EOF ? ERR_CLOSED : error_from_errno(status);
}

/* ---- clock and randomness ---- */

static uint64_t clock_ns(struct env *env)
{
    (void)env;
    return posix_clock_ns();
}

static uint64_t now_ns(struct env *env)
{
    struct env_uv *e = env_uv_of(env);
    if (!e->in_iteration) /* Do not cache the time outside the loop, because start-up may take long. */
        return posix_clock_ns();
    if (e->now_ns == 0)
        e->now_ns = posix_clock_ns();
    return e->now_ns;
}

static int64_t read_clock_ms(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / (long)NS_PER_MS;
}

static int64_t uptime_ms(struct env *env)
{
    (void)env;
    return read_clock_ms(CLOCK_BOOTTIME);
}

static int64_t wall_us(struct env *env)
{
    (void)env;
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static uint64_t random_number(struct env *env)
{
    return prng_next(&env_uv_of(env)->prng);
}

static void random_bytes(struct env *env, void *out, size_t size)
{
    (void)env;
    char *at = out;
    while (size > 0) {
        ssize_t n = getrandom(at, size, 0);
        if (n < 0 && errno == EINTR)
            continue;
        ASSERT(n > 0); /* Abort rather than risk duplicate identifiers. */
        at += n;
        size -= (size_t)n;
    }
}

/* ---- timers ---- */

/* Arms the timerfd with a relative time, because tools that shift a process's wall clock (libfaketime) also
 * shift absolute deadlines on the monotonic clock. `delay_ns` must not be 0, which would disarm the timer. */
static void timer_fd_arm(struct env_uv *e, uint64_t deadline_ns, uint64_t delay_ns)
{
    struct itimerspec when = {.it_value = {(time_t)(delay_ns / NS_PER_S), (long)(delay_ns % NS_PER_S)}};
    int rv = timerfd_settime(e->timer_fd, 0, &when, NULL);
    ASSERT(rv == 0);
    e->armed_ns = deadline_ns;
}

static void on_timer_fd(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    struct env_uv *e = poll->data;
    uint64_t times;
    ssize_t n = read(e->timer_fd, &times, sizeof(times));
    if (n == sizeof(times))
        e->armed_ns = 0;
}

/* Returns true if no timer is due, so the loop may block. The timerfd is re-armed only when the earliest
 * deadline has moved closer: a spurious wake-up costs less than a system call for each restarted timer. */
static bool timers_prepare(struct env_uv *e)
{
    uint64_t next_ns = timer_heap_next(&e->base.timers);
    if (next_ns == UINT64_MAX)
        return true;
    uint64_t current_ns = posix_clock_ns();
    if (next_ns <= current_ns)
        return false;
    if (e->armed_ns == 0 || next_ns < e->armed_ns)
        timer_fd_arm(e, next_ns, next_ns - current_ns);
    return true;
}

static void timers_init(struct env_uv *e)
{
    e->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
    ASSERT(e->timer_fd >= 0);
    int rv = uv_poll_init(&e->loop, &e->timer_poll, e->timer_fd);
    ASSERT(rv == 0);
    e->timer_poll.data = e;
    rv = uv_poll_start(&e->timer_poll, UV_READABLE, on_timer_fd);
    ASSERT(rv == 0);
    uv_unref((uv_handle_t *)&e->timer_poll);
}

/* ---- worker jobs ---- */

static void work(struct env *env, struct env_work *job)
{
    work_pool_submit(env_uv_of(env)->pool, job);
}

static void compute(struct env *env, struct env_work *job)
{
    work_pool_submit(env_uv_of(env)->compute_pool, job);
}

static void shared_dir_work(struct env *env, struct env_work *job)
{
    work_pool_submit(env_uv_of(env)->shared_dir_pool, job);
}

static bool has_jobs(const struct env_uv *e)
{
    return work_pool_outstanding(e->pool) > 0 || work_pool_outstanding(e->compute_pool) > 0 ||
           work_pool_outstanding(e->shared_dir_pool) > 0;
}

static void post(struct env *env, struct env_post *request)
{
    post_box_put(env_uv_of(env)->posts, request);
}

/* ---- event loop ---- */

/* Returns true if an event can still occur. Our internal handles are unreferenced, so only the owner's
 * handles, timers, tasks and jobs keep the loop alive. */
static bool alive(struct env_uv *e)
{
    return timer_heap_next(&e->base.timers) != UINT64_MAX || env_has_deferred(&e->base) || has_jobs(e) ||
           uv_loop_alive(&e->loop);
}

static void run_iteration(struct env_uv *e, bool wait)
{
    e->in_iteration = true;
    if (env_has_deferred(&e->base))
        watchdog_note_busy(e->watchdog);
    env_run_deferred(&e->base);
    /* The deferred tasks may have closed the last event source, in which case waiting would block forever. */
    wait = wait && alive(e) && timers_prepare(e) && !env_has_deferred(&e->base);
    e->now_ns = 0;
    watchdog_note_idle(e->watchdog);
    /* uv_run returns without polling if the loop has no referenced handle. */
    uv_ref((uv_handle_t *)&e->timer_poll);
    uv_run(&e->loop, wait ? UV_RUN_ONCE : UV_RUN_NOWAIT);
    uv_unref((uv_handle_t *)&e->timer_poll);
    watchdog_note_busy(e->watchdog);
    env_run_timers(&e->base.timers, now_ns(&e->base));
    env_run_deferred(&e->base);
    if (!env_has_deferred(&e->base)) /* The remaining tasks run before the next poll too. */
        watchdog_note_idle(e->watchdog);
    e->in_iteration = false;
    e->now_ns = 0;
}

static void run(struct env *env)
{
    struct env_uv *e = env_uv_of(env);
    e->stopping = false;
    posix_shorten_time_slice();
    while (!e->stopping && alive(e))
        run_iteration(e, true);
}

static void run_once(struct env *env, bool wait)
{
    run_iteration(env_uv_of(env), wait);
}

static void stop(struct env *env)
{
    env_uv_of(env)->stopping = true;
}

/* ---- signals ---- */

struct signal_watch {
    struct list node;
    uv_signal_t signal;
    void (*cb)(void *data, int signal);
    void *data;
};

static void on_signal_closed(uv_handle_t *handle)
{
    free(handle->data);
}

static void on_signal_received(uv_signal_t *handle, int signal)
{
    struct signal_watch *watch = handle->data;
    watch->cb(watch->data, signal);
}

static int on_signal(struct env *env, int signal, void (*cb)(void *data, int signal), void *data)
{
    struct env_uv *e = env_uv_of(env);
    struct signal_watch *watch = memory_zalloc(sizeof(*watch));
    int rv = uv_signal_init(&e->loop, &watch->signal);
    if (rv != 0) {
        free(watch);
        return env_uv_error(rv);
    }
    watch->signal.data = watch;
    watch->cb = cb;
    watch->data = data;
    rv = uv_signal_start(&watch->signal, on_signal_received, signal);
    if (rv != 0) {
        uv_close((uv_handle_t *)&watch->signal, on_signal_closed);
        return env_uv_error(rv);
    }
    uv_unref((uv_handle_t *)&watch->signal);
    list_push(&e->signals, &watch->node);
    return 0;
}

static void signals_close(struct env_uv *e)
{
    while (!list_empty(&e->signals)) {
        struct signal_watch *watch = LIST_ITEM(list_first(&e->signals), struct signal_watch, node);
        list_remove(&watch->node);
        uv_close((uv_handle_t *)&watch->signal, on_signal_closed);
    }
}

/* ---- create and destroy ---- */

static void destroy(struct env *env)
{
    struct env_uv *e = env_uv_of(env);
    ASSERT(e->open == 0);
    curl_client_destroy(env->http);
    curl_client_destroy(env->trusted_http);
    while (uv_loop_alive(&e->loop) || env_has_deferred(env) || has_jobs(e))
        run_iteration(e, true);
    signals_close(e);
    work_pool_destroy(e->pool);
    work_pool_destroy(e->compute_pool);
    work_pool_destroy(e->shared_dir_pool);
    post_box_destroy(e->posts);
    remover_destroy(e->remover);
    uv_close((uv_handle_t *)&e->timer_poll, NULL);
    uv_run(&e->loop, UV_RUN_DEFAULT);
    close(e->timer_fd);
    int rv = uv_loop_close(&e->loop);
    ASSERT(rv == 0);
    env_close(env);
    free(e);
}

static uint64_t memory_bytes(struct env *env)
{
    (void)env;
    uint64_t total = uv_get_total_memory(), allowed = uv_get_constrained_memory();
    return allowed != 0 && allowed < total ? allowed : total;
}

static const struct env_ops ops = {
    .now_ns = now_ns,
    .clock_ns = clock_ns,
    .uptime_ms = uptime_ms,
    .wall_us = wall_us,
    .random = random_number,
    .random_bytes = random_bytes,
    .memory_bytes = memory_bytes,
    .work = work,
    .compute = compute,
    .shared_dir_work = shared_dir_work,
    .post = post,
    .file_open = posix_file_open,
    .dir_create = posix_dir_create,
    .dir_sync = posix_dir_sync,
    .dir_list = posix_dir_list,
    .rename = posix_rename,
    .rename_exclusive = posix_rename_exclusive,
    .remove = uv_remove,
    .dir_remove = uv_dir_remove,
    .disk_usage = posix_disk_usage,
    .inodes = posix_inodes,
    .process_usage = posix_process_usage,
    .connect = uv_stream_connect,
    .listen = uv_listener_listen,
    .attach = uv_stream_attach,
    .send_datagrams = posix_send_datagrams,
    .run = run,
    .run_once = run_once,
    .stop = stop,
    .on_signal = on_signal,
    .destroy = destroy,
};

struct env *env_uv_create(uint64_t seed)
{
    signal(SIGPIPE, SIG_IGN); /* A closed peer must fail the write instead of killing the process. */
    struct env_uv *e = memory_zalloc(sizeof(*e));
    env_init(&e->base, &ops);
    int rv = uv_loop_init(&e->loop);
    ASSERT(rv == 0);
    list_init(&e->signals);
    timers_init(e);
    e->pool = work_pool_create(&e->loop);
    e->compute_pool = work_pool_create(&e->loop);
    e->shared_dir_pool = work_pool_create(&e->loop);
    e->posts = post_box_create(&e->loop);
    e->remover = remover_create();
    e->base.http = curl_client_create(&e->base, false);
    e->base.trusted_http = curl_client_create(&e->base, true);
    if (seed == 0)
        random_bytes(&e->base, &seed, sizeof(seed));
    prng_init(&e->prng, seed);
    return &e->base;
}
