/* Shows the moving messages to the mover, settles them when their moves end, and reopens the records of
 * redriven ones (see leader.h). */
#include "node/env/sabotage.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/fence.h"
#include "node/queue/leader/life_cycle.h"
#include "node/queue/leader/recorder.h"
#include "node/queue/leader/served_queue.h"
#include "node/queue/leader/totals.h"
#include "proto/queue/edit.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static const struct range *find_moving(const struct queue_state *q, int64_t offset)
{
    const struct range *r = q != NULL ? range_set_at(&q->open, offset) : NULL;
    return r != NULL && r->state == MESSAGE_MOVING ? r : NULL;
}

bool leader_find_departure(struct leader *l, uint64_t queue_id, int64_t offset, struct departure *departure)
{
    const struct queue_state *q = queue_table_find(&l->plan.ahead, queue_id);
    const struct range *r = find_moving(q, offset);
    if (r == NULL)
        return false;
    const struct served_queue *served = leader_find_queue(l, q->id);
    const struct range *edit = r->reason == 0 && r->detail_size > 0 ? r : range_set_at(&q->edits, offset);
    *departure = (struct departure){.queue_id = q->id,
                                    .records = served != NULL ? served->records : NULL,
                                    .offset = offset,
                                    .relocated_by = r->relocated_by,
                                    .reason = r->reason,
                                    .is_waiting = r->is_waiting,
                                    .target_queue_id = r->target_queue_id,
                                    .time_ms = r->time_ms,
                                    .deliveries = r->deliveries,
                                    .failures = r->failures,
                                    .sequence = r->sequence_base + (uint64_t)offset,
                                    .error = r->reason != 0 && r->detail != NULL ? r->detail : "",
                                    .edited = edit != NULL ? edit->detail : NULL,
                                    .edited_size = edit != NULL ? edit->detail_size : 0};
    return true;
}

bool leader_next_departure(struct leader *l, uint64_t queue_id, int64_t offset, struct departure *departure)
{
    const struct queue_state *q = queue_table_moving_from(&l->plan.ahead, queue_id);
    for (; q != NULL; q = queue_table_moving_from(&l->plan.ahead, q->id + 1)) {
        int64_t from = q->id == queue_id ? offset : 0;
        const struct range *r = find_moving(q, from);
        if (r == NULL || r->is_waiting)
            r = range_set_seek(&q->open, RANGES_MOVING, &(struct range){.first = from});
        if (r != NULL && !r->is_waiting)
            return leader_find_departure(l, q->id, max_i64(from, r->first), departure);
    }
    return false;
}

void leader_mark_waiting(struct leader *l, uint64_t queue_id, int64_t offset)
{
    struct operation op = {OPERATION_PUT, queue_id,
                           .range = *find_moving(queue_table_find(&l->plan.ahead, queue_id), offset)};
    op.range.first = offset;
    op.range.end = offset + 1;
    op.range.is_waiting = true;
    if (op.range.reason !=
        0) /* A redriven message may return, so it keeps its place among those of its key. */
        op.range.key_hash = op.range.affinity_hash = 0;
    char *detail = op.range.detail_size > 0 ? memory_dup(op.range.detail, op.range.detail_size) : NULL;
    op.range.detail = detail; /* The operation frees the original. */
    plan_add(&l->plan, &op);
    free(detail);
    leader_wake(l);
}

/* A message that returns from a redrive continues the wait that the redrive interrupted. */
static struct range returned_range(struct leader *l, const struct range *moving, int64_t offset)
{
    struct range range = range_in_state(moving, offset, offset + 1, MESSAGE_READY);
    if (moving->duration_ms == 0)
        return range;
    range.state = MESSAGE_DELAYED;
    range.time_ms = time_after(moving->time_ms, moving->duration_ms);
    if (moving->deliveries > 0) /* A successor may shorten a back-off, but not the wait for a due time. */
        range.duration_ms = moving->duration_ms;
    leader_wake_at(l, range.time_ms);
    return range;
}

/* Returns the frame that passes a departure's advisory to the subscribers, or NULL if it has none. */
static struct output *create_announcement(struct leader *l, uint64_t queue_id, int64_t offset)
{
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    const struct queue_meta *q = metadata_queue_by_id(runtime->metadata(runtime->data), queue_id);
    struct departure departure;
    struct advisory advisory;
    char subject[ADVISORY_SUBJECT_SIZE];
    if (q == NULL || l->log->is_private || !leader_find_departure(l, queue_id, offset, &departure) ||
        !departure_advisory(&departure, q, &advisory, subject))
        return NULL;
    struct recipient to = {.peer.node_id = runtime->leader(runtime->data, l->log->id).node_id};
    if (to.peer.node_id == 0)
        return NULL;
    struct output *o = output_create(&to, FLOTILLA__QUEUE_FRAME__BODY_ADVISORY);
    o->message = memory_strdup(subject);
    advisory_encode(&advisory, &o->verdicts);
    return o;
}

/* Returns the total that counts a message whose move has ended. */
static unsigned total_of(const struct leader *l, const struct range *r, int64_t offset,
                         enum move_result result)
{
    if (result == MOVE_COMPLETED)
        return r->reason != 0 ? TOTAL_DEAD_LETTERED : TOTAL_REMOVED + QUEUE_RULE_REDRIVE;
    if (result == MOVE_PURGED)
        return TOTAL_REMOVED + QUEUE_RULE_PURGE;
    if (result == MOVE_PURGED_IN_DOUBT)
        return TOTAL_REMOVED + QUEUE_RULE_PURGE_IN_DOUBT;

