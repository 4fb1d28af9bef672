/* Routes departures and assigns their sequence numbers.
 *
 * A queue can have millions of departures, and the table holds only a window of them. Each queue therefore
 * has a sweep, a cursor that visits its departures in offset order. The sweep waits at a message whose target
 * has no capacity. If that target has stalled, the sweep passes over its messages to reach those of other
 * targets, and the target gets no new legs until the sweep has restarted. Both rules keep messages in order.
 *
 * New departures can appear behind a sweep, so it restarts after reaching the end. It first pauses in
 * proportion to the messages that it visited in vain, which limits the CPU time that a stalled target costs.
 */
#include "node/queue/move/mover_internal.h"

#include "proto/queue/policy.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    VISITS_PER_PLAN = 4096,
    VISITS_PER_SWEEP = 1024, /* In one plan. */
    PAUSE_PER_VISIT_US = 20,
    STALL_MS = 1000,
    UNPAID_COST_MAX = 100 * 1000, /* As in pace.h. */
    POSTPONED_RETRY_MS = 1000,
    WARNING_INTERVAL_MS = 60 * 1000,
    /* Once the table has this many legs, each target is limited to its reserve, so stalled targets cannot
     * stop the others. */
    SHARED_LEGS_MAX = 8192,
    TARGET_LEGS_RESERVED = 64,
    TABLE_LEGS_MAX = 32768,
};

struct sweep {
    uint64_t queue_id;
    int64_t offset;
    uint64_t futile_visits;
    uint64_t restart_ms; /* 0 until the sweep has reached the end. */
    bool awaits_dead_letter_queue;
    struct {
        int64_t offset;
        enum queue_obstacle obstacle;
        uint64_t target_queue_id;
    } left_behind; /* The first departure that the sweep could not route. */
    UT_hash_handle hh;
};

enum visit { VISIT_ROUTED, VISIT_PASSED_OVER, VISIT_POSTPONED, VISIT_WAIT };

/* The message that is being routed. */
struct routed {
    struct sweep *sweep;
    const struct departure *departure;
    const struct queue_meta *source;
    const struct move *move; /* Not NULL if the message is routed again. */
    struct slice envelope;
    bool is_dropped; /* The queue keeps no such dead letter. */
};

static bool lacks_route(const struct mover *m, struct move_key key)
{
    struct departure departure;
    const struct move *move = move_table_move(&m->ahead, key);
    return (move == NULL || move->needs_route) && mover_find_departure(m, key, &departure);
}

static bool has_left_behind(const struct mover *m, const struct sweep *sweep)
{
    return sweep->left_behind.obstacle != OBSTACLE_NONE &&
           lacks_route(m, (struct move_key){sweep->queue_id, sweep->left_behind.offset});
}

/* Records why the message cannot be routed now. `target_queue_id` may be 0. */
static void leave_behind(const struct mover *m, const struct routed *r, enum queue_obstacle obstacle,
                         uint64_t target_queue_id)
{
    struct sweep *sweep = r->sweep;
    if (sweep->left_behind.offset < r->departure->offset && has_left_behind(m, sweep))
        return;
    sweep->left_behind.offset = r->departure->offset;
    sweep->left_behind.obstacle = obstacle;
    sweep->left_behind.target_queue_id = target_queue_id;
}

static enum visit postpone(const struct mover *m, const struct routed *r, enum queue_obstacle obstacle,
                           uint64_t target_queue_id)
{
    leave_behind(m, r, obstacle, target_queue_id);
    return VISIT_POSTPONED;
}

/* ---- choosing the legs ---- */

static struct leg_assignment *chosen_legs(const struct mover *m)
{
    return (struct leg_assignment *)(void *)m->legs.data;
}

static size_t chosen_count(const struct mover *m)
{
    return m->legs.size / sizeof(struct leg_assignment);
}

