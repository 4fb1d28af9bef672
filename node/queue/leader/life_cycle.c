#include "node/queue/leader/life_cycle.h"
#include "node/base/assert.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/periods.h"
#include "node/queue/leader/removals.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum {
    DORMANT_CHECK_MS = 1000,
    DORMANT_BACKLOG = 65536, /* A longer one is too costly to count again. */
};

static int compare_id(const void *key, const void *item)
{
    uint64_t a = *(const uint64_t *)key, b = ((const struct served_queue *)item)->id;
    return (a > b) - (a < b);
}

struct served_queue *leader_find_queue(const struct leader *l, uint64_t id)
{
    return sorted_set_find(&l->queues, &id, compare_id);
}

#define AWAKE (SM_BIT(SERVED_CAUGHT_UP) | SM_BIT(SERVED_DISPATCHING) | SM_BIT(SERVED_AWAITING_CLAIMS))

static void check_queue(const struct state_machine *m)
{
    const struct served_queue *q = container_of(m, struct served_queue, life);
    const struct leader *l = q->leader;

    ASSERT(sm_is_any(m, AWAKE) == (sorted_set_find(&l->awake, &q->id, compare_id) == q));
    ASSERT((q->request_count == 0) == list_empty(&q->requests));
    if (!sm_is(m, SERVED_CLOSED))
        ASSERT(q->state == queue_table_find(&l->plan.ahead, q->id));
    /* No pass would respond to these. */
    if (!sm_is_any(m, AWAKE))
        ASSERT(list_empty(&q->requests) && list_empty(&q->responded_takes));
    if (sm_is(m, SERVED_DORMANT))
        ASSERT(q->holders->all.count == 0 && q->state->open.count == 0);
}

static const struct sm_state queue_states[] = {
    [SERVED_OPENING] = {"opening", SM_BIT(SERVED_CAUGHT_UP)},
    [SERVED_CAUGHT_UP] = {"caught up", AWAKE | SM_BIT(SERVED_DORMANT) | SM_BIT(SERVED_CLOSED)},
    [SERVED_DISPATCHING] = {"dispatching", AWAKE | SM_BIT(SERVED_DORMANT) | SM_BIT(SERVED_CLOSED)},
    [SERVED_AWAITING_CLAIMS] = {"awaiting claims", AWAKE | SM_BIT(SERVED_DORMANT) | SM_BIT(SERVED_CLOSED)},
    [SERVED_DORMANT] = {"dormant", SM_BIT(SERVED_CAUGHT_UP) | SM_BIT(SERVED_CLOSED)},
    [SERVED_CLOSED] = {"closed", 0},
};
static const struct sm_type queue_type = SM_TYPE("served queue", queue_states, check_queue);

void life_cycle_init(struct served_queue *q)
{
    sm_init(&q->life, &queue_type);
}

void life_cycle_open(struct served_queue *q)
{
    sorted_set_insert(&q->leader->queues, &q->id, compare_id, q);
    sorted_set_insert(&q->leader->awake, &q->id, compare_id, q);
    sm_move(&q->life, SERVED_CAUGHT_UP);
}

void life_cycle_note_pass(struct served_queue *q, enum served_state state)
{
    ASSERT(sm_is_any(&q->life, AWAKE));
    if (!sm_is(&q->life, state)) /* Most passes change nothing, and would fill the crash report. */
        sm_move(&q->life, state);
}

void life_cycle_withdraw(struct served_queue *q)
{
    sorted_set_remove(&q->leader->queues, &q->id, compare_id);
    sorted_set_remove(&q->leader->awake, &q->id, compare_id);
}

void life_cycle_close(struct served_queue *q)
{
    sm_move(&q->life, SERVED_CLOSED);
}

/* ---- dormant queues ---- */

/* Clients leave thousands of queues behind to expire, such as one for each listing of a bucket's keys. New
 * records and removals cost those nothing. One that is used again catches up, as it would with a new leader.
 */
static bool may_be_dormant(const struct served_queue *q)
{
    const struct leader *l = q->leader;
    const struct queue_state *s = q->state;
    return l->queues.count > env_threshold(l->log->env, THRESHOLD_LOOP_WORK, FEW_QUEUES, 1) &&
           inactivity_only_awaits_expiry(q, DORMANT_CHECK_MS) && l->log->retention == TOPIC_RETAIN_LIMITS &&
           q->request_count + q->holders->all.count + s->open.count + s->skipped.count + s->deferred +
                   s->retained.runs ==
               0 &&
           list_empty(&q->holders->offset_acks) && !limits_are_set(q) &&
           q->settings.ttl_ms == QUEUE_NO_LIMIT && !periods_may_expire(q) &&
           limits_counted_backlog(q) < DORMANT_BACKLOG;
}

struct served_queue *life_cycle_awaken(struct served_queue *q)
{
    if (!sm_is(&q->life, SERVED_DORMANT))
        return q;

    q->fresh_end = q->leader->end;
    sorted_set_insert(&q->leader->awake, &q->id, compare_id, q);
    sm_move(&q->life, SERVED_CAUGHT_UP);

    if (q->seen_removals != q->leader->planned_removals) {
        removals_count_missed(q);
        served_queue_reset_position(q);
    }
    return q;
}

static void make_dormant(struct served_queue *q)
{
    q->seen_removals = q->leader->planned_removals;
    sorted_set_remove(&q->leader->awake, &q->id, compare_id);
    sm_move(&q->life, SERVED_DORMANT);
}

void life_cycle_check_dormancy(struct leader *l)
{
    const uint64_t now_ns = env_now_ns(l->log->env);
    for (size_t i = now_ns >= l->dormant_check_ns ? l->queues.count : 0; i-- > 0;) {
        struct served_queue *q = l->queues.items[i];
        l->dormant_check_ns = now_ns + DORMANT_CHECK_MS * NS_PER_MS;
        if (!may_be_dormant(q)) {
            life_cycle_awaken(q);
            plan_checkpoint(&l->plan);
        } else if (!sm_is(&q->life, SERVED_DORMANT)) {
            make_dormant(q);
        }
    }

    if (l->awake.count < l->queues.count)
        leader_wake_in(l, l->dormant_check_ns - now_ns);
}
