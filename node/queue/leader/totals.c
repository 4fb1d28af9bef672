#include "node/queue/leader/totals.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/removals.h"
#include "proto/util/units.h"

enum { REPORT_INTERVAL_MS = 10000 /* Between two reports of one rule. */ };

static void add(struct served_queue *q, unsigned total, uint64_t count)
{
    if (count > 0)
        PLAN(q, OPERATION_COUNT, .count = {total, (int64_t)count});
}

void totals_remove(struct served_queue *q, int64_t first, int64_t end, enum queue_rule rule)
{
    PLAN(q, OPERATION_SETTLE, .settle = {first, end, TOTAL_REMOVED + rule});
}

void totals_count_removed(struct served_queue *q, enum queue_rule rule, uint64_t count)
{
    add(q, TOTAL_REMOVED + rule, count);
}

void totals_count_declined(struct served_queue *q, uint32_t count, uint32_t kept, bool is_estimate)
{
    if (env_sabotaged(q->leader->log->env, SABOTAGE_DECLINE_UNCOUNTED))
        return;
    kept = kept < count ? kept : count;
    totals_count_removed(q, QUEUE_RULE_DECLINED, count - kept);
    add(q, TOTAL_DEAD_LETTERED, kept);
    totals_ignore(q, -(int64_t)count); /* They have come in without an offset. */
    if (is_estimate)
        totals_note_estimate(q);
}

void totals_ignore(struct served_queue *q, int64_t count)
{
    add(q, count > 0 ? TOTAL_IGNORED : TOTAL_REPEATED, (uint64_t)(count > 0 ? count : -count));
}

void totals_note_estimate(struct served_queue *q)
{
    add(q, TOTAL_ESTIMATED, q->state->totals[TOTAL_ESTIMATED] == 0);
}

/* ---- rules ---- */

enum queue_rule totals_rule_of_death(enum death_reason reason)
{
    static const enum queue_rule rules[] = {[DEATH_REJECTED] = QUEUE_RULE_REJECTED,
                                            [DEATH_EXPIRED] = QUEUE_RULE_TTL,
                                            [DEATH_MAXLEN] = QUEUE_RULE_MAX_LENGTH,
                                            [DEATH_DELIVERY_LIMIT] = QUEUE_RULE_MAX_ATTEMPTS,
                                            [DEATH_UNDECODABLE] = QUEUE_RULE_REJECTED};
    return rules[reason];
}

enum queue_rule totals_rule_of_record(const struct queue_log *log, int64_t offset, enum queue_rule otherwise)
{
    if (offset_set_has(&queue_log_losses(log)->given_up, offset))
        return QUEUE_RULE_UNREADABLE;
    if (log->has_removals && log->ops->skip_removed(log, offset) > offset)
        return QUEUE_RULE_DELETED;
    return offset < log->ops->start_offset(log) ? QUEUE_RULE_RETENTION : otherwise;
}

enum queue_rule totals_rule_of_read(const struct served_queue *q, int64_t offset, enum read_result result)
{
    return result == READ_UNPARSABLE ? QUEUE_RULE_UNREADABLE
                                     : totals_rule_of_record(q->leader->log, offset, QUEUE_RULE_COMPACTION);
}

/* ---- the backlog ---- */

bool totals_has_only_messages(const struct served_queue *q)
{
    return q->filter == NULL && !q->leader->log->has_holes && q->state->passed >= q->settings.latest_before;
}

static uint64_t count_removed(const struct served_queue *q, int64_t first, int64_t end)
{
    const struct queue_log *log = q->leader->log;
    return log->has_removals && first < end ? log->ops->count_removed(log, first, end) : 0;
}

struct message_count totals_backlog(const struct served_queue *q, bool is_counted)
{
    const struct queue_state *s = q->state;
    const int64_t end = served_queue_end(q);
    if (env_sabotaged(q->leader->log->env, SABOTAGE_OFFSETS_COUNT_AS_MESSAGES))
        return (struct message_count){served_queue_backlog(q), false};
    if (is_counted) {
        int64_t first = min_i64(limits_counted_end(q), end);
        uint64_t offsets = (uint64_t)queue_log_distance(q->leader->log, first, end);
        uint64_t unread = offsets - count_removed(q, first, end);
        return (struct message_count){limits_counted_backlog(q) + unread,
                                      offsets > 0 || limits_count_omits_records(q)};
    }
    uint64_t offsets = served_queue_backlog(q);
    uint64_t removed = min_u64(offsets, count_removed(q, queue_state_highest_cursor(s), end));
    return (struct message_count){offsets - removed,
                                  !totals_has_only_messages(q) && queue_state_lowest_cursor(s) < end};
}

