#include "node/queue/leader/backlog.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/periods.h"
#include "node/queue/leader/ranks.h"
#include "node/queue/leader/recorder.h"
#include "node/queue/leader/removals.h"
#include "node/queue/leader/retention.h"
#include "node/queue/leader/search.h"
#include "node/queue/leader/timer.h"
#include "node/queue/leader/totals.h"
#include "node/queue/leader/undecodable.h"
#include "node/queue/leader/unreadable.h"
#include "node/selector/selector.h"

enum {
    INDEX_SKIP_INTERVAL = 32 /* Records of other levels after which a cursor consults the index again. */
};

enum record_kind { OTHER_LEVEL, EXCLUDED, DEFERRED, SKIPPED, UNDECODABLE, EARLY, READY };

/* The records that a cursor has passed, and that are not in the plan yet. The other cursors at the same
 * offset move along until they meet a record of their own, so idle levels read nothing and share operations.
 */
struct passage {
    unsigned level;
    uint64_t moving[MESSAGE_PRIORITY_LEVELS / 64]; /* A bit for `level` and for each of those others. */
    int64_t offset, count;
    int64_t ignored, unreadable, compacted; /* Parts of `count`. */
    struct deferred_records deferred;
    int64_t skipped_first, skipped_end;
};

static bool is_moving(const struct passage *p, unsigned level)
{
    return (p->moving[level / 64] >> level % 64 & 1) != 0;
}

/* Returns the first level from `level` on that is moving, or that is not, or MESSAGE_PRIORITY_LEVELS. */
static unsigned find_level(const struct passage *p, unsigned level, bool moves)
{
    for (; level < MESSAGE_PRIORITY_LEVELS; level = (level / 64 + 1) * 64) {
        const uint64_t bits = (moves ? p->moving[level / 64] : ~p->moving[level / 64]) >> level % 64;
        if (bits != 0)
            return level + (unsigned)__builtin_ctzll(bits);
    }
    return MESSAGE_PRIORITY_LEVELS;
}

/* Returns true if the timer will visit the record at the cursor, so that taking it needs a mark. */
static bool is_within_span(const struct served_queue *q, const struct cached_record *record)
{
    return q->state->span_count > 0 && timer_defers(q, record->run.first_offset, &record->facts);
}

static bool stays_in_place(const struct served_queue *q, const struct cached_record *record)
{
    return timer_leaves_overdue(q) && record->facts.due_ms <= q->leader->now_ms && backlog_may_skip(q) &&
           range_set_at(&q->state->skipped, record->run.first_offset) == NULL;
}

static enum record_kind classify(struct served_queue *q, unsigned level, const struct cached_record *record)
{
    int64_t offset = record->run.first_offset;
    if (served_queue_level(q, record->facts.priority) != level)
        return OTHER_LEVEL;
    const struct selector_verdict verdict = filter_verdict(q->filter, q->leader, record);
    const bool is_undecodable = verdict.problem.fault != CONTENT_READABLE &&
                                !env_sabotaged(q->leader->log->env, SABOTAGE_UNDECODABLE_SKIPPED);
    /* A scan or a redrive may have taken it up under another verdict. */
    if (!verdict.matches && !is_undecodable &&
        !(filter_reads_content(q->filter) && range_set_at(&q->state->skipped, offset) != NULL))
        return EXCLUDED;
    if (is_undecodable && record->is_reopened && range_set_at(&q->state->skipped, offset) == NULL)
        return EXCLUDED;
    /* Within a span, only the timer or the sweep may take up a delayed record. */
    const bool ignores_delay = timer_is_bypassed(q) && q->state->span_count == 0;
    if (!ignores_delay && timer_defers(q, offset, &record->facts))
        return verdict.matches && stays_in_place(q, record) ? READY : DEFERRED;
    if (q->state->skipped.count > 0 && range_set_at(&q->state->skipped, offset) != NULL)
        return SKIPPED;
    if (is_undecodable)
        return UNDECODABLE;
    return timer_due_ms(q, &record->facts) > q->leader->now_ms && !ignores_delay ? EARLY : READY;
}

static bool awaits_take_up(const struct served_queue *q, int64_t offset, const struct message_facts *facts)
{
    const struct queue_state *s = q->state;
    bool is_passed = offset < s->next[served_queue_level(q, facts->priority)];
    return offset >= s->floor && (!is_passed || timer_defers(q, offset, facts)) &&
           range_set_at(&s->skipped, offset) == NULL;
}

bool backlog_contains(struct served_queue *q, const struct cached_record *record)
{
    return awaits_take_up(q, record->run.first_offset, &record->facts) && served_queue_matches(q, record);
}

/* A trace asks for many records and queues in one loop iteration, and cannot wait. */
static uint64_t cost_left_for_trace(struct env *env)
{
    enum { NEGLIGIBLE_COST = 2000, ITERATION_NS_MAX = 40 * 1000 * 1000 };
    return ITERATION_NS_MAX -
           min_u64(env_clock_ns(env) - env_now_ns(env), ITERATION_NS_MAX - NEGLIGIBLE_COST);
}