/* Returns true if a leg from an earlier routing reaches the log. */
static bool has_leg_to(const struct routed *r, uint64_t log_id, bool is_advisory)
{
    for (const struct leg *leg = r->move != NULL ? r->move->legs : NULL; leg != NULL; leg = leg->next)
        if (leg->target->log_id == log_id && leg->is_advisory == is_advisory)
            return true;
    return false;
}

bool mover_may_warn(struct mover *m)
{
    if (mover_now_ms(m) < m->next_warning_ms)
        return false;
    m->next_warning_ms = mover_now_ms(m) + WARNING_INTERVAL_MS;
    return true;
}

/* Adds the last leg. */
static void choose_advisory(struct mover *m, const struct routed *r)
{
    struct leg_assignment leg = {move_advisory_target(m, r->departure, r->source), .is_advisory = true};
    if (leg.log_id != 0 && !has_leg_to(r, leg.log_id, true))
        bytes_append(&m->legs, &leg, sizeof(leg));
}

/* ---- assigning sequence numbers ---- */

/* Returns VISIT_ROUTED if all chosen targets can take another leg. */
static enum visit check_capacity(struct mover *m, const struct routed *r)
{
    size_t limit = m->ahead.leg_count < SHARED_LEGS_MAX ? TARGET_LEGS_MAX : TARGET_LEGS_RESERVED;
    enum visit visit = m->ahead.leg_count < TABLE_LEGS_MAX ? VISIT_ROUTED : VISIT_WAIT;
    for (size_t i = 0; i < chosen_count(m); i++) {
        struct move_target *target = move_table_target(&m->ahead, chosen_legs(m)[i].log_id);
        if (target == NULL || (target->unconfirmed_count < limit && !target->progress.is_passed_over))
            continue;
        if (target->progress.is_passed_over || mover_now_ms(m) - target->progress.progress_ms >= STALL_MS) {
            uint64_t target_queue_id;
            enum queue_obstacle obstacle = move_waits_obstacle(m, target, &target_queue_id);
            leave_behind(m, r, obstacle, target_queue_id);
            target->progress.is_passed_over = true;
            return VISIT_PASSED_OVER;
        }
        visit = VISIT_WAIT;
    }
    return visit;
}

static void assign(struct mover *m, const struct routed *r, struct move_key key)
{
    struct leg_assignment *legs = chosen_legs(m);
    size_t count = chosen_count(m);
    if (count > MOVE_LEGS_MAX) {
        LOG(m->runtime->logger, LOG_WARN, "dead letter matches too many queues; the others get no copy",
            "log=%s offset=%lld queues=%zu limit=%d", m->log->name, (long long)key.offset, count,
            MOVE_LEGS_MAX);
        count = MOVE_LEGS_MAX;
    }
    for (size_t i = 0; i < count; i++) {
        const struct move_target *target = move_table_target(&m->ahead, legs[i].log_id);
        if (target != NULL && target->last_sequence > m->sequence_base)
            legs[i].sequence = target->last_sequence + 1;
        else
            legs[i].sequence = m->sequence_base + 1;
        for (size_t k = 0; legs[i].is_advisory && k < i; k++) /* That log may get the message too. */
            legs[i].sequence += legs[k].log_id == legs[i].log_id;
    }
    move_put_assign(&m->operations, key, &r->envelope, legs, count);
    mover_apply_ahead(m);
    for (size_t i = 0; i < count; i++) {
        struct move_target *target = move_table_target(&m->ahead, legs[i].log_id);
        if (LIST_ITEM(list_first(&target->unconfirmed), struct leg, node)->sequence == legs[i].sequence)
            target->progress.progress_ms = mover_now_ms(m);
    }
}

/* ---- visiting a departure ---- */

static enum visit finish(struct mover *m, const struct departure *departure, enum move_result result)
{
    mover_finish(m, (struct move_key){departure->queue_id, departure->offset}, result);
    return VISIT_ROUTED;
}

