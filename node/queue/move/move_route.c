/* Routes one departure. Each of its copies gets a leg, or a place in the wait list of its target, so no
 * target waits for another.
 *
 * A wait list stores only offsets, and a message is routed again when its turn comes. Its copy is withdrawn
 * if the route no longer leads to that target. The table does not remember which targets have their copies,
 * so only a message that has reached none can get new ones. */
#include "node/queue/move/mover_internal.h"

#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/queue/policy.h"
#include <stdio.h>

enum {
    STALL_MS = 1000,
    WARNING_INTERVAL_MS = 60 * 1000,
    /* The unconfirmed legs of one target. The window shrinks as the table fills, so that stalled targets
     * leave room for the others. */
    WIDE_WINDOW = 2048,
    NARROW_WINDOW = 256,
};

struct copy {
    struct chosen_target target; /* An advisory has no queue. */
    bool reopens;
    enum { COPY_SKIPPED, COPY_DECLINED, COPY_SENT, COPY_WAITS } fate;
};

/* The message that is being routed. */
struct routed {
    const struct departure *departure;
    const struct queue_meta *source;
    struct move_key key;
    const struct move *move; /* Its present legs, or NULL. */
    struct wait_list *list;  /* The list whose turn it is, or NULL. */
    struct slice envelope;
    unsigned char envelope_memory[ENVELOPE_MAX];

    /* The result of `choose`, together with `m->copies`. */
    enum { ROUTE_FOUND, ROUTE_PENDING, ROUTE_OBSTRUCTED, ROUTE_RETURNS } outcome;
    enum queue_obstacle obstacle;
    bool is_dropped; /* The queue keeps no such dead letter. */
    bool has_lost_record;
};

bool mover_may_warn(struct mover *m)
{
    if (mover_now_ms(m) < m->next_warning_ms)
        return false;
    m->next_warning_ms = mover_now_ms(m) + WARNING_INTERVAL_MS;
    return true;
}

bool move_route_is_stalled(const struct mover *m, const struct move_target *target)
{
    if (target == NULL || target->unconfirmed_count == 0)
        return false;
    const struct target_progress *p = &target->progress;
    return p->error == ERR_QUEUE_FULL || (p->error != 0 && p->attempts >= 2) ||
           mover_now_ms(m) - p->progress_ms >= STALL_MS;
}

bool move_route_has_room(const struct mover *m, uint64_t log_id)
{
    const struct move_target *target = move_table_target(&m->ahead, log_id);
    const uint64_t legs = m->ahead.leg_count, limit = limit_value(m->log->env, LIMIT_MOVE_LEGS);
    size_t window = 1;
    if (legs < limit / 2)
        window = WIDE_WINDOW;
    else if (legs < limit - limit / 8)
        window = NARROW_WINDOW;
    return limit_admits(m->log->env, LIMIT_MOVE_LEGS, legs + 1) &&
           (target == NULL || (target->unconfirmed_count < window && !move_route_is_stalled(m, target)));
}

/* ---- choosing the copies ---- */

static struct copy *copies_of(const struct mover *m)
{
    return (struct copy *)(void *)m->copies.data;
}

static size_t copy_count(const struct mover *m)
{
    return m->copies.size / sizeof(struct copy);
}

static void add_copy(struct mover *m, struct chosen_target target, bool reopens)
{
    bytes_append(&m->copies, &(struct copy){target, reopens, COPY_SKIPPED}, sizeof(struct copy));
}

/* Returns true if a target has the message, or with `counts_unconfirmed`, a leg for it. */
static bool has_copy(const struct mover *m, const struct routed *r, bool counts_unconfirmed)
{
    for (const struct leg *leg = r->move != NULL ? r->move->legs : NULL; leg != NULL; leg = leg->next)
        if (!leg->is_advisory && (counts_unconfirmed || list_empty(&leg->node)))
            return true;
    return move_table_has_delivered(&m->ahead, r->key, DELIVERED_COPY);
}

