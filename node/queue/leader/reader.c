#include "node/queue/leader/reader.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/marks.h"
#include "node/queue/leader/offset_acks.h"
#include "node/queue/leader/stats.h"
#include "proto/util/units.h"

enum { POSITION_WAIT_MS = 1000 /* Exceeds the back-off of a router that waits for a leader. */ };

static bool has_reader(const struct served_queue *q)
{
    return q->state->reader.node_id != 0;
}

static void await_position(struct served_queue *q)
{
    q->reader.awaited_until_ns = env_now_ns(q->leader->log->env) + POSITION_WAIT_MS * NS_PER_MS;
}

/* Only sequences show a client that messages are repeated, and a destructive read must repeat none. */
struct holder_id queue_reader_of(const struct served_queue *q, struct queue_peer from,
                                 const Flotilla__ReaderPosition *position)
{
    const struct queue_log *log = q->leader->log;
    if (position == NULL || !served_queue_has(q, RULE_NUMBERS_DELIVERIES) || log->is_private ||
        log->retention != TOPIC_RETAIN_LIMITS || q->settings.reads_uncommitted)
        return (struct holder_id){0};
    return (struct holder_id){from.node_id, from.boot, position->reader};
}

/* ---- changes of the leader or the reader ---- */

void queue_reader_inherit(struct served_queue *q)
{
    q->reader.may_be_ahead = has_reader(q);
    if (has_reader(q))
        await_position(q);
}

/* One more sequence leaves a gap also for a client that has received every message. */
static void skip_sequences(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    const int64_t end = served_queue_end(q);
    const int64_t first = min_i64(end, s->marks.delivered_end > 0 ? s->marks.delivered_end : s->floor);
    const uint64_t count =
        (uint64_t)queue_log_distance(q->leader->log, first, end) + s->open.messages + s->deferred;
    if (count > 0)
        served_queue_count_deliveries(q, TOTAL_LEASED, count + 1);
}

void queue_reader_set(struct served_queue *q, struct holder_id id)
{
    if (holder_id_compare(&id, &q->state->reader) == 0)
        return;
    if (q->reader.may_be_ahead)
        skip_sequences(q);
    q->reader = (struct reader_state){0};
    PLAN(q, OPERATION_READER, .reader = {id.node_id, (int64_t)id.boot, (int64_t)id.number});
}

bool queue_reader_admit(struct served_queue *q, struct holder_id id)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    const struct queue_state *s = q->state;
    const uint64_t now_ns = env_now_ns(q->leader->log->env);
    if (now_ns < q->reader.awaited_until_ns &&
        (q->reader.may_be_ahead || s->open.messages_in[MESSAGE_LEASED] > 0) &&
        !runtime->has_ended(runtime->data, (struct queue_peer){s->reader.node_id, s->reader.boot})) {
        q->is_waiting = true;
        leader_wake_in(q->leader, q->reader.awaited_until_ns - now_ns);
        return false;
    }
    q->reader.awaited_until_ns = 0;
    if (q->reader.may_be_ahead || !has_reader(q))
        queue_reader_set(q, id);
    return true;
}

/* ---- positions ---- */

/* The sequence spares the messages that a seek or an election has brought back since. */
static void settle_delivered(struct served_queue *q, const Flotilla__ReaderPosition *position)
{
    const struct range *r;
    while ((r = range_set_from(&q->state->open, 0)) != NULL && r->first < position->end &&
           r->deliveries > 0 && r->state != MESSAGE_MOVING && r->prepared_by == 0 &&
           r->sequence_base + (uint64_t)r->first <= position->sequence) {
        const int64_t first = r->first, end = min_i64(r->end, position->end);
        PLAN(q, OPERATION_SETTLE, .settle = {first, end, TOTAL_ACKNOWLEDGED});
        holders_note_done(q, (uint64_t)(end - first));
        plan_checkpoint(&q->leader->plan);
    }
}

bool queue_reader_report(struct served_queue *q, struct queue_peer from,
                         const Flotilla__ReaderPosition *position)
{
    struct reader_state *r = &q->reader;
    settle_delivered(q, position);
    if (holder_id_compare(&(struct holder_id){from.node_id, from.boot, position->reader},
                          &q->state->reader) != 0)
        return true;
    if (position->sequence > stats_delivered(q) && position->sequence <= INT64_MAX &&
        !env_sabotaged(q->leader->log->env, SABOTAGE_READER_POSITION_IGNORED)) {
        r->resume_end = min_i64(position->end, served_queue_end(q));
        r->resume_sequence = position->sequence;
        return false;
    }
    r->may_be_ahead = false;
    if (position->is_final)
        queue_reader_set(q, (struct holder_id){0});
    return true;
}

/* The total comes last, so that another successor would resume too. */
void queue_reader_resume(struct served_queue *q)
{
    struct reader_state *r = &q->reader;
    if (r->resume_sequence == 0)
        return;
    backlog_move_cursors(q); /* Otherwise each message could need a skipped range. */
    if (q->is_waiting || !offset_acks_settle(q, &r->resume_offset, r->resume_end))
        return;
    marks_note_lease(q, &(struct range){.end = r->resume_end});
    served_queue_count_deliveries(q, TOTAL_LEASED,
                                  r->resume_sequence - min_u64(r->resume_sequence, stats_delivered(q)));
    r->resume_sequence = 0;
    r->may_be_ahead = false;
}

/* ---- results ---- */

/* A successor could not derive any other change from a position. A return, for example, frees sequences. */
bool queue_reader_note_operation(struct served_queue *q, const struct operation *op)
{
    if (operation_advances(op) || op->type == OPERATION_SETTLE || op->type == OPERATION_COUNT ||
        op->type == OPERATION_MARK || op->type == OPERATION_BACKLOG ||
        (op->type == OPERATION_PUT && op->range.state == MESSAGE_LEASED))
        return has_reader(q);
    q->reader.required_entry = plan_next_position(&q->leader->plan);
    q->reader.checked_end = 0;
    return false;
}

static void push(struct served_queue *q, struct output *result, bool may_precede, int64_t end)
{
    if (may_precede && q->leader->plan.committed >= q->reader.required_entry)
        outputs_push_early(&q->leader->outputs, result, end);
    else
        outputs_push(&q->leader->outputs, result);
}

void queue_reader_push_empty(struct served_queue *q, struct output *result)
{
    push(q, result, has_reader(q), 0);
}

void queue_reader_push(struct served_queue *q, struct output *result, uint64_t count, int64_t end)
{
    const struct queue_state *s = q->state;
    const struct queue_log *log = q->leader->log;
    if (!has_reader(q) || queue_state_backlog_offset(s) < end || range_set_count(&s->open, 0, end) != count) {
        outputs_push(&q->leader->outputs, result); /* A position would also cover other messages. */
        return;
    }
    result->result.settles_by_position = true;
    await_position(q);
    /* An election can undo a removal, and the reader must not have passed that record. */
    push(q, result, !log->has_removals || !log->ops->is_removing(log, q->reader.checked_end, end), end);
    q->reader.checked_end = end;
}
