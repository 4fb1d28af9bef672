/* Shrinks the tail cache of an idle log. Most logs in a cluster are idle most of the time, and the page cache
 * can serve their readers. */
#include "node/base/memory.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/units.h"

enum { IDLE_CACHE_BYTES = 64 * 1024 };

static const uint64_t idle_ns = NS_PER_S;

static void log_idle_due(struct env_timer *timer)
{
    struct log *log = container_of(timer, struct log, idle_timer);

    if (log->idle_index == log->end.index)
        tail_evict(&log->tail, IDLE_CACHE_BYTES, log->durable_index);
    log_start_idle_timer(log);
}

void log_start_idle_timer(struct log *log)
{
    if (log->closing || env_timer_running(&log->idle_timer) || log->tail.bytes <= IDLE_CACHE_BYTES)
        return;
    log->idle_index = log->end.index;
    env_timer_start(log->options.env, &log->idle_timer, idle_ns, log_idle_due);
}
