/* Shrinks the tail cache of an idle log. Most logs in a cluster are idle most of the time, and the page cache
 * can serve their readers. */
#include "node/base/memory.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/units.h"

enum { QUIET_CACHE_BYTES = 64 * 1024 };

static const uint64_t quiet_ns = NS_PER_S;

static void log_quiet_due(struct env_timer *timer)
{
    struct log *log = container_of(timer, struct log, quiet_timer);

    if (log->quiet_index == log->end.index)
        tail_evict(&log->tail, QUIET_CACHE_BYTES, log->durable_index);
    log_note_quiet(log);
}

void log_note_quiet(struct log *log)
{
    if (log->closing || env_timer_running(&log->quiet_timer) || log->tail.bytes <= QUIET_CACHE_BYTES)
        return;
    log->quiet_index = log->end.index;
    env_timer_start(log->options.env, &log->quiet_timer, quiet_ns, log_quiet_due);
}