/* Chooses `target`, or the queues of the envelope if that is NULL. It chooses none if the record is gone. */
static enum visit choose_queues(struct mover *m, const struct routed *r, const struct queue_meta *target)
{
    const struct target_choice choice = move_targets_choose(
        m, &(struct target_request){r->departure, r->source, r->envelope, target, r->move != NULL});
    if (choice.result == CHOICE_LOADING)
        return VISIT_WAIT;
    if (choice.result == CHOICE_WAITS)
        return postpone(m, r, choice.obstacle, 0);
    for (size_t i = 0; i < choice.count; i++) {
        const struct chosen_target *t = &choice.targets[i];
        if (t->verdict == TARGET_WAITS) {
            leave_behind(m, r, t->obstacle, t->obstacle != OBSTACLE_SOURCE_DENIES ? t->queue_id : 0);
            return t->obstacle == OBSTACLE_TARGET_MISSING ? VISIT_WAIT : VISIT_POSTPONED;
        }
        if (t->verdict == TARGET_ACCEPTS && !has_leg_to(r, t->log_id, false))
            bytes_append(&m->legs, &(struct leg_assignment){.log_id = t->log_id},
                         sizeof(struct leg_assignment));
    }
    return VISIT_ROUTED;
}

static enum visit route(struct mover *m, const struct routed *r, const struct queue_meta *target)
{
    bytes_clear(&m->legs);
    enum visit visit = r->is_dropped ? VISIT_ROUTED : choose_queues(m, r, target);
    if (visit != VISIT_ROUTED)
        return visit;
    choose_advisory(m, r);
    if (chosen_count(m) == 0 && r->move == NULL)
        return finish(m, r->departure, r->is_dropped ? MOVE_DISCARDED : MOVE_DROPPED);
    visit = check_capacity(m, r);
    if (visit == VISIT_ROUTED)
        assign(m, r, (struct move_key){r->departure->queue_id, r->departure->offset});
    for (size_t i = 0; visit == VISIT_ROUTED && !r->is_dropped && r->move == NULL &&
                       i < m->chosen.size / sizeof(struct chosen_target);
         i++)
        move_targets_decided(m, r->departure, (const struct chosen_target *)(void *)m->chosen.data + i);
    return visit;
}

static enum visit route_to_attached(struct mover *m, const struct routed *r, const struct queue_meta *target)
{
    const struct departure *d = r->departure;
    int status = mover_compose(m, (struct letter_input){.departure = d,
                                                        .queue = r->source->name,
                                                        .envelope = &r->envelope,
                                                        .target = LETTER_TO_REOPEN});
    if (status != 0)
        return status == RECORD_LOADING ? VISIT_WAIT : finish(m, d, MOVE_DROPPED);
    const struct redrive_route way = redrive_route_of(mover_metadata(m), target, &m->letter.record);
    if (way.rejection != NULL) /* The scan had older metadata. */
        return finish(m, d, MOVE_RETURNED);
    if (way.reopening_log_id == 0)
        return route(m, r, target);
    const struct leg_assignment leg = {way.reopening_log_id, .reopens = true};
    bytes_clear(&m->legs);
    bytes_append(&m->legs, &leg, sizeof(leg));
    enum visit visit = check_capacity(m, r);
    if (visit == VISIT_ROUTED)
        assign(m, r, (struct move_key){d->queue_id, d->offset});
    return visit;
}

static enum visit route_redrive(struct mover *m, const struct routed *r)
{
    uint64_t id = r->departure->target_queue_id;
    const struct queue_meta *target = metadata_queue_by_id(mover_metadata(m), id);
    if (target != NULL)
        return target->storage == QUEUE_ATTACHED ? route_to_attached(m, r, target) : route(m, r, target);
    /* Unless the queue was deleted, this node's metadata is behind that of the previous leader or the client.
     */
    return m->runtime->queue_was_deleted(m->runtime->data, id) ? finish(m, r->departure, MOVE_RETURNED)
                                                               : VISIT_WAIT;
}

