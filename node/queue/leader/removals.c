#include "node/queue/leader/removals.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/retention.h"
#include "node/queue/leader/totals.h"

/* ---- the removals that a queue knows ---- */

/* The marks show the subjects before a new leader has applied the settings. */
static bool is_filtered(const struct served_queue *q)
{
    return q->filter != NULL || q->state->marks.subjects_hash != 0;
}

/* Under the other policies, each acknowledgement would change the state of all filtered queues. */
static bool tracks_removals(const struct served_queue *q)
{
    return !is_filtered(q) || q->leader->log->retention == TOPIC_RETAIN_LIMITS;
}

/* Counts the removed offsets in a range, without those that await removals_plan. */
static int64_t count_planned(const struct served_queue *q, int64_t first, int64_t end)
{
    const struct queue_log *log = q->leader->log;
    if (!log->has_removals || !tracks_removals(q))
        return 0;
    return (int64_t)(log->ops->count_removed(log, first, end) -
                     offset_set_count(&q->leader->removed, first, end));
}

static void set_known(struct served_queue *q, int64_t count)
{
    struct queue_marks marks = q->state->marks;
    marks.known_removals = tracks_removals(q) ? max_i64(count, 0) : 0;
    if (marks.known_removals != q->state->marks.known_removals)
        PLAN(q, OPERATION_MARK, .marks = marks);
}

static void count_deleted(struct served_queue *q, uint64_t count)
{
    totals_count_removed(q, QUEUE_RULE_DELETED, count);
    totals_ignore(q, -(int64_t)count); /* A cursor will pass them as holes. */
}

void removals_mark_known(struct served_queue *q)
{
    set_known(q, count_planned(q, queue_state_lowest_cursor(q->state), INT64_MAX));
}

void removals_note_advance(struct served_queue *q, int64_t cursor)
{
    const int64_t known = q->state->marks.known_removals;
    if (known > 0)
        set_known(q, known - count_planned(q, cursor, queue_state_lowest_cursor(q->state)));
}

void removals_count_missed(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    const struct queue_log *log = q->leader->log;
    const int64_t cursor = queue_state_lowest_cursor(s), removed = count_planned(q, cursor, INT64_MAX);
    if (removed <= s->marks.known_removals || !served_queue_is_subscribed(q))
        return;
    /* The number does not show which offsets they are, and includes those that retention has deleted. */
    if (is_filtered(q) || cursor < queue_state_highest_cursor(s) || s->skipped.count > 0 ||
        log->has_markers || log->is_compacted ||
        log->ops->skip_removed(log, cursor) < log->ops->start_offset(log))
        totals_note_estimate(q);
    else
        count_deleted(q, (uint64_t)(removed - s->marks.known_removals));
    set_known(q, removed);
}

/* ---- new removals ---- */

/* Under RULE_REJECTS_REMOVED, a message that awaits its acknowledgement ends like a rejected one, unless
 * it is purged. */
static void settle(struct served_queue *q, const struct range *r, int64_t first, int64_t end, bool is_purge)
{
    struct range part = range_in_state(r, first, end, MESSAGE_READY);
    if (served_queue_has(q, RULE_REJECTS_REMOVED) && !is_purge && r->deliveries > 0)
        leases_dead_letter(q, &part, DEATH_REJECTED, "Unacknowledged message was deleted");
    else
        totals_remove(q, first, end, QUEUE_RULE_DELETED);
    plan_checkpoint(&q->leader->plan);
}

/* The mover decides about the messages that are moving. */
static void settle_open(struct served_queue *q, const struct offset_set *removed, bool is_purge)
{
    const struct range *r;
    for (int64_t offset = offset_set_from(removed, 0).first;
         (r = range_set_from(&q->state->open, offset)) != NULL;) {
        struct offset_run run = offset_set_within(removed, max_i64(offset, r->first), INT64_MAX);
        int64_t end = min_i64(run.end, r->end);
        offset = max_i64(run.first, end);
        if (run.first < end && r->state != MESSAGE_MOVING)
            settle(q, r, run.first, end, is_purge);
    }
}