static struct message_fate find_fate(const struct served_queue *q, const struct record *record,
                                     struct message_facts facts)
{
    const struct queue_log *log = q->leader->log;
    const struct range *open = range_set_at_record(&q->state->open, record->offset);
    if (open != NULL)
        return (struct message_fate){MESSAGE_FATE_UNSETTLED,
                                     open->state,
                                     open->deliveries,
                                     open->failures,
                                     open->state == MESSAGE_DELAYED ? open->time_ms : 0,
                                     .relocated_by = open->relocated_by};
    const struct selector_verdict verdict =
        filter_verdict_now(q->filter, record, cost_left_for_trace(log->env));
    if (verdict.problem.fault == CONTENT_PENDING)
        return (struct message_fate){.kind = MESSAGE_FATE_TOO_COSTLY};
    if (!verdict.matches && verdict.problem.fault == CONTENT_READABLE)
        return (struct message_fate){.kind = MESSAGE_FATE_FILTERED};
    if (!log->is_private && record->offset < q->state->floor) {
        const uint64_t *totals = q->state->totals;
        const bool is_skipped = (uint64_t)record->offset < totals[TOTAL_START] && totals[TOTAL_SEEKS] == 0;
        return (struct message_fate){.kind = is_skipped ? MESSAGE_FATE_SKIPPED : MESSAGE_FATE_PASSED};
    }
    facts.timestamp_ms = log->ops->time_of(log, facts.timestamp_ms);
    if (!awaits_take_up(q, record->offset, &facts))
        return (struct message_fate){.kind = MESSAGE_FATE_SETTLED};
    facts.due_ms = timer_due_ms(q, &facts);
    if (facts.due_ms > log->ops->time_ms(log) && !timer_is_bypassed(q))
        return (struct message_fate){
            .kind = MESSAGE_FATE_UNSETTLED, .state = MESSAGE_DELAYED, .due_ms = facts.due_ms};
    return (struct message_fate){.kind = MESSAGE_FATE_UNSETTLED, .state = MESSAGE_READY};
}

struct message_fate backlog_fate(const struct served_queue *q, const struct record *record)
{
    struct message_facts facts;
    message_facts_of(record, &facts);
    struct message_fate fate = find_fate(q, record, facts);
    fate.level = served_queue_level(q, facts.priority);
    fate.record_due_ms = facts.due_ms;
    return fate;
}

struct range backlog_skip_range(const struct served_queue *q, int64_t offset,
                                const struct message_facts *facts)
{
    struct range range = {.first = offset, .end = offset + 1, .state = MESSAGE_READY};
    if (facts->due_ms > q->leader->now_ms && timer_defers(q, offset, facts)) {
        range.state = MESSAGE_DELAYED; /* The count of delayed messages must leave it out. */
        range.time_ms = facts->due_ms;
    }
    return range;
}

void backlog_skip(struct served_queue *q, int64_t offset, const struct message_facts *facts)
{
    recorder_note_unread(q, offset);
    PLAN(q, OPERATION_SKIP, .range = backlog_skip_range(q, offset, facts));
    limits_note_taken(q, offset, facts);
}

/* ---- cursors ---- */

/* Returns true if the backlog may still have an earlier message of the range's key. A redrive takes messages
 * from anywhere in the backlog, and they return if its target is deleted. */
static bool awaits_cursor(const struct served_queue *q, const struct range *r)
{
    return r->key_hash != 0 && r->first >= q->state->next[r->level];
}

uint64_t backlog_capacity_at(const struct served_queue *q, int64_t offset)
{
    uint64_t capacity = served_queue_capacity(q);
    return capacity > 0 ? capacity : range_set_from(&q->state->open, 0)->first >= offset;
}

/* Returns the number of messages that a cursor may open. Ranges that await the cursor must not stop it, so it
 * may exceed the limit by one message if no open range precedes them. */
static uint64_t cursor_capacity(const struct served_queue *q)
{
    if (timer_is_bypassed(q))
        return backlog_capacity_at(q, q->state->next[0]);
    uint64_t capacity = served_queue_capacity(q);
    return capacity > 0 ? capacity : awaits_cursor(q, range_set_from(&q->state->open, 0));
}

/* Moves the cursors of the levels from `first` to `last`, which have passed `count` offsets of their own, of
 * which `ignored` are no messages. Compaction can remove a record that only some cursors have passed, which
 * is then counted twice or never, so the sum is kept between the cursors. */
static void advance(struct served_queue *q, unsigned first, unsigned last, int64_t next, int64_t count,
                    int64_t ignored)
{
    const struct queue_state *s = q->state;
    if (s->levels > 1 && q->leader->log->has_holes) {
        int64_t lowest = next, highest = max_i64(next, queue_state_highest_cursor(s));
        for (unsigned other = 0; other < s->levels; other++)
            if (other < first || other > last)
                lowest = min_i64(lowest, s->next[other]);
        int64_t limited = max_i64(0, min_i64(max_i64(count, lowest - s->passed), highest - s->passed));
        ignored += limited - count;
        count = limited;
    }
    totals_ignore(q, ignored);
    const int64_t cursor = queue_state_lowest_cursor(s);
    PLAN(q, first < last ? OPERATION_ADVANCE_ALL : OPERATION_ADVANCE, .advance = {first, next, count, last});
    removals_note_advance(q, cursor);
}