struct message_count totals_backlog_below(const struct served_queue *q, int64_t offset)
{
    const struct queue_state *s = q->state;
    const struct message_count all = totals_backlog(q, q->settings.counts_backlog);
    const int64_t first = queue_state_backlog_offset(s), cursor = queue_state_highest_cursor(s);
    if (offset <= first)
        return (struct message_count){0};
    if (offset >= served_queue_end(q))
        return all;
    if (offset < cursor)
        return (struct message_count){
            min_u64(all.messages, (uint64_t)queue_log_distance(q->leader->log, first, offset)), true};
    uint64_t offsets = (uint64_t)(offset - s->passed - served_queue_skips_ahead(q, offset)) + s->deferred;
    uint64_t gone = range_set_count(&s->skipped, 0, offset) + count_removed(q, cursor, offset);
    return (struct message_count){min_u64(all.messages, offsets - min_u64(offsets, gone)),
                                  !totals_has_only_messages(q)};
}

/* ---- compaction ---- */

static int64_t compacted_end(const struct served_queue *q)
{
    const struct queue_log *log = q->leader->log;
    return log->is_compacted ? log->ops->compacted_end(log) : 0;
}

void totals_begin_backlog(struct served_queue *q)
{
    struct queue_marks marks = q->state->marks;
    marks.compacted_end = compacted_end(q);
    if (marks.compacted_end != q->state->marks.compacted_end)
        PLAN(q, OPERATION_MARK, .marks = marks);
    removals_mark_known(q);
}

bool totals_is_behind_compaction(const struct served_queue *q)
{
    return served_queue_is_subscribed(q) &&
           compacted_end(q) > max_i64(q->state->marks.compacted_end, queue_state_lowest_cursor(q->state));
}

uint64_t totals_compacted_in(struct served_queue *q, int64_t first, int64_t end)
{
    const struct queue_state *s = q->state;
    end = min_i64(end, compacted_end(q));
    if (queue_log_distance(q->leader->log, first, end) == 0 || !totals_is_behind_compaction(q))
        return 0;
    /* An earlier offset may have been a hole from the start, or a message that another level has taken up. */
    const int64_t from = max_i64(first, max_i64(s->marks.compacted_end, queue_state_highest_cursor(s)));
    if (from > first || q->filter != NULL || q->leader->log->has_markers)
        totals_note_estimate(q);
    uint64_t offsets = (uint64_t)queue_log_distance(q->leader->log, from, end);
    return offsets - min_u64(offsets, range_set_count(&s->skipped, from, end) + count_removed(q, from, end));
}

uint64_t totals_lost_in(struct served_queue *q, int64_t first, int64_t end)
{
    const struct queue_log *log = q->leader->log;
    const struct lost_offsets *losses = queue_log_losses(log);
    uint64_t count = 0;
    OFFSET_SET_FOR_EACH (run, &losses->given_up, first, q->created_ms <= losses->reported_ms ? end : first) {
        const uint64_t offsets = (uint64_t)(run.end - run.first);
        count += offsets - min_u64(offsets, range_set_count(&q->state->skipped, run.first, run.end) +
                                                count_removed(q, run.first, run.end));
    }
    if (count > 0 && (q->filter != NULL || q->state->levels > 1 || log->has_markers || log->is_compacted))
        totals_note_estimate(q);
    return count;
}

/* ---- reports ---- */

/* The reported totals are replicated, so a successor reports the removals that this leader does not get to.
 */
void totals_report(struct served_queue *q)
{
    struct leader *l = q->leader;
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    const uint64_t now_ns = env_now_ns(l->log->env);
    if (now_ns >= q->reports.until_ns)
        q->reports.rules = 0;
    for (enum queue_rule rule = 0; rule < QUEUE_RULES; rule++) {
        const uint64_t reported = q->state->totals[TOTAL_REPORTED + rule];
        if (q->state->totals[TOTAL_REMOVED + rule] == reported)
            continue;
        const struct queue_state *committed = queue_table_find(&l->replica->committed, q->id);
        const uint64_t total = committed != NULL ? committed->totals[TOTAL_REMOVED + rule] : 0;
        if (total <= reported)
            continue;
        if (q->reports.rules == 0)
            q->reports.until_ns = now_ns + REPORT_INTERVAL_MS * NS_PER_MS;
        bool is_due = (q->reports.rules & 1u << rule) == 0;
        q->reports.rules |= 1u << rule;
        if (is_due && runtime->removed(runtime->data, l->log, q->id, rule, total - reported, total))
            add(q, TOTAL_REPORTED + rule, total - reported);
        else
            leader_wake_in(l, q->reports.until_ns - now_ns);
    }
}

void totals_report_rest(struct served_queue *q)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    for (enum queue_rule rule = 0; rule < QUEUE_RULES; rule++) {
        const uint64_t total = q->state->totals[TOTAL_REMOVED + rule];
        const uint64_t rest = total - q->state->totals[TOTAL_REPORTED + rule];
        if (rest > 0 && runtime->queue_was_deleted(runtime->data, q->id))
            runtime->removed(runtime->data, q->leader->log, q->id, rule, rest, total);
    }
}