    enum queue_rule rule = result == MOVE_DISCARDED ? totals_rule_of_death(r->reason) : QUEUE_RULE_NO_ROUTE;
    return TOTAL_REMOVED + totals_rule_of_record(l->log, offset + r->relocated_by, rule);
}

void leader_finish_move(struct leader *l, uint64_t queue_id, int64_t offset, enum move_result result)
{
    const struct range *r = find_moving(queue_table_find(&l->plan.ahead, queue_id), offset);
    if (r == NULL)
        return;
    struct operation op = {OPERATION_SETTLE, queue_id,
                           .settle = {offset, offset + 1, total_of(l, r, offset, result)}};
    const bool stays = result == MOVE_RETURNED || result == MOVE_REJECTED;
    if (stays) {
        op.type = OPERATION_PUT;
        op.range = returned_range(l, r, offset);
        op.range.target_queue_id = result == MOVE_REJECTED ? r->target_queue_id : 0;
    }
    bool is_undeliverable = r->reason == 0 && r->detail_size == 0 && result != MOVE_COMPLETED;
    struct output *announcement = !stays ? create_announcement(l, queue_id, offset) : NULL;
    plan_add(&l->plan, &op);
    if (announcement != NULL)
        outputs_push(&l->outputs, announcement);
    if (is_undeliverable)
        plan_add(&l->plan, &(struct operation){OPERATION_COUNT, queue_id, .count = {TOTAL_UNDELIVERABLE, 1}});
}

/* ---- reopening ---- */

static bool bytes_are_equal(const void *a, size_t a_size, const void *b, size_t b_size)
{
    return a_size == b_size && (a_size == 0 || memcmp(a, b, a_size) == 0);
}

static bool is_edited(const struct record *letter)
{
    return message_header(letter, HEADER_EDIT) != NULL;
}

/* Finds the record of a letter. Its offset may belong to another one, as in a topic that was created again.
 */
static int find_original(struct served_queue *q, int64_t offset, const struct record *letter,
                         struct cached_record *cached)
{
    if (!served_queue_is_subscribed(q) || offset >= served_queue_end(q) ||
        offset < q->leader->log->ops->start_offset(q->leader->log))
        return ERR_NOT_FOUND;
    served_queue_begin_step(q, 1);
    enum read_result result = served_queue_examine(q, offset, NULL, cached);
    if (result != READ_DONE)
        return result == READ_LATER ? RECORD_LOADING : ERR_NOT_FOUND;
    struct record record;
    record_cache_decode(q->records, cached, &record);
    const struct record stored = edit_original(&record), died = edit_original(letter);
    bool is_same = bytes_are_equal(record.key, record.key_size, letter->key, letter->key_size) &&
                   bytes_are_equal(stored.value, stored.value_size, died.value, died.value_size);
    return is_same ? 0 : ERR_NOT_FOUND;
}

/* `edit` is empty if the message has the content of its record. */
static int reopen(struct served_queue *q, const struct cached_record *record, const struct bytes *edit,
                  bool only_checks)
{
    const int64_t offset = record->run.first_offset, now_ms = q->leader->now_ms;
    const struct range *open = range_set_at(&q->state->open, offset);
    if (open != NULL && open->state == MESSAGE_MOVING) /* The dead letter has overtaken its confirmation. */
        return ERR_OVERLOADED;
    /* After a seek, or the redrive of another copy, the message is waiting already. */
    const bool is_waiting = open != NULL || backlog_contains(q, record);
    if (edit->size > (is_waiting ? 0 : EDITED_BYTES_MAX))
        return ERR_NOT_FOUND;
    if (is_waiting || only_checks)
        return 0;
    if (served_queue_capacity(q) == 0 || q->state->edits.detail_bytes + edit->size > DETAIL_BYTES_MAX ||
        (edit->size > 0 && served_queue_table_is_full(q)))
        return ERR_QUEUE_FULL;

    struct range range = served_queue_new_range(q, offset, &record->facts);
    range.reopened_ms = now_ms;
    if (record->facts.due_ms > now_ms) {
        range.state = MESSAGE_DELAYED;
        range.time_ms = record->facts.due_ms;
    }
    if (env_sabotaged(q->leader->log->env, SABOTAGE_REOPENED_WITHOUT_KEY))
        range.key_hash = 0;
    if (edit->size > 0) {
        served_queue_release_edits(q);
        recorder_note_edit(q, record, edit);
        PLAN(q, OPERATION_EDIT,
             .range = {offset, offset + 1, MESSAGE_READY, .detail = (const char *)edit->data,
                       .detail_size = (uint32_t)edit->size});
    }
    PLAN(q, OPERATION_PUT, .range = range);
    totals_ignore(q, -1);
    q->oldest_open.offset = -1;
    leader_wake(q->leader);
    return 0;
}

int leader_reopen(struct leader *l, uint64_t queue_id, int64_t offset, const struct record *letter,
                  bool only_checks)
{
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    struct served_queue *q = leader_find_queue(l, queue_id);
    if (q == NULL)
        return runtime->queue_was_deleted(runtime->data, queue_id) ? ERR_NOT_FOUND : ERR_QUEUE_LOADING;
    if (fence_stops_appends(l) || (q->state->flags & QUEUE_DOOMED) != 0 ||
        (l->log->ops->may_delete != NULL && l->log->ops->may_delete(l->log, offset)))
        return ERR_QUEUE_LOADING;
    struct cached_record record;
    int status = find_original(life_cycle_awaken(q), offset, letter, &record);
    if (status != 0)
        return status;
    struct bytes edit = {0};
    if (is_edited(letter))
        edited_encode(letter, &edit);
    record.facts.body_size = (uint32_t)letter->value_size;
    status = reopen(q, &record, &edit, only_checks);
    bytes_close(&edit);
    return status;
}