static void unskip(struct served_queue *q, const struct passage *p)
{
    if (p->skipped_first < p->skipped_end)
        PLAN(q, OPERATION_UNSKIP, .unskip = {p->skipped_first, p->skipped_end});
}

/* Returns true if the cursor may open a range on its way. Its new position is not in the queue's state yet,
 * so the ranges that it has just passed or opened would seem to await it. */
static bool may_open(const struct served_queue *q, const struct passage *p)
{
    if (served_queue_capacity(q) > 0)
        return true;
    const struct range *oldest = range_set_from(&q->state->open, 0);
    return awaits_cursor(q, oldest) && (oldest->level != p->level || oldest->first >= p->offset);
}

/* Returns false if the record needs state for which the queue has no capacity, or must await a transaction.
 */
static bool pass(struct served_queue *q, struct passage *p, enum record_kind kind,
                 const struct message_facts *facts)
{
    /* The timer would never find the record if its transaction were aborted. */
    if (kind == DEFERRED && q->records != q->leader->records && p->offset >= q->leader->end)
        return false;
    if (kind == EARLY) {
        if (!may_open(q, p))
            return false;
        struct range range = served_queue_new_range(q, p->offset, facts);
        range.state = MESSAGE_DELAYED;
        range.time_ms = timer_due_ms(q, facts);
        PLAN(q, OPERATION_PUT, .range = range);
        limits_note_taken(q, p->offset, facts);
        leader_wake_at(q->leader, range.time_ms);
    } else if (kind == DEFERRED) {
        deferred_records_add(&p->deferred, (struct due_position){facts->due_ms, p->offset});
    } else if (kind == SKIPPED) {
        if (p->skipped_end != p->offset) {
            unskip(q, p);
            p->skipped_first = p->offset;
        }
        p->skipped_end = p->offset + 1;
    }
    if (kind != OTHER_LEVEL && kind != EXCLUDED)
        limits_note_passed(q, p->offset);
    p->count += kind != OTHER_LEVEL;
    p->ignored += kind == EXCLUDED;
    p->offset++;
    return true;
}

/* Returns the side index if it can skip records from `offset` on, and otherwise NULL. */
static struct side_index *index_at(struct served_queue *q, int64_t offset)
{
    /* The index lacks the priorities of aborted records. */
    struct side_index *index =
        q->state->levels > 1 && !q->settings.reads_uncommitted ? served_queue_index(q) : NULL;
    if (index != NULL) /* The cursors of the other levels will follow. */
        side_index_demand(index, offset);
    return index != NULL && offset < side_index_end(index) ? index : NULL;
}

int64_t backlog_skip_other_levels(struct served_queue *q, unsigned level, int64_t offset)
{
    struct side_index *index = index_at(q, offset);
    return index != NULL ? side_index_skip(index, offset, served_queue_priorities(q, level)) : offset;
}

static int64_t skip_other_levels(struct served_queue *q, const struct passage *p)
{
    struct side_index *index = index_at(q, p->offset);
    if (index == NULL)
        return p->offset;
    uint64_t priorities = 0;
    for (unsigned level = 0; level < q->state->levels; level++)
        priorities |= is_moving(p, level) ? served_queue_priorities(q, level) : 0;
    return side_index_skip(index, p->offset, priorities);
}

/* Stops the cursor of `level` if it only moves along, because the passage has reached one of its offsets. */
static void leave_behind(struct served_queue *q, struct passage *p, unsigned level)
{
    if (level == p->level || !is_moving(p, level))
        return;
    p->moving[level / 64] &= ~(UINT64_C(1) << level % 64);
    if (p->offset > q->state->next[level])
        advance(q, level, level, p->offset, 0, 0);
}

static void end_passage(struct served_queue *q, const struct passage *p)
{
    unskip(q, p);
    timer_defer(q, &p->deferred);
    searches_note_deferred(q, p->level, p->deferred.first, p->deferred.end);
    totals_count_removed(q, QUEUE_RULE_UNREADABLE, (uint64_t)p->unreadable);
    totals_count_removed(q, QUEUE_RULE_COMPACTION, (uint64_t)p->compacted);
    for (unsigned first, end = 0; (first = find_level(p, end, true)) < MESSAGE_PRIORITY_LEVELS;) {
        end = find_level(p, first, false);
        const bool is_own = first <= p->level && p->level < end;
        advance(q, first, end - 1, p->offset, is_own ? p->count : 0, is_own ? p->ignored : 0);
    }
}

/* The lowest level counts a hole, as the side index expects. */
static void pass_hole(struct served_queue *q, struct passage *p, int64_t end)
{
    leave_behind(q, p, 0);
    if (p->level == 0) {
        int64_t compacted = (int64_t)totals_compacted_in(q, p->offset, end);
        int64_t lost = (int64_t)totals_lost_in(q, p->offset, end);
        p->count += end - p->offset;
        p->compacted += compacted;
        p->unreadable += lost;
        p->ignored += end - p->offset - compacted - lost;
    }
    retention_note_hole(q, p->offset, end);
    p->offset = end;
}

