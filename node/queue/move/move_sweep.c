/* Decides which departures to route next.
 *
 * A queue can have millions of departures, and the table has legs for only a window of them. Each queue
 * therefore has a sweep, a cursor that visits its new departures in offset order. It waits for a target that
 * is busy, but leaves the copies for a stalled one in a wait list. New departures can appear behind a sweep,
 * so it restarts after reaching the end. It first pauses in proportion to the messages that it visited in
 * vain.
 *
 * Each wait list drains by itself, also in offset order. A list that cannot drain costs one visit for each
 * retry, however long it is. */
#include "node/queue/move/mover_internal.h"

#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    VISITS_PER_PLAN = 4096,
    VISITS_PER_CURSOR = 1024, /* In one plan. */
    PAUSE_PER_VISIT_US = 20,
    UNPAID_COST_MAX = 100 * 1000, /* As in pace.h. */
    PRESUMED_COST = 5 * UNPAID_COST_MAX,
    RETRY_MS = 250,
    RECHECK_MS = 1000, /* How soon a changed route frees the copies for a stalled target. */
    RECHECK_PER_MESSAGE_MS = 1,
};

struct sweep {
    uint64_t queue_id;
    int64_t offset;
    uint64_t futile_visits;
    uint64_t restart_ms; /* 0 until the sweep has reached the end. */
    UT_hash_handle hh;
};

static void on_turn(struct pace *pace)
{
    struct mover *m = container_of(pace, struct mover, pace);
    m->has_turn = pace_spend(m->log->env, pace, m->unpaid_cost, on_turn);
    if (m->has_turn)
        m->unpaid_cost = 0;
    mover_wake(m);
}

bool mover_pay(struct mover *m)
{
    m->pace.owner = m->log->turn_owner;
    /* The cost of a visit is known only afterwards, and hundreds of logs can start one in an iteration. */
    if (!m->has_turn && pace_is_used_up(m->log->env))
        m->unpaid_cost = max_u64(m->unpaid_cost, PRESUMED_COST);
    if (m->unpaid_cost > UNPAID_COST_MAX && pace_spend(m->log->env, &m->pace, m->unpaid_cost, on_turn))
        m->unpaid_cost = 0;
    return m->unpaid_cost <= UNPAID_COST_MAX;
}

/* ---- new departures ---- */

static void restart(struct sweep *sweep)
{
    sweep->offset = 0;
    sweep->futile_visits = 0;
    sweep->restart_ms = 0;
}

static bool find_new(const struct mover *m, uint64_t queue_id, int64_t offset, struct departure *departure)
{
    return m->engine.next_departure(m->engine.data, queue_id, offset, departure) &&
           departure->queue_id == queue_id;
}

/* Returns the number of departures that the sweep has visited. */
static unsigned advance(struct mover *m, struct sweep *sweep)
{
    /* Without a definition, either the metadata is behind or the engine is about to drop the queue. */
    const struct queue_meta *source = metadata_queue_by_id(mover_metadata(m), sweep->queue_id);
    if (source == NULL)
        return 0;
    if (sweep->restart_ms != 0 && mover_now_ms(m) + 1 >= sweep->restart_ms)
        restart(sweep);

    unsigned visits = 0;
    for (; visits < VISITS_PER_CURSOR && mover_has_capacity(m); visits++) {
        struct departure departure;
        if (!find_new(m, sweep->queue_id, sweep->offset, &departure)) {
            if (sweep->restart_ms == 0)
                sweep->restart_ms = mover_now_ms(m) + 1 + sweep->futile_visits * PAUSE_PER_VISIT_US / 1000;
            return visits;
        }
        const struct move *move =
            move_table_move(&m->ahead, (struct move_key){sweep->queue_id, departure.offset});
        if (move != NULL && !sm_is(&move->state, MOVE_NEEDS_ROUTE))
            sweep->futile_visits++;
        else if (!mover_pay(m) || move_route_visit(m, &departure, source, NULL) != VISIT_DONE)
            return visits;
        sweep->offset = departure.offset + 1;
    }
    mover_wake(m);
    return visits;
}

