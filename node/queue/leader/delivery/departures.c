/* Shows the moving messages to the mover, and settles them when their moves end (see leader.h). */
#include "node/queue/leader/served_queue.h"
#include "node/queue/leader/totals.h"
#include "proto/util/memory.h"

bool leader_next_departure(struct leader *l, uint64_t queue_id, int64_t offset, struct departure *departure)
{
    const struct queue_state *q = queue_table_moving_from(&l->plan.ahead, queue_id);
    for (; q != NULL; q = queue_table_moving_from(&l->plan.ahead, q->id + 1)) {
        int64_t from = q->id == queue_id ? offset : 0;
        const struct range *r = range_set_at(&q->open, from);
        if (r == NULL || r->state != MESSAGE_MOVING)
            r = range_set_seek(&q->open, RANGES_MOVING, &(struct range){.first = from});
        if (r == NULL)
            continue;
        const struct served_queue *served = leader_find_queue(l, q->id);
        *departure = (struct departure){.queue_id = q->id,
                                        .records = served != NULL ? served->records : NULL,
                                        .offset = max_i64(from, r->first),
                                        .relocated_by = r->relocated_by,
                                        .reason = r->reason,
                                        .target_queue_id = r->target_queue_id,
                                        .time_ms = r->time_ms,
                                        .deliveries = r->deliveries,
                                        .failures = r->failures,
                                        .sequence = r->sequence_base + (uint64_t)max_i64(from, r->first),
                                        .error = r->reason != 0 && r->detail != NULL ? r->detail : "",
                                        .edited = r->detail,
                                        .edited_size = r->reason == 0 ? r->detail_size : 0};
        return true;
    }
    return false;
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
    if (q == NULL || l->log->is_private || !leader_next_departure(l, queue_id, offset, &departure) ||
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
    enum queue_rule rule = result == MOVE_DISCARDED ? totals_rule_of_death(r->reason) : QUEUE_RULE_NO_ROUTE;
    return TOTAL_REMOVED + totals_rule_of_record(l->log, offset + r->relocated_by, rule);
}

void leader_finish_move(struct leader *l, uint64_t queue_id, int64_t offset, enum move_result result)
{
    const struct queue_state *q = queue_table_find(&l->plan.ahead, queue_id);
    const struct range *r = q != NULL ? range_set_at(&q->open, offset) : NULL;
    if (r == NULL || r->state != MESSAGE_MOVING)
        return;
    struct operation op = {OPERATION_SETTLE, queue_id,
                           .settle = {offset, offset + 1, total_of(l, r, offset, result)}};
    if (result == MOVE_RETURNED) {
        op.type = OPERATION_PUT;
        op.range = returned_range(l, r, offset);
    }
    bool is_undeliverable = r->reason == 0 && r->detail_size == 0 && result != MOVE_COMPLETED;
    struct output *announcement = result != MOVE_RETURNED ? create_announcement(l, queue_id, offset) : NULL;
    plan_add(&l->plan, &op);
    if (announcement != NULL)
        outputs_push(&l->outputs, announcement);
    if (is_undeliverable)
        plan_add(&l->plan, &(struct operation){OPERATION_COUNT, queue_id, .count = {TOTAL_UNDELIVERABLE, 1}});
}