/* Moves the cursor to the next record of its level that is READY or UNDECODABLE, and returns its kind.
 * Returns another kind if it has not reached one. */
static enum record_kind pass_records(struct served_queue *q, unsigned level, struct cached_record *record)
{
    struct passage p = {.level = level, .offset = q->state->next[level]};
    if (p.offset >= served_queue_end(q))
        return EXCLUDED;
    for (unsigned other = 0; other < q->state->levels; other++)
        p.moving[other / 64] |= (uint64_t)(q->state->next[other] == p.offset) << other % 64;
    enum record_kind kind = EXCLUDED;
    for (unsigned visited = 0; p.offset < served_queue_end(q); visited++) {
        if (visited % INDEX_SKIP_INTERVAL == 0 &&
            (p.offset = skip_other_levels(q, &p)) >= served_queue_end(q))
            break;
        enum read_result result = served_queue_examine(q, p.offset, NULL, record);
        if (result == READ_LATER && p.deferred.count == 0 && may_open(q, &p)) {
            const int64_t count = unreadable_take_up(q, p.offset);
            p.count += count;
            p.offset += count;
        }
        if (result == READ_UNPARSABLE) {
            leave_behind(q, &p, 0);
            p.count += level == 0;
            p.unreadable += level == 0;
            p.offset++;
            continue;
        }
        if (result == READ_HOLE) {
            pass_hole(q, &p, record->hole_end);
            continue;
        }
        if (result == READ_DELETED) {
            q->is_waiting = true;
            leader_wake_in(q->leader, 0);
        }
        if (result != READ_DONE)
            break;
        leave_behind(q, &p, served_queue_level(q, record->facts.priority));
        kind = classify(q, level, record);
        if (kind == READY || kind == UNDECODABLE || !pass(q, &p, kind, &record->facts))
            break;
    }
    if (p.offset > q->state->next[level])
        end_passage(q, &p);
    return kind;
}

/* Moves the cursor to the next ready record of its level. Returns false if it has not reached one. */
static bool move_cursor(struct served_queue *q, unsigned level, struct cached_record *record)
{
    enum record_kind kind;
    while ((kind = pass_records(q, level, record)) == UNDECODABLE && cursor_capacity(q) > 0) {
        const int64_t offset = q->state->next[level];
        const struct selector_verdict verdict = filter_verdict(q->filter, q->leader, record);
        struct run run = {.range = served_queue_new_range(q, offset, &record->facts), .record = *record};
        run.range.end = offset;
        backlog_bury_run(q, &run, &verdict.problem);
        plan_checkpoint(&q->leader->plan);
    }
    return kind == READY;
}

uint64_t backlog_unskip_missing(struct served_queue *q, int64_t first, int64_t end)
{
    uint64_t count = range_set_count(&q->state->skipped, first, end);
    if (count > 0)
        PLAN(q, OPERATION_UNSKIP, .unskip = {first, end});
    totals_ignore(q, -(int64_t)count);
    return count;
}

/* Moves the cursors to the start of the log. The table counts the offsets that none of them claims as deleted
 * by retention, so the first one claims those that are in another total. */
static void pass_deleted(struct served_queue *q, int64_t start)
{
    const struct queue_state *s = q->state;
    const struct queue_log *log = q->leader->log;
    int64_t claimed = (int64_t)range_set_count(&s->skipped, queue_state_highest_cursor(s), start) +
                      served_queue_skips_ahead(q, start);
    if (!served_queue_is_subscribed(q) ||
        (log->has_removals && s->next[0] < start && log->ops->skip_removed(log, s->next[0]) >= start))
        claimed = max_i64(0, start - s->passed);
    else if (!totals_has_only_messages(q) || queue_state_lowest_cursor(s) < queue_state_highest_cursor(s))
        totals_note_estimate(q);
    totals_ignore(q, claimed);
    for (unsigned level = 0; level < s->levels; level++)
        if (s->next[level] < start) {
            PLAN(q, OPERATION_ADVANCE, .advance = {level, start, claimed});
            claimed = 0;
        }
    removals_mark_known(q);
    limits_recount(q);
}

void backlog_note_losses(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    const struct queue_log *log = q->leader->log;
    int64_t start = log->ops->start_offset(log);
    /* Only the deleted record could show whether a cursor has passed such a mark. */
    if (range_set_count(&s->skipped, 0, min_i64(start, queue_state_highest_cursor(s))) > 0)
        totals_note_estimate(q);
    if (queue_state_lowest_cursor(s) < start)
        pass_deleted(q, start);
    /* A mark stays behind the backlog if compaction has removed its record. */
    backlog_unskip_missing(q, 0, max_i64(start, queue_state_backlog_offset(s)));
    /* A holder can still settle a deleted message, and the mover decides about those that are moving. */
    const struct range *r;
    for (int64_t offset = 0;
         (r = range_set_from_record(&s->open, offset)) != NULL && range_first_record(r) < start;) {
        offset = r->end + r->relocated_by;
        if (r->state != MESSAGE_READY && r->state != MESSAGE_DELAYED)
            continue;
        if (!served_queue_spend(q))
            return;
        totals_remove(q, r->first, min_i64(r->end, start - r->relocated_by), QUEUE_RULE_RETENTION);
    }
}