/* A dead letter that has waited for a target outlasts the target and its binding, because nobody who removes
 * those can see it. */
static bool needs_route(const struct mover *m, const struct routed *r)
{
    return r->departure->is_waiting && r->envelope.size > 0 && !has_copy(m, r, true) &&
           !move_table_has_delivered(&m->ahead, r->key, KEPT_BY_STRATEGY);
}

/* Chooses `target`, or the queues of the envelope if that is NULL. */
static void choose_queues(struct mover *m, struct routed *r, const struct queue_meta *target)
{
    const struct target_choice choice = move_targets_choose(
        m, &(struct target_request){r->departure, r->source, r->envelope, target, has_copy(m, r, true)});
    if (choice.result == CHOICE_LOADING)
        r->outcome = ROUTE_PENDING;
    else if (choice.result == CHOICE_WAITS)
        r->outcome = ROUTE_OBSTRUCTED;
    else
        r->outcome = ROUTE_FOUND;
    r->obstacle = choice.obstacle;
    r->has_lost_record = choice.result == CHOICE_RECORD_GONE;
    if (choice.result == CHOICE_MADE && choice.count == 0 && needs_route(m, r)) {
        r->outcome = ROUTE_OBSTRUCTED;
        r->obstacle = OBSTACLE_ROUTE_MISSING;
    }
    for (size_t i = 0; i < choice.count; i++)
        add_copy(m, choice.targets[i], false);
}

static void choose_attached(struct mover *m, struct routed *r, const struct queue_meta *target)
{
    int status = mover_compose(m, (struct letter_input){.departure = r->departure,
                                                        .queue = r->source->name,
                                                        .envelope = &r->envelope,
                                                        .target = LETTER_TO_REOPEN});
    if (status != 0) {
        r->outcome = status == RECORD_LOADING ? ROUTE_PENDING : ROUTE_FOUND;
        r->has_lost_record = true;
        return;
    }
    const struct redrive_route way = redrive_route_of(mover_metadata(m), target, &m->letter.record);
    if (way.rejection != NULL) /* The scan had older metadata. */
        r->outcome = ROUTE_RETURNS;
    else if (way.reopening_log_id == 0)
        choose_queues(m, r, target);
    else
        add_copy(m, (struct chosen_target){target->id, way.reopening_log_id, .verdict = TARGET_ACCEPTS},
                 true);
}

static void choose_for_redrive(struct mover *m, struct routed *r)
{
    uint64_t id = r->departure->target_queue_id;
    const struct queue_meta *target = metadata_queue_by_id(mover_metadata(m), id);
    /* Unless the queue was deleted, this node's metadata is behind that of the previous leader or the client.
     */
    if (target == NULL)
        r->outcome = m->runtime->queue_was_deleted(m->runtime->data, id) ? ROUTE_RETURNS : ROUTE_PENDING;
    else if (target->storage == QUEUE_ATTACHED)
        choose_attached(m, r, target);
    else
        choose_queues(m, r, target);
}

bool queue_drops_dead(const struct queue_settings *s, enum death_reason reason)
{
    bool is_kept = s->dead_letter_on == DEAD_LETTER_ON_ALL || reason == DEATH_DELIVERY_LIMIT ||
                   reason == DEATH_UNDECODABLE ||
                   (s->dead_letter_on == DEAD_LETTER_ON_FAILED && reason == DEATH_REJECTED);
    return s->dead_letter == DEAD_LETTER_DROP || !is_kept;
}

/* A dead letter that has waited cannot return, because later messages of its key may have passed it. */
static bool has_attempts_left(const struct departure *d, const struct queue_settings *s)
{
    return d->reason == DEATH_DELIVERY_LIMIT && !d->is_waiting &&
           (s->max_attempts == QUEUE_NO_LIMIT || d->failures < s->max_attempts);
}

