#include "node/queue/leader/timer.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/ranks.h"
#include "node/queue/leader/totals.h"
#include "node/queue/leader/undecodable.h"
#include "node/queue/leader/unreadable.h"

/* The timer stops while a queue has this many ready messages in open ranges. */
enum { READY_WINDOW = 1024, WIDE_READY_WINDOW = 32768 };

static const struct due_position LAST_POSITION = {INT64_MAX, INT64_MAX};

static struct due_position earlier(struct due_position a, struct due_position b)
{
    return due_position_before(a, b) ? a : b;
}

void deferred_records_add(struct deferred_records *records, struct due_position position)
{
    if (records->count++ == 0) {
        records->first = position.offset;
        records->earliest = records->latest = position;
    }
    records->end = position.offset + 1;
    records->earliest = earlier(records->earliest, position);
    if (due_position_before(records->latest, position))
        records->latest = position;
}

void timer_start(struct served_queue *q)
{
    q->timer.older = q->timer.newer = (struct unindexed){0, LAST_POSITION};
    q->timer.indexed_end = q->state->span_count > 0 ? queue_state_highest_cursor(q->state) : 0;
}

/* Asks the cache in which an aborted batch is a hole, for a queue that reads the other one. */
static int find_committed(const struct served_queue *q, int64_t offset)
{
    struct cached_record record;
    const struct leader *l = q->leader;
    return q->records != l->records && offset < l->end ? record_cache_get(l->records, offset, &record) : 0;
}

bool timer_prepare(const struct served_queue *q, int64_t offset, const struct message_facts *facts)
{
    return facts->due_ms <= 0 || find_committed(q, offset) != RECORD_LOADING;
}

/* A queue with order by key keeps a range for each delayed message instead, which blocks the key. So does an
 * aborted record, which the index lacks. Any other must be deferred even under `read-uncommitted`, because
 * that setting can change, and the timer would then take the record up a second time. */
bool timer_defers(const struct served_queue *q, int64_t offset, const struct message_facts *facts)
{
    return facts->due_ms > 0 && !q->settings.ordered_by_key &&
           offset >= queue_state_backlog_offset(q->state) &&
           due_position_before(q->state->timer, (struct due_position){facts->due_ms, offset}) &&
           find_committed(q, offset) != ERR_NOT_FOUND;
}

void timer_defer(struct served_queue *q, const struct deferred_records *records)
{
    if (records->count == 0)
        return;
    PLAN(q, OPERATION_DEFER,
         .defer = {records->first, records->latest.due_ms, records->latest.offset, records->count});
    q->timer.newer.end = max_i64(q->timer.newer.end, records->end);
    q->timer.newer.earliest = earlier(q->timer.newer.earliest, records->earliest);
}

bool timer_has_work(const struct served_queue *q)
{
    struct side_index *index =
        q->timer.newer.end > 0 && q->state->span_count > 0 ? served_queue_index(q) : NULL;
    return index != NULL && side_index_end(index) >= max_i64(q->timer.newer.end, q->timer.older.end);
}

/* Returns the earliest position that the index may lack. */
static struct due_position update_unindexed(struct served_queue *q, int64_t index_end)
{
    for (int group = 0; group < 2 && q->timer.older.end <= index_end; group++) {
        q->timer.indexed_end = max_i64(q->timer.indexed_end, q->timer.older.end);
        q->timer.older = q->timer.newer;
        q->timer.newer = (struct unindexed){0, LAST_POSITION};
    }
    return earlier(q->timer.older.earliest, q->timer.newer.earliest);
}

static bool is_due(const struct served_queue *q, struct due_position position)
{
    return position.due_ms <= q->leader->now_ms ||
           env_sabotaged(q->leader->log->env, SABOTAGE_DELIVERED_EARLY);
}

/* In a private log, which has no filter, the record may have only its facts. */
static void open_due(struct served_queue *q, const struct due_entry *entry,
                     const struct cached_record *record)
{
    struct range range = served_queue_new_range(q, entry->position.offset, &record->facts);
    const struct selector_verdict verdict = filter_verdict(q->filter, q->leader, record);
    if (verdict.problem.fault != CONTENT_READABLE) {
        undecodable_bury(q, &range, &verdict.problem);
        return;
    }
    range.rank = entry->position.due_ms;
    PLAN(q, OPERATION_PUT, .range = range);
}

bool timer_leaves_overdue(const struct served_queue *q)
{
    return served_queue_has(q, RULE_KEEPS_OVERDUE_IN_PLACE) && q->state->levels == 1 &&
           !q->settings.ordered_by_key && !timer_is_bypassed(q);
}