/* ---- runs ---- */

enum purpose { TO_LEASE, TO_DEAD_LETTER };

/* Returns the number of records that a run may take at a cursor. Dropping them needs no state. */
static uint64_t capacity_for(const struct served_queue *q, enum purpose purpose)
{
    bool drops = purpose == TO_DEAD_LETTER && leases_drops_dead(q, DEATH_EXPIRED);
    return drops ? UINT32_MAX : cursor_capacity(q);
}

static bool find_at_cursor(struct served_queue *q, unsigned level, enum purpose purpose, struct run *run)
{
    if (!move_cursor(q, level, &run->record))
        return false;
    uint64_t capacity = capacity_for(q, purpose); /* The cursor may have opened ranges on its way. */
    if (capacity == 0)
        return false;
    int64_t offset = q->state->next[level];
    run->range = served_queue_new_range(q, offset, &run->record.facts);
    run->range.end = offset;
    run->is_open = false;
    run->is_ahead = is_within_span(q, &run->record);
    run->limit = run->range.key_hash != 0 || run->is_ahead
                     ? offset + 1
                     : min_i64(served_queue_end(q), offset + (int64_t)capacity);
    return true;
}

/* Delays and retries scatter the ready messages over the log, so the next ones are read concurrently. */
static void prefetch_ready(struct served_queue *q, const struct range *r)
{
    for (unsigned left = record_cache_prefetch_limit(q->records); left > 0; left--) {
        const int64_t previous = r->end + r->relocated_by;
        if ((r = range_set_next(&q->state->open, RANGES_READY, r)) == NULL)
            return;
        record_cache_prefetch(q->records, previous, range_first_record(r));
    }
}

static bool find_in_range(struct served_queue *q, const struct range *r, struct run *run)
{
    enum read_result result = served_queue_read(q, r->first, &run->record);
    const bool is_postponed = result == READ_LATER && unreadable_postpone(q, r);
    if (result == READ_LATER && !is_postponed)
        prefetch_ready(q, r);
    if (result == READ_UNPARSABLE || result == READ_HOLE)
        totals_remove(q, r->first, result == READ_HOLE ? min_i64(r->end, run->record.hole_end) : r->first + 1,
                      totals_rule_of_read(q, range_first_record(r), result));
    if (is_postponed || (result != READ_DONE && result != READ_LATER)) {
        q->is_waiting = true;
        leader_wake_in(q->leader, 0);
        return false;
    }
    run->range = range_in_state(r, r->first, r->first, MESSAGE_READY);
    run->is_open = true;
    run->is_ahead = false;
    run->limit = r->end;
    return result == READ_DONE;
}

static const struct range *first_ready(const struct served_queue *q, unsigned level)
{
    const struct range *r =
        range_set_seek(&q->state->open, RANGES_READY, &(struct range){.level = (uint8_t)level});
    return r != NULL && r->level == level ? r : NULL;
}

unsigned backlog_level_below(const struct served_queue *q, unsigned level)
{
    const struct queue_state *s = q->state;
    if (level == 0 || q->timer.is_behind) /* A due message can have any level. */
        return level - 1;
    const struct range *r =
        s->open.messages_in[MESSAGE_READY] == 0
            ? NULL
            : range_set_previous(
                  &s->open, RANGES_READY,
                  &(struct range){.first = INT64_MAX, .level = (uint8_t)(level - 1), .rank = INT64_MAX});
    const unsigned ready_end = r != NULL ? r->level + 1u : 0;
    const int64_t end = served_queue_end(q);
    if (queue_state_lowest_cursor(s) < end)
        while (level-- > ready_end)
            if (s->next[level] < end)
                return level;
    return ready_end - 1;
}

/* New messages that are open sort before the back, however late they came. Returns the first range at the
 * back of their level if `r` has such messages, and otherwise NULL. */
static const struct range *back_behind(const struct served_queue *q, const struct range *r)
{
    return r != NULL && r->deliveries == 0 && q->state->open.returned > 0
               ? ranks_first_at_back(&q->state->open, r->level)
               : NULL;
}

/* Returns the next ready range that may be leased, or NULL. The oldest range replaces one that awaits the
 * cursor, because the cursor may need the capacity. */
static const struct range *first_leasable(const struct served_queue *q, unsigned level)
{
    const struct range *r = ranks_prefer_returned(q, first_ready(q, level));
    const struct range *back = back_behind(q, r);
    r = back != NULL && ranks_precedes(q, back, r) ? back : r;
    if (r == NULL || !awaits_cursor(q, r))
        return r;
    r = range_set_from(&q->state->open, 0);
    bool is_blocked = awaits_cursor(q, r) || range_set_blocks_key(&q->state->open, r->key_hash, r->first);
    return r->state == MESSAGE_READY && !is_blocked ? r : NULL;
}