static const struct queue_meta *dead_letter_queue_of(const struct mover *m, const struct queue_meta *source)
{
    char name[QUEUE_NAME_MAX + 1];
    queue_dead_letter_name(source->name, &source->settings, name);
    return metadata_queue(mover_metadata(m), source->vhost, name);
}

bool queue_drops_dead(const struct queue_settings *s, enum death_reason reason)
{
    bool is_kept = s->dead_letter_on == DEAD_LETTER_ON_ALL || reason == DEATH_DELIVERY_LIMIT ||
                   (s->dead_letter_on == DEAD_LETTER_ON_FAILED && reason == DEATH_REJECTED);
    return s->dead_letter == DEAD_LETTER_DROP || !is_kept;
}

static bool has_attempts_left(const struct departure *d, const struct queue_settings *s)
{
    return d->reason == DEATH_DELIVERY_LIMIT &&
           (s->max_attempts == QUEUE_NO_LIMIT || d->failures < s->max_attempts);
}

static enum visit route_dead_letter(struct mover *m, struct routed r)
{
    unsigned char envelope[ENVELOPE_MAX];
    const struct queue_settings *s = &r.source->settings;
    /* The leader leaves a drop to the mover while its settings may be outdated. */
    r.is_dropped = queue_drops_dead(s, r.departure->reason);
    if (r.is_dropped)
        return has_attempts_left(r.departure, s) ? finish(m, r.departure, MOVE_RETURNED) : route(m, &r, NULL);
    r.envelope = envelope_of(s, envelope);
    if (s->dead_letter != DEAD_LETTER_QUEUE)
        return route(m, &r, NULL);
    const struct queue_meta *target = dead_letter_queue_of(m, r.source);
    if (target != NULL)
        return route(m, &r, target);
    if (!r.sweep->awaits_dead_letter_queue)
        m->runtime->create_dead_letter_queue(m->runtime->data, r.source->id);
    r.sweep->awaits_dead_letter_queue = true;
    leave_behind(m, &r, OBSTACLE_TARGET_MISSING, 0);
    return VISIT_PASSED_OVER;
}

static enum visit visit_departure(struct mover *m, struct sweep *sweep, const struct queue_meta *source,
                                  const struct departure *departure)
{
    struct routed r = {.sweep = sweep, .departure = departure, .source = source};
    r.move = move_table_move(&m->ahead, (struct move_key){departure->queue_id, departure->offset});
    if (r.move == NULL)
        return departure->reason == 0 ? route_redrive(m, &r) : route_dead_letter(m, r);
    if (!r.move->needs_route)
        return VISIT_PASSED_OVER;
    if (r.move->envelope.size == 0) /* It had an advisory and one more leg. */
        return route_dead_letter(m, r);
    r.envelope = r.move->envelope;
    return route(m, &r, NULL);
}

/* ---- sweeps ---- */

static void restart(struct sweep *sweep)
{
    sweep->offset = 0;
    sweep->futile_visits = 0;
    sweep->restart_ms = 0;
    sweep->awaits_dead_letter_queue = false;
}

static bool should_restart(const struct mover *m, const struct sweep *sweep, const struct queue_meta *source)
{
    if (sweep->restart_ms != 0 && mover_now_ms(m) + 1 >= sweep->restart_ms)
        return true;
    return sweep->awaits_dead_letter_queue &&
           (source->settings.dead_letter != DEAD_LETTER_QUEUE || dead_letter_queue_of(m, source) != NULL);
}

static void on_turn(struct pace *pace)
{
    struct mover *m = container_of(pace, struct mover, pace);
    if (pace_spend(m->log->env, pace, m->unpaid_cost, on_turn))
        m->unpaid_cost = 0;
    mover_wake(m);
}

