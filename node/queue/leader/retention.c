#include "node/queue/leader/retention.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/listing.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    RETAINED_RUNS_MAX = 65536,    /* Beyond it, a new run joins the preceding one, which retains too much. */
    CHECKS_PER_ITERATION = 16384, /* One check concerns one queue and one run of offsets. */
    CHECKS_PER_GAP = 8,           /* The cost of removing the offsets between two removed runs. */
    REMOVAL_OFFSETS_MAX = 1024,   /* Limits the gaps of one removal. */
    FULL_POLL_MS = 100,
};

static enum topic_retention policy_of(const struct leader *l)
{
    return l->log->retention;
}

/* The removal precedes the settlement in the log, and a successor must not take it for a deletion. */
static void remove_settled(struct leader *l, int64_t first, int64_t end)
{
    l->log->ops->note_silent(l->log, first, end);
    l->log->ops->remove(l->log, first, end);
}

/* ---- settlements ---- */

static void release(struct leader *l, const struct queue_state *s, int64_t first, int64_t end)
{
    if (offset_set_from(&s->retained, first).first < end)
        plan_add(&l->plan, &(struct operation){OPERATION_RETAIN, s->id, .retain = {first, end, false}});
}

static void note_done(struct leader *l, const struct queue_state *s, int64_t first, int64_t end)
{
    release(l, s, first, end);
    if (policy_of(l) == TOPIC_RETAIN_WORK_QUEUE)
        remove_settled(l, first, end);
    else if (policy_of(l) == TOPIC_RETAIN_INTEREST)
        offset_set_add(&l->unchecked, first, end);
}

static void note_dead(struct leader *l, const struct queue_state *s, int64_t first, int64_t end,
                      unsigned reason)
{
    if (reason == DEATH_REJECTED || reason == DEATH_UNDECODABLE)
        note_done(l, s, first, end);
    if (reason != DEATH_DELIVERY_LIMIT || l->log->ops->skip_removed(l->log, first) >= end)
        return;
    if (s->retained.runs >= RETAINED_RUNS_MAX) {
        struct offset_run next = offset_set_from(&s->retained, first);
        if (next.first == INT64_MAX)
            first = offset_set_end(&s->retained);
        else
            end = max_i64(end, next.first);
    }
    plan_add(&l->plan, &(struct operation){OPERATION_RETAIN, s->id, .retain = {first, end, true}});
}

void retention_note_operation(void *data, const struct operation *op)
{
    struct leader *l = data;
    if (policy_of(l) == TOPIC_RETAIN_LIMITS)
        return;
    if (op->type == OPERATION_DROP || op->type == OPERATION_PURGE || op->type == OPERATION_SEEK)
        retention_check_all(l);
    const struct queue_state *s = queue_table_find(&l->plan.ahead, op->queue_id);
    if (operation_advances(op) && policy_of(l) == TOPIC_RETAIN_INTEREST) /* It may pass holes. */
        offset_set_add(&l->unchecked, s->next[op->advance.level], op->advance.next);
    if (op->type != OPERATION_SETTLE)
        return;
    const struct range *r = range_set_at(&s->open, op->settle.first);
    if (op->settle.total == TOTAL_ACKNOWLEDGED || op->settle.total == TOTAL_REMOVED + QUEUE_RULE_REDRIVE ||
        (r != NULL && r->is_acknowledged))
        note_done(l, s, op->settle.first, op->settle.end);
    else if (r != NULL && r->state == MESSAGE_MOVING)
        note_dead(l, s, op->settle.first, op->settle.end, r->reason);
    if (policy_of(l) == TOPIC_RETAIN_INTEREST) {
        offset_set_add(&l->unchecked, op->settle.first, op->settle.end);
        leader_wake(l); /* The mover plans after this module. */
    }
}

void retention_note_dead(struct served_queue *q, const struct range *range, enum death_reason reason)
{
    if (policy_of(q->leader) != TOPIC_RETAIN_LIMITS)
        note_dead(q->leader, q->state, range->first, range->end, reason);
}

void retention_note_late_settlement(struct served_queue *q, int64_t first, int64_t end)
{
    for (struct offset_run run;
         first < end && (run = offset_set_within(&q->state->retained, first, end)).first < end;
         first = run.end) {
        note_done(q->leader, q->state, run.first, run.end);
        plan_checkpoint(&q->leader->plan);
    }
}

