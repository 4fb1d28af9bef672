#include "node/queue/leader/unreadable.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/timer.h"

enum { RETRY_MS = 5000 };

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