/* Returns true if the queue cannot tell which of the offsets were messages of its backlog: among holes,
 * between its cursors, or where its filter has not seen them. The other policies remove what no queue needs.
 */
static bool hits_unknown_records(const struct served_queue *q, const struct offset_set *removed)
{
    const struct queue_state *s = q->state;
    if (q->filter == NULL && (q->leader->log->has_markers || q->leader->log->is_compacted))
        return true;
    return q->leader->log->retention == TOPIC_RETAIN_LIMITS &&
           (offset_set_count(removed, queue_state_lowest_cursor(s), queue_state_highest_cursor(s)) > 0 ||
            (q->filter != NULL && offset_set_end(removed) > limits_counted_end(q)));
}

static void count_backlog(struct served_queue *q, const struct offset_set *removed,
                          const struct bytes *subjects)
{
    const struct queue_state *s = q->state;
    if (offset_set_from(removed, queue_state_lowest_cursor(s)).first == INT64_MAX ||
        !served_queue_is_subscribed(q))
        return;
    if (hits_unknown_records(q, removed))
        totals_note_estimate(q);
    const int64_t cursor = queue_state_highest_cursor(s);
    uint64_t count = limits_note_removed(q, removed, subjects);
    if (q->filter == NULL)
        count = offset_set_count(removed, cursor, INT64_MAX);
    OFFSET_SET_FOR_EACH (run, removed, cursor, s->skipped.count > 0 ? INT64_MAX : cursor) {
        count -= min_u64(count, backlog_unskip_missing(q, run.first, run.end));
        plan_checkpoint(&q->leader->plan);
    }
    count_deleted(q, count);
    set_known(q, s->marks.known_removals +
                     (int64_t)offset_set_count(removed, queue_state_lowest_cursor(s), INT64_MAX));
    for (unsigned level = 0; level < s->levels; level++)
        if (offset_set_has(removed, q->heads[level].cursor.offset))
            q->heads[level].cursor.offset = -1;
}

void removals_plan(struct leader *l)
{
    if (l->removed.runs == 0)
        return;
    struct offset_set removed = {0}, purged = {0};
    offset_set_move(&removed, &l->removed);
    offset_set_move(&purged, &l->purged);
    struct bytes subjects = l->removed_subjects;
    l->removed_subjects = (struct bytes){0};
    l->planned_removals++;
    for (size_t i = 0; i < l->awake.count; i++) {
        settle_open(l->awake.items[i], &purged, true);
        settle_open(l->awake.items[i], &removed, false);
        count_backlog(l->awake.items[i], &removed, &subjects);
        retention_note_removed(l->awake.items[i], &removed);
    }
    offset_set_clear(&removed);
    offset_set_clear(&purged);
    bytes_close(&subjects);
}

/* A queue that this leader does not serve yet has not inherited the earlier removals. */
void removals_note_proposal(struct leader *l)
{
    if (l->log->has_removals && l->purged.runs == 0 && !plan_is_pending(&l->plan) &&
        l->queues.count == l->plan.ahead.queues.count)
        l->log->ops->release_silent(l->log);
}

void removals_inherit(struct served_queue *q)
{
    const struct queue_log *log = q->leader->log;
    struct offset_set removed = {0}, silent = {0};
    const struct range *r;
    for (int64_t offset = 0; log->has_removals && (r = range_set_from(&q->state->open, offset)) != NULL;) {
        for (offset = r->first; offset < r->end; offset++) {
            int64_t end = min_i64(log->ops->skip_removed(log, offset), r->end);
            offset_set_add(&removed, offset, end);
            OFFSET_SET_FOR_EACH (run, log->silent, offset, end)
                offset_set_add(&silent, run.first, run.end);
            offset = end;
        }
        offset = r->end;
    }
    settle_open(q, &silent, true);
    settle_open(q, &removed, false);
    offset_set_clear(&silent);
    offset_set_clear(&removed);
}
