#include "node/queue/leader/marks.h"
#include "proto/crc32c.h"

void marks_note_lease(struct served_queue *q, const struct range *lease)
{
    struct queue_marks marks = q->state->marks;
    q->acknowledged_end = min_i64(q->acknowledged_end, lease->first);
    if ((served_queue_has(q, RULE_NUMBERS_DELIVERIES) || marks.subjects_hash != 0) &&
        lease->end > marks.delivered_end) {
        marks.delivered_end = lease->end;
        PLAN(q, OPERATION_MARK, .marks = marks);
    }
}

void marks_note_short_take(struct served_queue *q)
{
    struct queue_marks marks = q->state->marks;
    int64_t cursor = q->state->next[0];
    if (marks.subjects_hash != 0 && cursor >= served_queue_end(q) &&
        cursor > max_i64(q->state->floor, max_i64(marks.polled_end, marks.delivered_end))) {
        marks.polled_end = cursor;
        PLAN(q, OPERATION_MARK, .marks = marks);
    }
}

static void rewind_cursor(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    const struct range *last =
        range_set_previous(&s->open, RANGES_BY_OFFSET, &(struct range){.first = INT64_MAX});
    int64_t offset = max_i64(s->marks.delivered_end, s->marks.polled_end);
    offset = max_i64(offset, max_i64(s->floor, q->leader->log->ops->start_offset(q->leader->log)));
    offset = max_i64(offset, last != NULL ? last->end : 0);
    if (queue_state_may_rewind(s, offset))
        PLAN(q, OPERATION_REWIND, .offset = offset);
}

void marks_apply_subjects(struct served_queue *q, const char *subjects)
{
    struct queue_marks marks = q->state->marks;
    marks.subjects_hash = subjects != NULL ? (int64_t)crc32c(0, subjects, strlen(subjects)) + 1 : 0;
    if (marks.subjects_hash == q->state->marks.subjects_hash)
        return;
    if (q->state->marks.subjects_hash != 0)
        rewind_cursor(q);
    else /* The queue may not have kept its marks so far. */
        marks.polled_end = q->state->next[0];
    PLAN(q, OPERATION_MARK, .marks = marks);
    served_queue_reset_position(q);
}
