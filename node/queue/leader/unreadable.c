#include "node/queue/leader/unreadable.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/takes.h"
#include "node/queue/leader/timer.h"
#include "proto/util/units.h"

enum {
    RETRY_MS = 5000,
    PATIENCE_MS = 500, /* A single pass proves nothing, because the next one may postpone the record. */
};

static int64_t count_from(const struct served_queue *q, int64_t offset)
{
    const struct offset_set *unreadable = &queue_log_losses(q->leader->log)->unreadable;
    return timer_is_bypassed(q) ? 0 : offset_set_skip(unreadable, offset) - offset;
}

bool unreadable_postpone(struct served_queue *q, const struct range *r)
{
    const int64_t count = count_from(q, range_first_record(r));
    if (count == 0)
        return false;
    struct range range = range_in_state(r, r->first, min_i64(r->first + count, r->end), MESSAGE_DELAYED);
    range.time_ms = q->leader->now_ms + RETRY_MS;
    PLAN(q, OPERATION_PUT, .range = range);
    leader_wake_in(q->leader, 0);
    q->unreadable.since_ns = 0;
    return true;
}

int64_t unreadable_take_up(struct served_queue *q, int64_t offset)
{
    const struct queue_state *s = q->state;
    const struct queue_log *log = q->leader->log;
    const int64_t end = min_i64(offset + count_from(q, offset), served_queue_end(q));
    if (end == offset || s->levels > 1 || q->filter != NULL || q->settings.ordered_by_key ||
        s->span_count > 0 || range_set_count(&s->skipped, offset, end) > 0 ||
        (log->has_removals && log->ops->count_removed(log, offset, end) > 0))
        return 0;
    served_queue_set_flag(q, QUEUE_IGNORED_DELAYS, true); /* A record that heals may not be due yet. */
    unreadable_postpone(q, &(struct range){.first = offset, .end = end});
    limits_recount(q);
    return end - offset;
}

void unreadable_note_wait(struct served_queue *q, int64_t offset)
{
    q->unreadable.is_awaited |= offset_set_has(&queue_log_losses(q->leader->log)->unreadable, offset);
}

bool unreadable_end_wait(struct served_queue *q)
{
    const bool was_awaited = q->unreadable.is_awaited;
    q->unreadable.is_awaited = false;
    return was_awaited;
}

void unreadable_fail_consumers(struct served_queue *q)
{
    const uint64_t now_ns = env_now_ns(q->leader->log->env);
    if (!unreadable_end_wait(q) || q->settings.paused != QUEUE_RUNNING) {
        q->unreadable.since_ns = 0;
        return;
    }

    if (q->unreadable.since_ns == 0)
        q->unreadable.since_ns = now_ns;
    const uint64_t until_ns = q->unreadable.since_ns + PATIENCE_MS * NS_PER_MS;
    if (now_ns < until_ns) {
        leader_wake_in(q->leader, until_ns - now_ns);
        return;
    }

    q->unreadable.since_ns = 0; /* A client that returns gets the same time to find a message. */
    takes_reject_stalled(q, ERR_CORRUPT);
    holders_end_stalled(q, ERR_CORRUPT);
}