static void add_sweeps(struct mover *m)
{
    struct departure departure;
    for (uint64_t id = 0; m->engine.next_departure(m->engine.data, id, 0, &departure); id++) {
        id = departure.queue_id;
        struct sweep *sweep;
        HASH_FIND(hh, m->sweeps, &id, sizeof(id), sweep);
        if (sweep == NULL) {
            sweep = memory_zalloc(sizeof(*sweep));
            sweep->queue_id = id;
            HASH_ADD(hh, m->sweeps, queue_id, sizeof(id), sweep);
        }
    }
}

/* A sweep that has made progress moves to the end, so the queues take turns. */
static void advance_sweeps(struct mover *m)
{
    unsigned visits = 0;
    struct sweep *next = m->sweeps;
    for (unsigned left = HASH_COUNT(m->sweeps); left > 0; left--) {
        struct sweep *sweep = next;
        next = sweep->hh.next;
        if (visits >= VISITS_PER_PLAN) {
            mover_wake(m);
            break;
        }
        unsigned sweep_visits = advance(m, sweep);
        visits += sweep_visits;
        if (!find_new(m, sweep->queue_id, 0, &(struct departure){0})) {
            HASH_DEL(m->sweeps, sweep);
            free(sweep);
        } else if (sweep_visits > 0 && next != NULL) {
            HASH_DEL(m->sweeps, sweep);
            HASH_ADD(hh, m->sweeps, queue_id, sizeof(sweep->queue_id), sweep);
        }
    }
}

/* ---- wait lists ---- */

static void pause_list(struct mover *m, struct wait_list *list, enum wait_state state, uint64_t delay_ms)
{
    list->retry_ms = mover_now_ms(m) + delay_ms;
    sm_move(&list->state, state);
}

/* Returns true if the list is draining. */
static bool resume(struct mover *m, struct wait_list *list)
{
    if (sm_is(&list->state, WAIT_DRAINING))
        return true;
    const bool has_room = sm_is(&list->state, WAIT_FOR_ROOM) && move_route_has_room(m, list->key.log_id);
    if (!has_room && mover_now_ms(m) < list->retry_ms)
        return false;
    if (sm_is(&list->state, WAIT_EXAMINED))
        list->cursor = 0;
    sm_move(&list->state, WAIT_DRAINING);
    return true;
}

/* Visits the message at the cursor. Returns true if the next one may follow. */
static bool drain_one(struct mover *m, struct wait_list *list)
{
    const struct move_key key = {list->queue->queue_id,
                                 offset_set_within(&list->offsets, list->cursor, INT64_MAX).first};
    if (key.offset == INT64_MAX) {
        pause_list(m, list, WAIT_EXAMINED, RECHECK_MS + list->offsets.offsets * RECHECK_PER_MESSAGE_MS);
        return false;
    }
    struct departure departure;
    if (!mover_find_departure(m, key, &departure)) { /* Its queue was dropped. */
        mover_finish(m, key, MOVE_DROPPED);
        return true;
    }
    const struct queue_meta *source = metadata_queue_by_id(mover_metadata(m), key.queue_id);
    const enum visit visit =
        source != NULL && mover_pay(m) ? move_route_visit(m, &departure, source, list) : VISIT_LATER;
    if (visit == VISIT_PASSED_OVER)
        list->cursor = key.offset + 1;
    else if (visit == VISIT_NO_ROOM)
        pause_list(m, list, WAIT_FOR_ROOM, RECHECK_MS);
    else if (visit == VISIT_OBSTRUCTED) /* A missing target is normally being created. */
        pause_list(m, list, WAIT_OBSTRUCTED, list->obstacle == OBSTACLE_TARGET_MISSING ? 0 : RETRY_MS);
    return visit == VISIT_DONE || visit == VISIT_PASSED_OVER;
}

