/* Keeps a log's memory within its own limit and the shared one, and evicts the entries that no reader is
 * about to read. The page cache serves the readers that come later. */
#include "node/base/varied_limit.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

enum {
    IDLE_CACHE_BYTES = 64 * 1024,
    NEGLIGIBLE_BYTES = 4 * 1024,
    WRITE_BEHIND_BYTES = 256 * 1024, /* On average. Larger writes would save almost no more CPU time. */
};

static const uint64_t interval_ns = NS_PER_S;
/* A reader that has not returned after this time is gone. */
static const uint64_t long_interval_ns = 10 * NS_PER_S;

/* ---- readers ---- */

static bool has_readers(const struct log *log)
{
    return env_now_ns(log->options.env) - log->expiry.read_ns < long_interval_ns;
}

/* Reads that follow each other within one interval keep this true, because `read_ns` lags by at most one. */
static bool is_being_read(const struct log *log)
{
    return env_now_ns(log->options.env) - log->expiry.read_ns < 2 * interval_ns;
}

/* The intervals advance only with reads, so a consumer that polls every few seconds keeps its entries. */
void log_note_read(struct log *log, int64_t offset)
{
    struct log_expiry *e = &log->expiry;
    uint64_t now_ns = env_now_ns(log->options.env);

    if (now_ns - e->read_ns >= interval_ns) {
        e->previous_read_offset = has_readers(log) ? e->read_offset : INT64_MAX;
        e->read_offset = offset;
        e->read_ns = now_ns;
    }
    e->read_offset = min_i64(e->read_offset, offset);
}

/* Returns the lowest offset that a reader may need next, or INT64_MAX. */
static int64_t wanted_offset(const struct log *log)
{
    return has_readers(log) ? min_i64(log->expiry.read_offset, log->expiry.previous_read_offset) : INT64_MAX;
}

/* ---- limits ---- */

/* Entries that are not durable yet count toward the limits of their producers instead. The entries that wait
 * to be written are in the tail cache too, except that it does not count state entries. */
static uint64_t memory_of(const struct log *log)
{
    uint64_t cached = log->tail.bytes > log->pending_bytes ? log->tail.bytes - log->pending_bytes : 0;

    return cached > log->wal.logged_memory ? cached : log->wal.logged_memory;
}

/* Evicts written entries down to `limit`, and the expired ones. Requests a write if too many are unwritten.
 * Expiry never causes a write, which would be a small one. */
static void evict(struct log *log, uint64_t limit)
{
    tail_evict(&log->tail, limit, log->written_index);
    tail_expire(&log->tail, log->expiry.is_unused ? 0 : IDLE_CACHE_BYTES,
                min_u64(log->expiry.old_index, log->written_index), wanted_offset(log));
    uint64_t unwritten = log->wal.logged_memory;
    if (unwritten > limit || unwritten >= varied_limit(WRITE_BEHIND_BYTES, log->options.raft_group_id))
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

/* ---- expiry ---- */

static void start_timer(struct log *log);

static void on_timer(struct env_timer *timer)
{
    struct log *log = container_of(timer, struct log, expiry.timer);
    struct log_expiry *e = &log->expiry;
    bool is_idle = e->end_index == log->end.index;

    e->old_index = e->end_index - 1;
    e->is_unused = is_idle && e->is_slow && wanted_offset(log) == INT64_MAX;
    evict(log, is_idle && !is_being_read(log) ? IDLE_CACHE_BYTES : log->options.cache_bytes);
    start_timer(log);
}

static void start_timer(struct log *log)
{
    struct log_expiry *e = &log->expiry;
    bool is_slow = log->tail.bytes <= IDLE_CACHE_BYTES;

    if (log->closing || log->status != 0 || log->tail.bytes <= NEGLIGIBLE_BYTES ||
        (env_timer_running(&e->timer) && (is_slow || !e->is_slow)))
        return;
    e->is_slow = is_slow;
    e->end_index = log->end.index;
    env_timer_start(log->options.env, &e->timer, is_slow ? long_interval_ns : interval_ns, on_timer);
}

void log_memory_init(struct log *log)
{
    cache_user_init(&log->cache_user, on_shrink);
    log->expiry.read_offset = log->expiry.previous_read_offset = INT64_MAX;
}

void log_limit_memory(struct log *log)
{
    log->expiry.is_unused &= log->expiry.end_index == log->end.index;
    evict(log, log->options.cache_bytes);
    log_cache_enforce(log->options.cache);
    start_timer(log);
}