/* Takes up a record that no cursor has reached, because deferred records with later due times would overtake
 * it. Returns false if the step must wait. */
static bool take_up_from_backlog(struct served_queue *q, const struct due_entry *entry)
{
    if (q->state->skipped.count >= skipped_ranges_limit(q) / 2) /* The rest is for scans and relocations. */
        return true;
    struct cached_record record;
    enum read_result result = served_queue_examine(q, entry->position.offset, NULL, &record);
    if (result == READ_DONE && backlog_contains(q, &record)) {
        backlog_skip(q, entry->position.offset, &record.facts);
        open_due(q, entry, &record);
    }
    return result != READ_LATER;
}

static void open_deferred(struct served_queue *q, const struct due_entry *entry,
                          const struct cached_record *record)
{
    int64_t offset = entry->position.offset;
    if (range_set_at(&q->state->skipped, offset) != NULL)
        PLAN(q, OPERATION_UNSKIP, .unskip = {offset, offset + 1});
    else
        open_due(q, entry, record);
}

/* Takes up a due record, and counts it if a cursor has deferred it. Returns false if the step must wait. */
static bool take_up(struct served_queue *q, const struct due_entry *entry, int64_t *count)
{
    const struct queue_state *s = q->state;
    int64_t offset = entry->position.offset;
    struct cached_record record = {.facts.priority = entry->priority};
    if (offset < max_i64(queue_state_backlog_offset(s), q->leader->log->ops->start_offset(q->leader->log)))
        return true;
    if (offset >= s->next[served_queue_level(q, entry->priority)])
        return timer_leaves_overdue(q) || take_up_from_backlog(q, entry);
    if (!q->leader->log->is_private || q->settings.max_bytes != QUEUE_NO_LIMIT) {
        enum read_result result = served_queue_examine(q, offset, NULL, &record);
        if (result != READ_DONE)
            return result != READ_LATER;
        if (!served_queue_matches(q, &record))
            return true;
    }
    ++*count;
    open_deferred(q, entry, &record);
    return true;
}

/* A length limit and priorities need to see all due messages. Relocated ones become ready without the timer,
 * and must not overtake the others. */
static bool needs_more(const struct served_queue *q)
{
    bool needs_all = limits_are_set(q) || q->state->levels > 1 ||
                     range_set_first(&q->state->open, RANGES_RELOCATED) != NULL;
    uint64_t window = needs_all ? WIDE_READY_WINDOW : READY_WINDOW;
    if (served_queue_capacity(q) == 0)
        return false;
    if (q->state->open.messages_in[MESSAGE_READY] < window)
        return true;
    /* Messages that keep failing may fill the window. */
    const struct range *first = range_set_first(&q->state->open, RANGES_READY);
    return first != NULL && rank_is_back(first) && q->state->levels == 1;
}

/* Returns the number of deferred records that end with a step that has found `count` of them, and accounts
 * for the difference. */
static int64_t reconcile(struct served_queue *q, uint64_t count, bool is_last)
{
    const struct queue_state *s = q->state;
    const struct queue_log *log = q->leader->log;
    if (count > s->deferred) {
        /* A predecessor with a full disk may have deleted records, and passed them without deferring them. */
        totals_ignore(q, -(int64_t)(count - s->deferred));
        totals_note_estimate(q);
        count = s->deferred;
    } else if (is_last && count < s->deferred) {
        /* Missing records that were skipped are in another total too. */
        enum queue_rule rule = QUEUE_RULE_RETENTION;
        if (queue_log_losses(log)->given_up.runs > 0)
            rule = QUEUE_RULE_UNREADABLE;
        else if (log->has_removals)
            rule = QUEUE_RULE_DELETED;
        else if (log->is_compacted)
            rule = QUEUE_RULE_COMPACTION;
        totals_count_removed(q, rule, s->deferred - count);
        if (s->skipped.count > 0 && log->has_holes)
            totals_note_estimate(q);
        count = s->deferred;
    }
    return (int64_t)count;
}

/* Records that are due in the order of the log are cheaper to read sequentially. */
static void locate(struct served_queue *q, struct due_position previous, const struct due_entry *entry)
{
    if (!record_is_nearby(previous.offset, entry->position.offset))
        record_cache_locate(q->records, &entry->fragment);
}