/* The record stays until the move ends, because a dead-letter queue may need it. */
void retention_note_settled_departure(struct served_queue *q, const struct range *r, int64_t first,
                                      int64_t end)
{
    if (policy_of(q->leader) == TOPIC_RETAIN_LIMITS || r->reason != DEATH_DELIVERY_LIMIT ||
        r->is_acknowledged)
        return;
    struct range part = *r;
    char *detail = r->detail_size > 0 ? memory_dup(r->detail, r->detail_size) : NULL; /* PLAN frees `r`. */
    part.first = first;
    part.end = end;
    part.detail = detail;
    part.is_acknowledged = true;
    PLAN(q, OPERATION_PUT, .range = part);
    plan_checkpoint(&q->leader->plan);
    free(detail);
}

/* No queue acknowledges a marker or an aborted record. Each would keep its segment, and the removed runs
 * around it from merging. */
void retention_note_hole(struct served_queue *q, int64_t first, int64_t end)
{
    struct leader *l = q->leader;
    bool may_have_records = first < q->settings.latest_before || listing_covers_subjects(q);
    bool may_be_wanted = l->uncommitted != NULL && q->records != l->uncommitted; /* By `read-uncommitted`. */
    if (policy_of(l) == TOPIC_RETAIN_WORK_QUEUE && !may_have_records && !may_be_wanted &&
        l->log->ops->may_remove(l->log, first, min_i64(end, l->end)))
        l->log->ops->remove(l->log, first, min_i64(end, l->end));
}

/* An acknowledged message that stayed would be delivered to a later queue. */
bool retention_may_deliver(struct served_queue *q, int64_t offset)
{
    struct leader *l = q->leader;
    if (policy_of(l) != TOPIC_RETAIN_WORK_QUEUE || l->log->ops->may_remove(l->log, offset, offset + 1))
        return true;
    leader_wake_in(l, FULL_POLL_MS * NS_PER_MS);
    return false;
}

void retention_note_removed(struct served_queue *q, const struct offset_set *removed)
{
    if (q->state->retained.runs == 0)
        return;
    OFFSET_SET_FOR_EACH (run, removed, 0, INT64_MAX) {
        release(q->leader, q->state, run.first, run.end);
        plan_checkpoint(&q->leader->plan);
    }
}

/* ---- interest ---- */

void retention_inherit(struct leader *l)
{
    l->inherited_end = l->replica->proposed_end;
    l->checked_end = 0;
}

void retention_check_all(struct leader *l)
{
    l->inherited_end = l->checked_end = 0;
}

void retention_check_again(struct leader *l)
{
    l->checked_end = 0;
}

/* CONSUMED is UNNEEDED by a queue that has had the record. Only inherited records need that distinction. */
enum interest { UNNEEDED, CONSUMED, NEEDED, UNKNOWN };

/* Returns whether the queue needs the record at the start of `run`, and shortens the run to the offsets for
 * which the same is known. */
static enum interest find_interest(struct served_queue *q, struct offset_run *run)
{
    if (!served_queue_is_subscribed(q))
        return UNNEEDED;
    const struct queue_state *s = q->state;
    const struct range *open = range_set_at(&s->open, run->first);
    struct offset_run retained = offset_set_within(&s->retained, run->first, run->end);
    if (open != NULL || retained.first == run->first) {
        run->end = open != NULL ? min_i64(run->end, open->end) : retained.end;
        return NEEDED;
    }
    int64_t unsettled = queue_state_next_unsettled(s, run->first);
    if (unsettled > run->first) {
        run->end = min_i64(retained.first, unsettled);
        if (run->first >= q->leader->inherited_end)
            return UNNEEDED;
        if (run->first < s->floor) {
            run->end = min_i64(run->end, s->floor);
            return UNNEEDED;
        }
        if (q->filter == NULL)
            return CONSUMED;
    }
    if (q->filter == NULL && s->skipped.count == 0 && run->first >= queue_state_highest_cursor(s))
        return NEEDED;
    struct cached_record record;
    enum read_result result = served_queue_examine(q, run->first, NULL, &record);
    run->end = run->first + 1;
    if (result == READ_LATER)
        return UNKNOWN;
    if (result != READ_DONE)
        return unsettled > run->first ? CONSUMED : UNNEEDED;
    if (unsettled <= run->first && backlog_contains(q, &record))
        return NEEDED;
    return run->first < q->leader->inherited_end && served_queue_matches(q, &record) ? CONSUMED : UNNEEDED;
}