static bool may_take(struct served_queue *q, enum purpose purpose, const struct run *run)
{
    return purpose != TO_LEASE || run->range.deliveries > 0 || retention_may_deliver(q, run->range.first);
}

static void await_timer(struct served_queue *q)
{
    q->is_waiting = true;
    if (!q->timer.is_waiting)
        leader_wake_in(q->leader, 0);
}

/* Finds the lowest offset that is neither leased nor moving, while the timer is bypassed. */
static bool find_by_offset(struct served_queue *q, struct run *run)
{
    const struct queue_state *s = q->state;
    const unsigned states = 1u << MESSAGE_READY | 1u << MESSAGE_DELAYED;
    const struct range *r = range_set_first_in(&s->open, states, false);
    if (s->span_count == 0 && (r == NULL || r->first >= s->next[0])) {
        bool is_found = find_at_cursor(q, 0, TO_LEASE, run);
        if (r == NULL || r->first >= s->next[0]) /* Otherwise the cursor has just passed the range. */
            return is_found;
    }
    const int64_t end = queue_state_backlog_offset(s);
    const bool is_open = r != NULL && r->first < end;
    if (is_open && r->state == MESSAGE_READY)
        return find_in_range(q, r, run);
    if (is_open || backlog_capacity_at(q, end) > 0)
        await_timer(q);
    return false;
}

static bool find_in_level(struct served_queue *q, unsigned level, enum purpose purpose, struct run *run)
{
    const struct range *ready = first_leasable(q, level);
    /* The backlog below this offset comes first. */
    int64_t end = INT64_MAX;
    if (ready != NULL)
        end = rank_is_back(ready) ? (int64_t)ready->sequence_base : 0;
    if (q->state->next[level] < end && capacity_for(q, purpose) > 0) {
        if (ready == NULL && purpose == TO_LEASE && q->timer.is_behind) {
            await_timer(q);
            return false;
        }
        if (find_at_cursor(q, level, purpose, run) && run->range.first < end) {
            run->limit = min_i64(run->limit, end);
            return true;
        }
        if (end < INT64_MAX && q->is_waiting)
            return false;
        ready = first_leasable(q, level); /* The cursor may have passed a range that awaited it. */
    }
    if (ready == NULL || !find_in_range(q, ready, run))
        return false;
    const struct range *back = back_behind(q, ready);
    if (back != NULL && (int64_t)back->sequence_base > ready->first)
        run->limit = min_i64(run->limit, (int64_t)back->sequence_base);
    return true;
}

static bool find_by_priority(struct served_queue *q, enum purpose purpose, struct run *run)
{
    if (purpose == TO_LEASE && timer_is_bypassed(q) &&
        !env_sabotaged(q->leader->log->env, SABOTAGE_IGNORED_DELAY_REORDERS))
        return !q->is_waiting && find_by_offset(q, run) && may_take(q, purpose, run);
    struct range held = {0};
    enum rank_verdict verdict = RANK_UNDECIDED;
    BACKLOG_FOR_EACH_LEVEL (level, q) {
        if (q->is_waiting)
            break;
        /* A message does not yield its priority while newer ones of its level wait behind it. */
        if (find_in_level(q, level, purpose, run) &&
            ((verdict = ranks_judge(q, &run->range, &held)) != RANK_UNDECIDED ||
             (capacity_for(q, purpose) > 0 && move_cursor(q, level, &run->record))))
            break;
    }
    return (verdict == RANK_HEAD_WINS ||
            (held.deliveries > 0 && !q->is_waiting && find_in_level(q, held.level, purpose, run))) &&
           may_take(q, purpose, run);
}

void run_add(struct served_queue *q, struct run *run)
{
    recorder_note_record(q, run->range.end, &run->record);
    if (run->is_ahead) {
        backlog_skip(q, run->range.end, &run->record.facts);
    } else if (!run->is_open) {
        limits_note_taken(q, run->range.end, &run->record.facts);
        limits_note_passed(q, run->range.end);
    }
    run->range.end++;
}

bool run_find_more(struct served_queue *q, struct run *run)
{
    int64_t offset = run->range.end;
    if (offset >= run->limit)
        return false;
    if (run->is_open)
        return served_queue_read(q, offset, &run->record) == READ_DONE;
    if (served_queue_examine(q, offset, NULL, &run->record) != READ_DONE)
        return false;
    struct range next = served_queue_new_range(q, offset, &run->record.facts);
    return next.key_hash == 0 && next.body_size == run->range.body_size &&
           classify(q, run->range.level, &run->record) == READY && !is_within_span(q, &run->record);
}

void run_take(struct served_queue *q, const struct run *run)
{
    if (!run->is_open && !run->is_ahead)
        advance(q, run->range.level, run->range.level, run->range.end, (int64_t)range_count(&run->range), 0);
}

/* ---- expiry ---- */

struct head head_of(const struct cached_record *record)
{
    const struct message_facts *f = &record->facts;
    return (struct head){record->run.first_offset, max_i64(f->timestamp_ms, f->due_ms), f->ttl_ms,
                         f->due_ms > f->timestamp_ms || record->is_reopened};
}