static void choose_for_dead_letter(struct mover *m, struct routed *r)
{
    const struct queue_settings *s = &r->source->settings;
    /* The leader leaves a drop to the mover while its settings may be outdated. */
    r->is_dropped = queue_drops_dead(s, r->departure->reason);
    if (r->is_dropped) {
        r->outcome = has_attempts_left(r->departure, s) ? ROUTE_RETURNS : ROUTE_FOUND;
        return;
    }
    r->envelope = envelope_of(s, r->envelope_memory);
    const struct queue_meta *target = NULL;
    if (s->dead_letter == DEAD_LETTER_QUEUE) {
        char name[QUEUE_NAME_MAX + 1];
        queue_dead_letter_name(r->source->name, s, name);
        target = metadata_queue(mover_metadata(m), r->source->vhost, name);
        if (target == NULL) {
            m->runtime->create_dead_letter_queue(m->runtime->data, r->source->id);
            r->outcome = ROUTE_OBSTRUCTED;
            r->obstacle = OBSTACLE_TARGET_MISSING;
            return;
        }
    }
    choose_queues(m, r, target);
}

/* Sets `m->copies` to all that the message's present route asks for. An advisory is the last. */
static void choose(struct mover *m, struct routed *r, const struct departure *departure,
                   const struct queue_meta *source)
{
    r->departure = departure;
    r->source = source;
    r->key = (struct move_key){departure->queue_id, departure->offset};
    r->move = move_table_move(&m->ahead, r->key);
    bytes_clear(&m->copies);
    if (departure->reason == 0) {
        choose_for_redrive(m, r);
    } else if (r->move != NULL && r->move->envelope.size > 0) {
        r->envelope = r->move->envelope;
        choose_queues(m, r, NULL);
    } else {
        choose_for_dead_letter(m, r);
    }
    const uint64_t log_id = r->outcome == ROUTE_FOUND ? move_advisory_target(m, departure, source) : 0;
    if (log_id != 0)
        add_copy(m, (struct chosen_target){.log_id = log_id, .verdict = TARGET_ACCEPTS}, false);
}

static struct copy *find_copy(const struct mover *m, uint64_t queue_id)
{
    for (size_t i = 0; i < copy_count(m); i++)
        if (copies_of(m)[i].target.queue_id == queue_id)
            return &copies_of(m)[i];
    return NULL;
}

/* ---- the fate of each copy ---- */

static bool awaits_route(const struct wait_list *list)
{
    return list->key.target_queue_id == 0 && list->key.log_id == 0;
}

/* Returns true if other messages for the same target may not have the obstacle. */
static bool is_about_message(enum queue_obstacle obstacle)
{
    return obstacle == OBSTACLE_TARGET_NEEDS_KEY || obstacle == OBSTACLE_TARGET_NEEDS_SUBJECT ||
           obstacle == OBSTACLE_TARGET_TOO_SMALL || obstacle == OBSTACLE_TARGET_ORDERS_KEYS ||
           obstacle == OBSTACLE_TARGET_TAKES_NO_DELAY || obstacle == OBSTACLE_ROUTE_MISSING ||
           obstacle == OBSTACLE_ROUTE_TOO_COSTLY || obstacle == OBSTACLE_ROUTE_TO_SUBSCRIPTION;
}

/* Returns true if the list has messages that a new one must not pass. */
static bool has_earlier(const struct mover *m, const struct routed *r, struct wait_key key)
{
    const struct wait_list *list = move_table_wait_list(&m->ahead, r->key.queue_id, key);
    return list != NULL && list != r->list && offset_set_end(&list->offsets) > list->cursor;
}

/* Those that have waited for the target's log to be created are the oldest. */
static struct wait_key wait_key_of(const struct mover *m, const struct routed *r,
                                   const struct chosen_target *t)
{
    const struct wait_key without_log = {t->queue_id, 0};
    return t->queue_id != 0 && has_earlier(m, r, without_log) ? without_log
                                                              : (struct wait_key){t->queue_id, t->log_id};
}

