/* Keeps a log's memory within its own limit and the shared one, and shrinks it when the log is idle. Most
 * logs in a cluster are idle most of the time, and the page cache can serve their readers. */
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum {
    IDLE_CACHE_BYTES = 64 * 1024,
    WRITE_BEHIND_BYTES = 256 * 1024, /* Larger writes would save almost no more CPU time. */
};

static const uint64_t idle_ns = NS_PER_S;

/* Entries that are not durable yet count toward the limits of their producers instead. The entries that wait
 * to be written are in the tail cache too, except that it does not count state entries. */
static uint64_t memory_of(const struct log *log)
{
    uint64_t cached = log->tail.bytes > log->pending_bytes ? log->tail.bytes - log->pending_bytes : 0;

    return cached > log->wal.logged_memory ? cached : log->wal.logged_memory;
}

/* Evicts written entries down to `limit`, and requests a write if too many are unwritten. */
static void evict(struct log *log, uint64_t limit)
{
    tail_evict(&log->tail, limit, log->written_index);
    uint64_t unwritten = log->wal.logged_memory;
    if (unwritten > limit || unwritten >= WRITE_BEHIND_BYTES)
        log_request_write(log);
    log_cache_account(log->options.cache, &log->cache_user, memory_of(log));
}

static void on_shrink(struct cache_user *user)
{
    struct log *log = container_of(user, struct log, cache_user);

    evict(log, log->pending_bytes + user->bytes / 2);
    /* The pending entries have raised the limit above, and must not prevent the write. */
    if (log->wal.logged_memory >= user->bytes)
        log_request_write(log);
}

static void start_idle_timer(struct log *log);

static void on_idle_timer(struct env_timer *timer)
{
    struct log *log = container_of(timer, struct log, idle_timer);

    if (log->idle_index == log->end.index)
        evict(log, IDLE_CACHE_BYTES);
    start_idle_timer(log);
}

static void start_idle_timer(struct log *log)
{
    if (log->closing || log->status != 0 || env_timer_running(&log->idle_timer) ||
        log->tail.bytes <= IDLE_CACHE_BYTES)
        return;
    log->idle_index = log->end.index;
    env_timer_start(log->options.env, &log->idle_timer, idle_ns, on_idle_timer);
}

void log_memory_init(struct log *log)
{
    cache_user_init(&log->cache_user, on_shrink);
}

void log_limit_memory(struct log *log)
{
    evict(log, log->options.cache_bytes);
    log_cache_enforce(log->options.cache);
    start_idle_timer(log);
}