/* A restored message would otherwise expire as soon as its queue appears. */
static bool is_restored(const struct served_queue *q, const struct head *head)
{
    return (q->state->flags & QUEUE_RESTORED) && head->since_ms < q->created_ms;
}

static int64_t own_ttl_ms(const struct served_queue *q, const struct head *head)
{
    return head->ttl_ms != MESSAGE_NO_TTL && !is_restored(q, head) ? max_i64(head->ttl_ms, 0) : INT64_MAX;
}

static int64_t queue_ttl_ms(const struct served_queue *q, const struct head *head)
{
    int64_t ttl_ms =
        q->state->period_count == 0 || is_restored(q, head) ? INT64_MAX : periods_ttl_ms(q, head);
    return q->settings.ttl_ms != QUEUE_NO_LIMIT ? min_i64(q->settings.ttl_ms, ttl_ms) : ttl_ms;
}

/* Returns INT64_MAX if the message does not expire. A record without a timestamp has no age. */
static int64_t expiry_ms(const struct served_queue *q, const struct head *head)
{
    int64_t ttl_ms = min_i64(queue_ttl_ms(q, head), own_ttl_ms(q, head));
    return head->since_ms > 0 ? time_after(head->since_ms, ttl_ms) : INT64_MAX;
}

static bool has_expired(const struct served_queue *q, const struct head *head)
{
    int64_t now_ms = q->leader->now_ms;
    if (!q->leader->is_active || expiry_ms(q, head) > now_ms)
        return false;
    bool is_own = time_after(head->since_ms, own_ttl_ms(q, head)) <= now_ms;
    return is_own || leader_may_discard(q->leader);
}

static bool is_instant(const struct served_queue *q, const struct head *head)
{
    return head->ttl_ms == 0 || queue_ttl_ms(q, head) == 0;
}

static bool must_expire(const struct served_queue *q, const struct head *head)
{
    return !(served_queue_is_delivering(q) && is_instant(q, head)) && has_expired(q, head);
}

static bool record_must_expire(const struct served_queue *q, const struct cached_record *record)
{
    struct head head = head_of(record);
    return must_expire(q, &head);
}

/* A lifetime of 0 allows a delivery to the consumers that wait when the message becomes ready. */
bool backlog_is_stale(const struct served_queue *q, const struct cached_record *record)
{
    const struct head head = head_of(record);
    bool is_fresh = head.offset >= q->fresh_end || record->facts.due_ms > q->last_pass_ms ||
                    (record->is_reopened && head.since_ms >= q->last_pass_ms);
    return !(is_fresh && is_instant(q, &head)) && has_expired(q, &head);
}

static void expire_run(struct served_queue *q, struct run *run,
                       bool (*is_expired)(const struct served_queue *q, const struct cached_record *record))
{
    do
        run_add(q, run);
    while (run_find_more(q, run) && is_expired(q, &run->record));
    run_take(q, run);
    PLAN(q, OPERATION_COUNT, .count = {TOTAL_EXPIRED, (int64_t)range_count(&run->range)});
    leases_dead_letter(q, &run->range, DEATH_EXPIRED, NULL);
}

/* Returns true if the message at `offset` is known to be alive, and then schedules its expiry. */
static bool is_known_alive(struct served_queue *q, const struct head *head, int64_t offset)
{
    if (head->offset != offset || must_expire(q, head))
        return false;
    leader_wake_at(q->leader, expiry_ms(q, head));
    return true;
}

static void expire_ready(struct served_queue *q, unsigned level)
{
    struct head *head = &q->heads[level].ready;
    const struct range *r;
    struct run run;
    while ((r = first_ready(q, level)) != NULL && !is_known_alive(q, head, r->first) &&
           find_in_range(q, r, &run)) {
        *head = head_of(&run.record);
        if (must_expire(q, head))
            expire_run(q, &run, record_must_expire);
    }
}

static void expire_at_cursor(struct served_queue *q, unsigned level)
{
    const struct queue_state *s = q->state;
    struct head *head = &q->heads[level].cursor;
    if (range_set_at(&s->skipped, head->offset) != NULL)
        head->offset = -1;
    struct run run;
    while (!is_known_alive(q, head, s->next[level]) && move_cursor(q, level, &run.record)) {
        *head = head_of(&run.record);
        if (!must_expire(q, head))
            continue;
        if (!find_at_cursor(q, level, TO_DEAD_LETTER, &run))
            return;
        expire_run(q, &run, record_must_expire);
    }
}

void backlog_expire(struct served_queue *q)
{
    BACKLOG_FOR_EACH_LEVEL (level, q) {
        expire_ready(q, level);
        expire_at_cursor(q, level);
    }
}

/* ---- behind the head ---- */

void backlog_start_run(struct served_queue *q, const struct range *open, struct run *run)
{
    const struct message_facts *facts = &run->record.facts;
    int64_t offset = run->record.run.first_offset;
    run->range = open != NULL ? range_in_state(open, offset, offset, MESSAGE_READY)
                              : served_queue_new_range(q, offset, facts);
    run->range.end = offset;
    run->is_open = open != NULL;
    run->is_ahead =
        open == NULL && (offset != q->state->next[run->range.level] || timer_defers(q, offset, facts));
    run->limit = offset + 1;
}