/* Returns true if an earlier routing has provided for the target. */
static bool is_provided(const struct mover *m, const struct routed *r, const struct chosen_target *t)
{
    const bool is_advisory = t->queue_id == 0;
    for (const struct leg *leg = r->move != NULL ? r->move->legs : NULL; leg != NULL; leg = leg->next)
        if (leg->target->log_id == t->log_id && leg->is_advisory == is_advisory)
            return true;
    if (!r->departure->is_waiting)
        return false;
    for (const struct wait_list *list = NULL; (list = move_table_next_wait(&m->ahead, r->key, list)) != NULL;)
        if (list->key.target_queue_id == t->queue_id && !awaits_route(list) && list != r->list)
            return true;
    return move_table_has_delivered(&m->ahead, r->key, is_advisory ? DELIVERED_ADVISORY : DELIVERED_COPY);
}

/* Returns false if the message must be visited again, because a target is busy or no list can grow. */
static bool decide_all(struct mover *m, const struct routed *r)
{
    for (struct copy *c = copies_of(m), *end = c + copy_count(m); c != end; c++) {
        const struct chosen_target *t = &c->target;
        if (is_provided(m, r, t))
            continue;
        if (t->verdict == TARGET_DECLINES)
            c->fate = COPY_DECLINED;
        else if (t->verdict == TARGET_WAITS || has_earlier(m, r, wait_key_of(m, r, t)) ||
                 move_route_is_stalled(m, move_table_target(&m->ahead, t->log_id)))
            c->fate = COPY_WAITS;
        else if (move_route_has_room(m, t->log_id))
            c->fate = COPY_SENT;
        else
            return false;
        if (c->fate == COPY_WAITS &&
            (mover_is_at_run_limit(m) || env_sabotaged(m->log->env, SABOTAGE_FULL_TARGET_BLOCKS)))
            return false;
    }
    return true;
}

static void note_obstacle(struct wait_list *list, enum queue_obstacle obstacle, uint64_t queue_id)
{
    list->obstacle = obstacle;
    list->obstacle_queue_id = obstacle != OBSTACLE_SOURCE_DENIES ? queue_id : 0;
}

static enum visit stay(struct wait_list *list, enum queue_obstacle obstacle, uint64_t queue_id)
{
    note_obstacle(list, obstacle, queue_id);
    return is_about_message(obstacle) ? VISIT_PASSED_OVER : VISIT_OBSTRUCTED;
}

static void count_declined(struct mover *m, const struct chosen_target *t)
{
    char text[OBSTACLE_TEXT_SIZE];
    mover_count_dropped(m, t->queue_id, queue_obstacle_text(t->obstacle, NULL, text));
}

static void count_withdrawn(struct mover *m, const struct routed *r, uint64_t queue_id)
{
    char text[OBSTACLE_TEXT_SIZE];
    snprintf(text, sizeof(text), "the target was unbound or deleted while a dead letter of queue '%s' waited",
             r->source->name);
    mover_count_dropped(m, queue_id, text);
}

/* Returns true if the message is routed again because a target was deleted, and another one has it. */
static bool has_lost_target(const struct mover *m, const struct routed *r)
{
    return has_copy(m, r, true) &&
           (r->list != NULL ? awaits_route(r->list)
                            : r->move != NULL && sm_is(&r->move->state, MOVE_NEEDS_ROUTE));
}

/* ---- recording the decisions ---- */