/* Returns the number of visits. It can free the list. */
static unsigned drain(struct mover *m, struct wait_list *list)
{
    const uint64_t queue_id = list->queue->queue_id;
    const struct wait_key key = list->key;
    unsigned visits = 0;
    for (; visits < VISITS_PER_CURSOR && mover_has_capacity(m); visits++)
        if (!drain_one(m, list) || (list = move_table_wait_list(&m->ahead, queue_id, key)) == NULL)
            return visits + 1;
    mover_wake(m);
    return visits;
}

/* The lists rotate, so the next plan continues where this one has reached a limit. */
static void drain_lists(struct mover *m)
{
    struct list *lists = &m->ahead.wait_lists;
    unsigned visits = 0;
    for (size_t left = m->ahead.wait_list_count; left > 0 && !list_empty(lists); left--) {
        if (visits >= VISITS_PER_PLAN || !mover_has_capacity(m)) {
            mover_wake(m);
            return;
        }
        if (!mover_pay(m))
            return;
        struct wait_list *list = LIST_ITEM(list_first(lists), struct wait_list, node);
        list_remove(&list->node);
        list_push(lists, &list->node);
        if (resume(m, list))
            visits += drain(m, list);
    }
}

/* ---- the legs of stalled targets ---- */

/* Their dead letters wait like those without a leg. */
static void mark_legs(struct mover *m, struct move_target *target)
{
    struct target_progress *p = &target->progress;
    if (p->marked_sequence == target->last_sequence)
        return;
    LIST_FOR_EACH (node, &target->unconfirmed) {
        const struct leg *leg = LIST_ITEM(node, struct leg, node);
        struct departure departure;
        if (leg->sequence <= p->marked_sequence)
            continue;
        if (!mover_has_capacity(m))
            return;
        p->marked_sequence = leg->sequence;
        if (!mover_find_departure(m, leg->move->key, &departure) || departure.reason == 0 ||
            departure.is_waiting)
            continue;
        if (sm_is(&leg->move->state, MOVE_NEEDS_ROUTE))
            mover_add_wait(m, leg->move->key, (struct wait_key){0});
        mover_mark_waiting(m, &departure);
    }
    p->marked_sequence = target->last_sequence;
}

static void withdraw_legs(struct mover *m, struct move_target *target)
{
    if (mover_now_ms(m) < target->progress.recheck_ms)
        return;
    while (mover_pay(m)) {
        const enum visit visit = move_route_withdraw(m, target);
        if (visit != VISIT_DONE && visit != VISIT_LATER)
            target->progress.recheck_ms = mover_now_ms(m) + RECHECK_MS;
        if (visit != VISIT_DONE)
            return;
        mover_wake(m);
    }
}

void move_sweep_plan(struct mover *m)
{
    add_sweeps(m);
    struct list *busy = &m->ahead.busy_targets;
    if ((m->sweeps == NULL && m->ahead.waiting == NULL && list_empty(busy)) || !mover_check_lease(m))
        return;
    for (struct list *node = list_first(busy), *next; node != busy; node = next) {
        next = node->next;
        struct move_target *target = LIST_ITEM(node, struct move_target, node);
        if (move_route_is_stalled(m, target)) {
            mark_legs(m, target);
            withdraw_legs(m, target);
        }
    }
    m->drains_first = !m->drains_first;
    if (m->drains_first)
        drain_lists(m);
    advance_sweeps(m);
    if (!m->drains_first)
        drain_lists(m);
}

void move_sweep_restart(struct mover *m)
{
    for (struct sweep *sweep = m->sweeps; sweep != NULL; sweep = sweep->hh.next)
        restart(sweep);
}

void move_sweep_stop(struct mover *m)
{
    while (m->sweeps != NULL) {
        struct sweep *sweep = m->sweeps;
        HASH_DEL(m->sweeps, sweep);
        free(sweep);
    }
    pace_stop(m->log->env, &m->pace);
}