/* Returns true if the mover may visit another departure. Otherwise its turn schedules a plan. */
static bool pay(struct mover *m)
{
    m->pace.owner = m->log->turn_owner;
    if (m->unpaid_cost > UNPAID_COST_MAX && pace_spend(m->log->env, &m->pace, m->unpaid_cost, on_turn))
        m->unpaid_cost = 0;
    return m->unpaid_cost <= UNPAID_COST_MAX;
}

/* Returns the number of departures that the sweep has visited. */
static unsigned advance(struct mover *m, struct sweep *sweep)
{
    /* Without a definition, either the metadata is behind or the engine is about to drop the queue. */
    const struct queue_meta *source = metadata_queue_by_id(mover_metadata(m), sweep->queue_id);
    if (source == NULL)
        return 0;
    if (should_restart(m, sweep, source))
        restart(sweep);

    unsigned visits = 0;
    for (; visits < VISITS_PER_SWEEP && mover_has_capacity(m); visits++) {
        struct departure departure;
        if (!m->engine.next_departure(m->engine.data, sweep->queue_id, sweep->offset, &departure) ||
            departure.queue_id != sweep->queue_id) {
            if (sweep->restart_ms == 0)
                sweep->restart_ms = mover_now_ms(m) + 1 + sweep->futile_visits * PAUSE_PER_VISIT_US / 1000;
            return visits;
        }
        enum visit visit = pay(m) ? visit_departure(m, sweep, source, &departure) : VISIT_WAIT;
        if (visit == VISIT_WAIT)
            return visits;
        sweep->futile_visits += visit == VISIT_PASSED_OVER;
        sweep->futile_visits += visit == VISIT_POSTPONED ? POSTPONED_RETRY_MS * 1000 / PAUSE_PER_VISIT_US : 0;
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

static bool has_departures(const struct mover *m, uint64_t queue_id)
{
    struct departure departure;
    return m->engine.next_departure(m->engine.data, queue_id, 0, &departure) &&
           departure.queue_id == queue_id;
}

/* Lets a target that was passed over take legs again once it has caught up. */
static void readmit_targets(struct mover *m)
{
    for (struct move_target *target = m->ahead.targets; target != NULL; target = target->hh.next) {
        if (target->progress.is_passed_over && target->unconfirmed_count <= TARGET_LEGS_RESERVED / 2) {
            target->progress.is_passed_over = false;
            move_route_restart(m);
        }
    }
}

void move_route_plan(struct mover *m)
{
    add_sweeps(m);
    if (m->sweeps == NULL || !mover_check_lease(m))
        return;
    readmit_targets(m);

    /* A sweep that has made progress moves to the end, so the queues take turns. */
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
        if (!has_departures(m, sweep->queue_id)) {
            HASH_DEL(m->sweeps, sweep);
            free(sweep);
        } else if (sweep_visits > 0 && next != NULL) {
            HASH_DEL(m->sweeps, sweep);
            HASH_ADD(hh, m->sweeps, queue_id, sizeof(sweep->queue_id), sweep);
        }
    }
}

void move_route_restart(struct mover *m)
{
    for (struct sweep *sweep = m->sweeps; sweep != NULL; sweep = sweep->hh.next)
        restart(sweep);
}

enum queue_obstacle move_route_obstacle(const struct mover *m, uint64_t queue_id, uint64_t *target_queue_id)
{
    const struct sweep *sweep;
    HASH_FIND(hh, m->sweeps, &queue_id, sizeof(queue_id), sweep);
    if (sweep == NULL || !has_left_behind(m, sweep))
        return OBSTACLE_NOT_ROUTED;
    *target_queue_id = sweep->left_behind.target_queue_id;
    return sweep->left_behind.obstacle;
}

void move_route_stop(struct mover *m)
{
    while (m->sweeps != NULL) {
        struct sweep *sweep = m->sweeps;
        HASH_DEL(m->sweeps, sweep);
        free(sweep);
    }
    pace_stop(m->log->env, &m->pace);
    move_targets_stop(m);
    bytes_close(&m->legs);
}