static void assign(struct mover *m, const struct routed *r)
{
    bytes_clear(&m->legs);
    for (const struct copy *c = copies_of(m), *end = c + copy_count(m); c != end; c++) {
        const struct subscription *s = c->target.wrapped_for;
        const struct leg_assignment leg = {c->target.log_id,
                                           0,
                                           c->target.queue_id == 0,
                                           c->reopens,
                                           c->target.delay,
                                           s != NULL ? s->topic : NULL,
                                           s != NULL ? s->queue : NULL};
        if (c->fate == COPY_SENT)
            bytes_append(&m->legs, &leg, sizeof(leg));
    }
    struct leg_assignment *legs = (struct leg_assignment *)(void *)m->legs.data;
    const size_t count = m->legs.size / sizeof(*legs);
    if (count == 0 && (r->move == NULL || !sm_is(&r->move->state, MOVE_NEEDS_ROUTE)))
        return;
    for (size_t i = 0; i < count; i++) {
        const struct move_target *target = move_table_target(&m->ahead, legs[i].log_id);
        if (target != NULL && target->last_sequence > m->sequence_base)
            legs[i].sequence = target->last_sequence + 1;
        else
            legs[i].sequence = m->sequence_base + 1;
        for (size_t k = 0; legs[i].is_advisory && k < i; k++) /* That log may get the message too. */
            legs[i].sequence += legs[k].log_id == legs[i].log_id;
    }
    move_put_assign(&m->operations, r->key, &r->envelope, legs, count);
    mover_apply_ahead(m);
    for (size_t i = 0; i < count; i++) {
        struct move_target *target = move_table_target(&m->ahead, legs[i].log_id);
        if (LIST_ITEM(list_first(&target->unconfirmed), struct leg, node)->sequence == legs[i].sequence) {
            target->progress.progress_ms = mover_now_ms(m);
            target->progress.error = 0;
        }
    }
}

static enum move_result result_without_legs(const struct mover *m, const struct routed *r)
{
    if (!r->has_lost_record && move_table_has_delivered(&m->ahead, r->key, DELIVERED_COPY))
        return MOVE_COMPLETED;
    return r->is_dropped ? MOVE_DISCARDED : MOVE_DROPPED;
}

static enum visit record(struct mover *m, const struct routed *r)
{
    for (const struct copy *c = copies_of(m), *end = c + copy_count(m); c != end; c++) {
        if (c->fate == COPY_WAITS) {
            struct wait_list *list = mover_add_wait(m, r->key, wait_key_of(m, r, &c->target));
            if (c->target.verdict == TARGET_WAITS)
                note_obstacle(list, c->target.obstacle, c->target.queue_id);
        } else if (c->fate == COPY_DECLINED) {
            count_declined(m, &c->target);
        }
    }
    if (has_lost_target(m, r))
        count_withdrawn(m, r, 0);
    assign(m, r);
    if (r->list != NULL) {
        if (offset_set_count(&r->list->offsets, 0, r->list->cursor) == 0)
            r->list->obstacle = OBSTACLE_NONE;
        move_put_end_wait(&m->operations, r->key, r->list->key);
        mover_apply_ahead(m);
    }
    if (move_table_next_wait(&m->ahead, r->key, NULL) != NULL)
        mover_mark_waiting(m, r->departure);
    else if (move_table_move(&m->ahead, r->key) == NULL)
        mover_finish(m, r->key, result_without_legs(m, r));
    return VISIT_DONE;
}

/* ---- visits ---- */

static enum visit wait_for_route(struct mover *m, const struct routed *r)
{
    if (mover_is_at_run_limit(m))
        return VISIT_LATER;
    struct wait_list *list = mover_add_wait(m, r->key, (struct wait_key){0});
    if (r->outcome == ROUTE_OBSTRUCTED)
        note_obstacle(list, r->obstacle, 0);
    mover_mark_waiting(m, r->departure);
    return VISIT_DONE;
}

static enum visit visit_obstructed(struct mover *m, const struct routed *r)
{
    const enum visit visit = r->list != NULL ? stay(r->list, r->obstacle, 0) : wait_for_route(m, r);
    if (visit != VISIT_LATER && r->obstacle == OBSTACLE_ROUTE_MISSING &&
        queue_keeps_unroutable(&r->source->settings) &&
        !move_table_has_delivered(&m->ahead, r->key, KEPT_BY_STRATEGY)) {
        move_put_delivered(&m->operations, r->key, KEPT_BY_STRATEGY);
        mover_apply_ahead(m);
    }
    return visit;
}