static enum interest find_any_interest(struct leader *l, struct offset_run *run)
{
    bool awaits_queue = run->first < l->inherited_end;
    if (awaits_queue)
        run->end = min_i64(run->end, l->inherited_end);
    for (size_t i = 0; i < l->queues.count; i++) {
        struct offset_run part = *run;
        enum interest interest = find_interest(l->queues.items[i], &part);
        run->end = part.end;
        if (interest == NEEDED || interest == UNKNOWN)
            return interest;
        awaits_queue &= interest != CONSUMED;
    }
    return awaits_queue ? NEEDED : UNNEEDED;
}

struct comparison {
    const struct leader *leader;
    size_t defined, served;
};

static int compare_id(const void *key, const void *item)
{
    uint64_t a = *(const uint64_t *)key, b = ((const struct served_queue *)item)->id;
    return (a > b) - (a < b);
}

static void compare_queue(void *data, const struct queue_meta *meta, uint32_t partitions)
{
    struct comparison *c = data;
    const struct served_queue *q = sorted_set_find(&c->leader->queues, &meta->id, compare_id);
    (void)partitions;
    c->defined++;
    c->served += q != NULL && q->changed == meta->changed;
}

/* A queue that is still starting, or that only an earlier leader has heard of, may need any record. A pass
 * can also run between a change of the metadata and its report to the engine. The leader runs a pass when any
 * of that ends. */
static bool follows_metadata(struct leader *l)
{
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    const struct partition_meta *partition;
    const struct topic_meta *topic =
        metadata_topic_by_group(runtime->metadata(runtime->data), l->log->id, &partition);
    if (topic != NULL && topic->config.retention_policy != policy_of(l))
        return false;
    struct comparison c = {.leader = l};
    runtime->each_queue(runtime->data, l->log->id, compare_queue, &c);
    return c.served == c.defined && c.defined == l->queues.count && c.defined == l->plan.ahead.queues.count;
}

/* Removes the start of `run`, and shortens it to that. Returns false if the log has too many removed runs. */
static bool remove_unneeded(struct leader *l, struct offset_run *run)
{
    struct queue_log *log = l->log;
    run->end = min_i64(run->end, run->first + REMOVAL_OFFSETS_MAX);
    if (!log->ops->may_remove(log, run->first, run->end))
        return false;
    uint64_t removed = log->ops->count_removed(log, run->first, run->end);
    l->checks += CHECKS_PER_GAP * min_u64(removed, (uint64_t)(run->end - run->first) - removed);
    remove_settled(l, run->first, run->end);
    return true;
}

void retention_plan(struct leader *l, unsigned records)
{
    if (policy_of(l) != TOPIC_RETAIN_INTEREST) {
        offset_set_clear(&l->unchecked);
        l->checked_end = 0;
        return;
    }
    offset_set_add(&l->unchecked, l->checked_end, l->end);
    offset_set_remove(&l->unchecked, 0, l->log->ops->start_offset(l->log));
    l->checked_end = l->end;
    if (l->unchecked.runs == 0 || !leader_may_discard(l) || !follows_metadata(l))
        return;
    for (size_t i = 0; i < l->queues.count; i++)
        served_queue_begin_step(l->queues.items[i], records);
    if (l->checks_ns != env_now_ns(l->log->env)) /* A removal causes another pass in the same iteration. */
        l->checks = 0;
    l->checks_ns = env_now_ns(l->log->env);
    for (; offset_set_from(&l->unchecked, 0).first < l->end; l->checks += l->queues.count + 1) {
        struct offset_run run = offset_set_within(&l->unchecked, 0, l->end);
        if (l->checks >= CHECKS_PER_ITERATION) {
            leader_wake_in(l, 1);
            return;
        }
        int64_t kept = l->log->ops->skip_removed(l->log, run.first);
        enum interest interest = kept > run.first ? NEEDED : find_any_interest(l, &run);
        if (interest == UNKNOWN)
            return;
        if (interest == UNNEEDED && !remove_unneeded(l, &run)) {
            leader_wake_in(l, FULL_POLL_MS * NS_PER_MS);
            return;
        }
        offset_set_remove(&l->unchecked, run.first, kept > run.first ? kept : run.end);
    }
}