bool backlog_start_removal(struct served_queue *q, int64_t end, struct run *run)
{
    backlog_start_run(q, NULL, run);
    /* The timer ignores the records that precede all spans and cursors. */
    if (q->state->levels == 1 && q->state->span_count == 0)
        run->is_ahead = run->range.first != q->state->next[0];
    if (!run->is_ahead)
        run->limit = end;
    return !run->is_ahead;
}

/* The other skipped ranges are for scans and relocations. */
bool backlog_may_skip(const struct served_queue *q)
{
    return q->state->skipped.count < skipped_ranges_limit(q) / 4 * 3;
}

bool backlog_may_open(const struct served_queue *q, unsigned level, int64_t offset)
{
    return served_queue_capacity(q) > 0 && (offset == q->state->next[level] || backlog_may_skip(q));
}

void backlog_move_cursors(struct served_queue *q)
{
    struct cached_record record;
    BACKLOG_FOR_EACH_LEVEL (level, q)
        if (q->heads[level].cursor.offset != q->state->next[level])
            move_cursor(q, level, &record);
}

void backlog_open_until(struct served_queue *q, unsigned level, int64_t end, uint64_t open_max)
{
    const uint64_t *ready = &q->state->open.messages_in[MESSAGE_READY];
    struct run run;
    while (q->state->next[level] < end && *ready < open_max && find_at_cursor(q, level, TO_LEASE, &run) &&
           run.range.first < end) {
        run.limit = min_i64(min_i64(run.limit, end), run.range.first + (int64_t)(open_max - *ready));
        if (served_queue_has(q, RULE_REDELIVERS_IN_ORDER)) /* Otherwise the offset decides. */
            run.range.rank = RANK_UNSENT;
        do
            run_add(q, &run);
        while (run_find_more(q, &run));
        run_take(q, &run);
        PLAN(q, OPERATION_PUT, .range = run.range);
        plan_checkpoint(&q->leader->plan);
    }
}

bool backlog_is_blocked(const struct served_queue *q, const struct range *r)
{
    return awaits_cursor(q, r) || range_set_blocks_key(&q->state->open, r->key_hash, r->first);
}

void backlog_bury_run(struct served_queue *q, struct run *run, const struct content_problem *problem)
{
    run_add(q, run);
    run_take(q, run);
    undecodable_bury(q, &run->range, problem);
}

void backlog_expire_run(struct served_queue *q, struct run *run)
{
    expire_run(q, run, backlog_is_stale);
}

/* ---- the head ---- */

/* Finds the open message that follows a lease in the order of its key, if that message is ready. */
static bool find_successor(struct served_queue *q, const struct range *lease, struct run *run)
{
    const struct range *r =
        lease->key_hash != 0 ? range_set_next(&q->state->open, RANGES_BY_KEY, lease) : NULL;
    return r != NULL && r->key_hash == lease->key_hash && r->state == MESSAGE_READY && !awaits_cursor(q, r) &&
           find_in_range(q, r, run) && !backlog_is_stale(q, &run->record);
}

/* A take leases a key from its oldest message on, so it has all earlier messages if it has the preceding one.
 */
static bool is_blocked_at_cursor(const struct served_queue *q, const struct range *r,
                                 const struct range *after)
{
    if (!range_set_blocks_key(&q->state->open, r->key_hash, r->first))
        return false;
    const struct range *previous =
        after != NULL ? range_set_previous(&q->state->open, RANGES_BY_KEY, r) : NULL;
    return previous == NULL || previous->key_hash != r->key_hash || previous->state != MESSAGE_LEASED ||
           holder_id_compare(&previous->holder, &after->holder) != 0;
}

bool backlog_find(struct served_queue *q, const struct range *after, struct run *run)
{
    if (after != NULL && find_successor(q, after, run))
        return true;
    while (find_by_priority(q, TO_LEASE, run)) {
        if (backlog_is_stale(q, &run->record)) {
            expire_run(q, run, backlog_is_stale);
        } else if (!run->is_open && is_blocked_at_cursor(q, &run->range, after)) {
            run_add(q, run);
            run_take(q, run);
            PLAN(q, OPERATION_PUT, .range = run->range);
        } else {
            return true;
        }
    }
    return false;
}

bool backlog_find_returned(struct served_queue *q, bool includes_back, struct run *run)
{
    const struct range *r;
    while ((r = range_set_first(&q->state->open, RANGES_RETURNED)) != NULL &&
           (includes_back || !rank_is_back(r)) && find_in_range(q, r, run)) {
        if (!backlog_is_stale(q, &run->record))
            return true;
        expire_run(q, run, backlog_is_stale);
    }
    return false;
}

bool backlog_find_oldest(struct served_queue *q, struct run *run)
{
    const struct range_set *open = &q->state->open;
    /* The oldest one may be blocked by its key. */
    if (q->settings.ordered_by_key && open->messages_in[MESSAGE_READY] > 0)
        return find_in_range(q, range_set_first_in(open, 1u << MESSAGE_READY, false), run);
    return find_by_priority(q, TO_DEAD_LETTER, run);
}
