#include "node/queue/leader/offset_acks.h"
#include "node/env/limit_usage.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/holders.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct offset_ack {
    struct list node;
    struct output *result;
    struct offset_set unread; /* The offsets that may be in the backlog. */
    bool is_cumulative;
};

static struct offset_ack *first_ack(const struct served_queue *q)
{
    struct list *acks = &q->holders->offset_acks;
    return list_empty(acks) ? NULL : LIST_ITEM(list_first(acks), struct offset_ack, node);
}

/* Returns the result, which the caller then owns. */
static struct output *remove_ack(struct offset_ack *a)
{
    struct output *result = a->result;
    list_remove(&a->node);
    offset_set_clear(&a->unread);
    free(a);
    return result;
}

/* `a` is NULL if there is no request. */
static void report_lost(struct offset_ack *a, int64_t first, int64_t end)
{
    if (a != NULL)
        output_add_lost(a->result, first, end, 0);
}

/* Settles the part of an open range within [first, end), and returns the end of that part. */
static int64_t settle_open(struct served_queue *q, struct offset_ack *a, const struct range *r, int64_t first,
                           int64_t end)
{
    first = max_i64(first, r->first);
    end = min_i64(end, r->end);
    if (r->prepared_by != 0) { /* Only its transaction decides. */
        report_lost(a, first, end);
    } else if (r->state != MESSAGE_MOVING) {
        PLAN(q, OPERATION_SETTLE, .settle = {first, end, TOTAL_ACKNOWLEDGED});
        holders_note_done(q, (uint64_t)(end - first));
        plan_checkpoint(&q->leader->plan);
    }
    return end;
}

static void acknowledge(struct served_queue *q, struct offset_ack *a, int64_t offset, int64_t end)
{
    if (end > served_queue_end(q) && range_set_at(&q->state->open, end - 1) == NULL)
        output_add_lost(a->result, end - 1, end, 0);
    while (offset < end) {
        const struct range *r = range_set_from(&q->state->open, offset);
        const int64_t gap_end = r != NULL ? min_i64(r->first, end) : end;
        if (offset < gap_end)
            offset_set_add(&a->unread, max_i64(offset, queue_state_backlog_offset(q->state)),
                           min_i64(gap_end, served_queue_end(q)));
        offset = gap_end < end ? settle_open(q, a, r, offset, end) : end;
    }
}

static void acknowledge_delivered(struct served_queue *q, struct offset_ack *a, int64_t offset, int64_t end)
{
    const int64_t unpassed = max_i64(offset, queue_state_lowest_cursor(q->state));
    bool has_spared =
        unpassed < end && range_set_count(&q->state->skipped, unpassed, end) < (uint64_t)(end - unpassed);
    for (const struct range *r;
         offset < end && (r = range_set_from(&q->state->open, offset)) != NULL && r->first < end;) {
        has_spared |= r->deliveries == 0;
        offset = r->deliveries == 0 ? r->end : settle_open(q, a, r, offset, end);
    }
    if (has_spared)
        output_add_lost(a->result, end - 1, end, 0);
}

/* The set includes `last`, because the router learns of a failure only by an offset that it has named. */
static void acknowledge_cumulatively(struct served_queue *q, struct offset_ack *a, int64_t last)
{
    if (last >= served_queue_end(q)) /* It names no message, so it must not empty the backlog. */
        return;
    acknowledge(q, a, 0, last);
    offset_set_add(&a->unread, queue_state_backlog_offset(q->state), last + 1);
    a->is_cumulative = true;
}

void offset_acks_receive(struct served_queue *q, const Flotilla__QueueSettle *settle, struct output *result)
{
    struct offset_ack a = {.result = result};
    for (size_t i = 0; i < settle->n_settlements; i++) {
        const Flotilla__QueueSettlement *s = settle->settlements[i];
        if (s->outcome != OUTCOME_DONE)
            continue;
        for (size_t j = 0; j < s->n_ranges; j++) {
            const Flotilla__LeaseRange *r = s->ranges[j];
            if (r->delivery == 0 && s->spares_undelivered)
                acknowledge_delivered(q, &a, r->first, r->first + r->count);
            else if (r->delivery == 0)
                acknowledge(q, &a, r->first, r->first + r->count);
        }
        if (s->done_below > 0)
            acknowledge_cumulatively(q, &a, s->done_below);
    }
    if (a.unread.runs == 0) {
        outputs_push(&q->leader->outputs, result);
        return;
    }
    struct offset_ack *pending = memory_dup(&a, sizeof a);
    list_push(&q->holders->offset_acks, &pending->node);
}