/* Starts to read the due records after `at`, whose own record the timer awaits. */
static void prefetch_due(struct served_queue *q, struct side_index *index, struct due_position at)
{
    struct due_entry entry;
    for (unsigned left = record_cache_prefetch_limit(q->records);
         left > 0 && side_index_next_due(index, at, &entry) == 0 && is_due(q, entry.position); left--) {
        locate(q, at, &entry);
        record_cache_prefetch(q->records, at.offset, entry.position.offset);
        at = entry.position;
    }
}

int64_t timer_due_ms(const struct served_queue *q, const struct message_facts *facts)
{
    if (!served_queue_has(q, RULE_REAPPLIES_DELAY))
        return facts->due_ms;
    return q->settings.delay_ms > 0 ? time_after(facts->timestamp_ms, q->settings.delay_ms) : 0;
}

bool timer_is_reapplying(const struct served_queue *q)
{
    return served_queue_has(q, RULE_REAPPLIES_DELAY) && q->timer.reapplied_end < INT64_MAX;
}

/* Returns false if the record is being loaded. */
static bool reapply_to(struct served_queue *q, const struct range *r, int64_t offset)
{
    struct cached_record record;
    const enum read_result result = served_queue_read(q, offset, &record);
    if (result != READ_DONE)
        return result != READ_LATER;
    struct range range = range_in_state(r, offset, offset + 1, MESSAGE_DELAYED);
    range.time_ms = max_i64(timer_due_ms(q, &record.facts), q->leader->now_ms);
    if (range.time_ms != (r->state == MESSAGE_DELAYED ? r->time_ms : q->leader->now_ms)) {
        PLAN(q, OPERATION_PUT, .range = range);
        plan_checkpoint(&q->leader->plan);
    }
    return true;
}

void timer_reapply_delay(struct served_queue *q)
{
    if (!timer_is_reapplying(q))
        return;
    for (const struct range *r; (r = range_set_from(&q->state->open, q->timer.reapplied_end)) != NULL;) {
        const int64_t offset = max_i64(r->first, q->timer.reapplied_end);
        const bool may_change =
            r->deliveries == 0 &&
            (r->state == MESSAGE_DELAYED || (r->state == MESSAGE_READY && q->settings.delay_ms > 0));
        if (!(may_change ? reapply_to(q, r, offset) : served_queue_spend(q)))
            return;
        q->timer.reapplied_end = may_change ? offset + 1 : r->end;
    }
    q->timer.reapplied_end = INT64_MAX;
}

bool timer_is_bypassed(const struct served_queue *q)
{
    const struct holder *active = owner_active(q);
    return active != NULL && active->ignores_delays;
}

bool timer_is_premature(const struct served_queue *q, const struct message_facts *facts)
{
    return (q->state->flags & QUEUE_IGNORED_DELAYS) != 0 && facts->due_ms > q->leader->now_ms &&
           !timer_is_bypassed(q);
}

/* Takes up the next deferred records in offset order, once the ready messages before them are leased. The
 * side index has only their due order, so this reads the log. */
static void sweep(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    const struct range *ready = range_set_first_in(&s->open, 1u << MESSAGE_READY, false);
    const int64_t first = queue_state_backlog_offset(s);
    if (s->span_count == 0 || (ready != NULL && ready->first < first))
        return;
    /* The count may be too low after retention; see reconcile. */
    const uint64_t expected = s->totals[TOTAL_REMOVED + QUEUE_RULE_RETENTION] == 0 ? s->deferred : UINT64_MAX;
    int64_t offset = max_i64(first, q->leader->log->ops->start_offset(q->leader->log));
    uint64_t count = 0;
    while (offset < s->next[0] && count < min_u64(expected, READY_WINDOW) &&
           backlog_capacity_at(q, count == 0 ? first : offset) > 0) {
        struct cached_record record;
        enum read_result result = served_queue_examine(q, offset, NULL, &record);
        if (result == READ_LATER)
            break;
        if (result == READ_DONE && timer_defers(q, offset, &record.facts) &&
            served_queue_matches(q, &record)) {
            open_deferred(q, &(struct due_entry){.position.offset = offset}, &record);
            count++;
        }
        offset = result == READ_HOLE ? record.hole_end : offset + 1;
    }
    offset = count == expected ? s->next[0] : min_i64(offset, s->next[0]);
    if (offset == first && offset < s->next[0])
        return;
    if (range_set_count(&s->skipped, first, offset) > 0) /* Their records are gone. */
        totals_note_estimate(q);
    const int64_t ended = reconcile(q, count, offset == s->next[0]);
    PLAN(q, OPERATION_UNDEFER, .undefer = {offset, ended});
}