static enum visit visit_copy(struct mover *m, const struct routed *r, struct copy *c)
{
    if (c->target.verdict == TARGET_WAITS)
        return stay(r->list, c->target.obstacle, c->target.queue_id);
    if (c->target.verdict == TARGET_ACCEPTS && !move_route_has_room(m, c->target.log_id))
        return c->target.log_id == r->list->key.log_id ? VISIT_NO_ROOM : VISIT_LATER;
    c->fate = c->target.verdict == TARGET_ACCEPTS ? COPY_SENT : COPY_DECLINED;
    return record(m, r);
}

enum visit move_route_visit(struct mover *m, const struct departure *departure,
                            const struct queue_meta *source, struct wait_list *list)
{
    struct routed r = {.list = list};
    choose(m, &r, departure, source);
    if (r.outcome == ROUTE_PENDING)
        return VISIT_LATER;
    if (r.outcome == ROUTE_RETURNS) {
        mover_finish(m, r.key, MOVE_RETURNED);
        return VISIT_DONE;
    }
    if (r.outcome == ROUTE_OBSTRUCTED)
        return visit_obstructed(m, &r);
    const bool has_target = copy_count(m) > 0 && copies_of(m)[0].target.queue_id != 0;
    if (list == NULL && departure->reason != 0 && has_target && has_earlier(m, &r, (struct wait_key){0}))
        return wait_for_route(m, &r);
    if (list != NULL && !awaits_route(list)) {
        struct copy *c = find_copy(m, list->key.target_queue_id);
        const bool is_served = has_copy(m, &r, true);
        /* A target may decline because another one takes the message, which must then get its copy. */
        const bool is_newly_kept = c != NULL && c->target.is_kept && c->target.log_id != list->key.log_id;
        if (c != NULL && (is_served || (c->target.verdict != TARGET_DECLINES && !is_newly_kept)))
            return visit_copy(m, &r, c);
        if (c != NULL && !is_newly_kept)
            c->fate = COPY_DECLINED;
        if (is_served) {
            if (!r.has_lost_record && list->key.target_queue_id != 0)
                count_withdrawn(m, &r, list->key.target_queue_id);
            return record(m, &r);
        }
    }
    return decide_all(m, &r) ? record(m, &r) : VISIT_LATER;
}

static bool is_declined_by_all(const struct mover *m)
{
    for (const struct copy *c = copies_of(m), *end = c + copy_count(m); c != end; c++)
        if (c->target.queue_id != 0 && c->target.verdict != TARGET_DECLINES)
            return false;
    return true;
}

enum visit move_route_withdraw(struct mover *m, struct move_target *target)
{
    const int error = target->progress.error;
    if ((error != ERR_QUEUE_FULL && error != ERR_STORAGE_QUOTA_EXCEEDED) || list_empty(&target->unconfirmed))
        return VISIT_NO_ROOM;
    const struct leg *leg = LIST_ITEM(list_first(&target->unconfirmed), struct leg, node);
    const struct queue_meta *source = metadata_queue_by_id(mover_metadata(m), leg->move->key.queue_id);
    struct departure departure;
    struct routed r = {.key = leg->move->key, .move = leg->move};
    if (leg->is_advisory || source == NULL || !mover_find_departure(m, r.key, &departure))
        return VISIT_NO_ROOM;
    choose(m, &r, &departure, source);
    if (r.outcome == ROUTE_PENDING)
        return VISIT_LATER;
    const uint64_t queue_id = move_waits_queue_of_log(mover_metadata(m), target->log_id);
    const struct copy *c = find_copy(m, queue_id);
    if (r.outcome != ROUTE_FOUND || r.has_lost_record || (c != NULL && c->target.verdict != TARGET_DECLINES))
        return VISIT_NO_ROOM;
    if (!has_copy(m, &r, false)) {
        if (c == NULL || !is_declined_by_all(m))
            return VISIT_NO_ROOM;
        leg->move->has_lost_record = true;
    }
    if (c != NULL)
        count_declined(m, &c->target);
    else
        count_withdrawn(m, &r, queue_id);
    move_table_confirm(&m->ahead, target, leg->sequence);
    return VISIT_DONE;
}