/* Such marks can stay for as long as a delay, so they must not fill the pools of ranges. */
static bool may_skip(const struct served_queue *q)
{
    struct env *env = q->leader->log->env;
    const uint64_t count = q->state->skipped.count;
    if (count < skipped_ranges_limit(q) &&
        (count < assured_messages(env) || !served_queue_pool_is_half_full(q)))
        return true;
    limit_reached(env, LIMIT_SKIPPED_RANGES);
    return false;
}

/* Returns the offset up to which [offset, end) is done. That is `offset` if the step must wait. */
static int64_t settle_next(struct served_queue *q, struct offset_ack *a, int64_t offset, int64_t end)
{
    const struct queue_log *log = q->leader->log;
    const int64_t next = max_i64(queue_state_next_unsettled(q->state, offset), log->ops->start_offset(log));
    if (next > offset)
        return next;
    const struct range *open = range_set_at(&q->state->open, offset);
    if (open != NULL)
        return served_queue_spend(q) ? settle_open(q, a, open, offset, end) : offset;
    struct run run;
    enum read_result result = served_queue_examine(q, offset, NULL, &run.record);
    if (result == READ_LATER)
        return offset;
    if (result != READ_DONE || !backlog_contains(q, &run.record)) {
        const int64_t after = result == READ_HOLE ? run.record.hole_end : offset + 1;
        if (offset == q->state->next[0]) /* Otherwise the following records would need marks. */
            backlog_move_cursors(q);
        return after;
    }
    if (!backlog_start_removal(q, end, &run) && !may_skip(q)) {
        report_lost(a, end - 1, end);
        return end;
    }
    do
        run_add(q, &run);
    while (run_find_more(q, &run));
    run_take(q, &run);
    return settle_open(q, a, &run.range, offset, end);
}

bool offset_acks_settle(struct served_queue *q, int64_t *offset, int64_t end)
{
    for (int64_t next; *offset < end && (next = settle_next(q, NULL, *offset, end)) > *offset;)
        *offset = next;
    return *offset >= end;
}

void offset_acks_plan(struct served_queue *q)
{
    for (struct offset_ack *a; (a = first_ack(q)) != NULL;) {
        while (a->unread.runs > 0) {
            const struct offset_run run = offset_set_from(&a->unread, 0);
            const int64_t end = settle_next(q, a, run.first, run.end);
            if (end == run.first)
                return;
            offset_set_remove(&a->unread, 0, end);
        }
        outputs_push(&q->leader->outputs, remove_ack(a));
    }
}

bool offset_acks_block_deliveries(const struct served_queue *q)
{
    return first_ack(q) != NULL && first_ack(q)->is_cumulative;
}

int64_t offset_acks_next_offset(const struct served_queue *q)
{
    return first_ack(q) != NULL ? offset_set_from(&first_ack(q)->unread, 0).first : INT64_MAX;
}

void offset_acks_drop(struct served_queue *q, const struct holder_id *holder)
{
    struct list *acks = &q->holders->offset_acks;
    for (struct list *node = list_first(acks), *next; node != acks; node = next) {
        next = node->next;
        struct offset_ack *a = LIST_ITEM(node, struct offset_ack, node);
        const struct recipient *to = &a->result->to;
        if (holder_id_compare(holder, &(struct holder_id){to->peer.node_id, to->peer.boot, to->holder}) == 0)
            output_destroy(remove_ack(a));
    }
}

void offset_acks_end(struct served_queue *q, int error)
{
    for (struct offset_ack *a; (a = first_ack(q)) != NULL;) {
        a->result->result.error = error;
        outputs_push(&q->leader->outputs, remove_ack(a));
    }
}