void timer_advance(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    q->timer.is_behind = false;
    if (timer_is_bypassed(q)) {
        sweep(q);
        q->timer.is_waiting = q->is_waiting;
    }
    if (s->span_count == 0)
        return;
    struct side_index *index = served_queue_index(q);
    int64_t index_end = index != NULL ? side_index_end(index) : -1;
    if (index != NULL)
        side_index_demand(index,
                          max_i64(q->timer.indexed_end, max_i64(q->timer.older.end, q->timer.newer.end)));
    struct due_position unindexed = update_unindexed(q, index_end);
    if (index_end < q->timer.indexed_end || (index_end < q->timer.older.end && is_due(q, unindexed)))
        unreadable_note_wait(q, index_end);
    if (index_end < q->timer.indexed_end) {
        q->is_waiting = true;
        return;
    }
    struct due_position at = s->timer, last = s->spans[s->span_count - 1].last;
    int64_t count = 0;
    bool has_caught_up = false; /* With the clock or the index. */
    while (due_position_before(at, last) && needs_more(q) && served_queue_spend(q)) {
        struct due_entry entry;
        int status = side_index_next_due(index, at, &entry);
        if (status == SIDE_INDEX_LOADING) {
            q->is_waiting = true;
            break;
        }
        /* The last deferred record is missing if it is not indexed yet, or retention has deleted it. */
        bool is_missing = status != 0 || due_position_before(last, entry.position);
        struct due_position next = is_missing ? last : entry.position;
        if (!due_position_before(next, unindexed)) {
            q->is_waiting = is_due(q, unindexed);
            if (!q->is_waiting) /* The index may make no progress before then. */
                leader_wake_at(q->leader, unindexed.due_ms);
            has_caught_up = true;
            break;
        }
        if (!is_due(q, next)) {
            leader_wake_at(q->leader, next.due_ms);
            has_caught_up = true;
            break;
        }
        if (!is_missing)
            locate(q, at, &entry);
        if (!is_missing && !take_up(q, &entry, &count)) {
            prefetch_due(q, index, next);
            break;
        }
        at = next;
    }
    if (timer_leaves_overdue(q)) {
        q->timer.is_behind = !has_caught_up && due_position_before(at, last);
        q->timer.is_waiting = q->is_waiting;
    }
    if (!due_position_before(s->timer, at))
        return;
    count = reconcile(q, (uint64_t)count, !due_position_before(at, last));
    PLAN(q, OPERATION_TIMER, .timer = {at.due_ms, at.offset, count});
}

bool timer_count_is_partial(const struct served_queue *q)
{
    const struct queue_log *log = q->leader->log;
    if (log->is_private || q->settings.counts_backlog || q->settings.ordered_by_key || timer_is_bypassed(q) ||
        served_queue_backlog(q) == 0)
        return false;
    struct side_index *index = served_queue_index(q);
    return (q->state->flags & QUEUE_UNINDEXED) != 0 ||
           !side_index_scan_is_short(log, index != NULL ? side_index_end(index)
                                                        : queue_state_backlog_offset(q->state));
}

uint64_t timer_count_delayed(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    struct leader *l = q->leader;
    uint64_t backlog = served_queue_backlog(q);
    if (backlog == 0 || q->settings.ordered_by_key || timer_is_bypassed(q) ||
        (s->flags & QUEUE_UNINDEXED) != 0)
        return 0;
    struct side_index *index = served_queue_index(q);
    struct due_position now = {l->now_ms, INT64_MAX};
    struct due_position after = due_position_before(s->timer, now) ? now : s->timer;
    uint64_t count = 0;
    if (index == NULL || side_index_count_due(index, after, queue_state_backlog_offset(s), &count) != 0) {
        q->is_waiting = true;
        return s->deferred < backlog ? s->deferred : backlog;
    }
    if (side_index_end(index) < l->log->ops->stable_offset(l->log) && !timer_count_is_partial(q)) {
        side_index_demand(index, l->log->ops->stable_offset(l->log));
        q->is_waiting = true;
    }
    /* A relocation can leave thousands of skipped records, of which few are due. */
    uint64_t skipped = s->skipped.messages_in[MESSAGE_DELAYED];
    for (const struct range *r = range_set_first(&s->skipped, RANGES_BY_TIME);
         r != NULL && r->time_ms <= l->now_ms; r = range_set_next(&s->skipped, RANGES_BY_TIME, r))
        skipped -= range_count(r);
    count -= min_u64(skipped, count);
    return count < backlog ? count : backlog;
}
