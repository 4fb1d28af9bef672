#include "node/queue/leader/line.h"
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum {
    OFFER_MS = 200,
    VACANT_TURNS_MAX = 4096,
    REST_MS = 100,
    SUSPENSION_MS = 1000,
    GRACE_MS = 1000, /* Exceeds the back-off of the routers that look for a leader. */
};

static uint64_t now_ns(const struct served_queue *q)
{
    return env_now_ns(q->leader->log->env);
}

static void check_waiter(const struct state_machine *m)
{
    const struct line_waiter *w = container_of(m, struct line_waiter, state);
    ASSERT(w->set_aside <= w->room);
    ASSERT(list_empty(&w->node) == sm_is(m, WAITER_WAITING));
    if (!sm_is(m, WAITER_CLAIMING))
        ASSERT((w->set_aside > 0) == sm_is_any(m, SM_BIT(WAITER_DEALT) | SM_BIT(WAITER_OFFERED)));
}

/* A router can decline or claim at any time. */
#define ASKED (SM_BIT(WAITER_WAITING) | SM_BIT(WAITER_CLAIMING))
static const struct sm_state waiter_states[] = {
    [WAITER_WAITING] = {"waiting",
                        SM_BIT(WAITER_DEALT) | SM_BIT(WAITER_RESTING) | SM_BIT(WAITER_SUSPENDED) | ASKED},
    [WAITER_DEALT] = {"dealt", SM_BIT(WAITER_OFFERED) | ASKED},
    [WAITER_OFFERED] = {"offered", ASKED},
    [WAITER_CLAIMING] = {"claiming", SM_BIT(WAITER_DEALT) | SM_BIT(WAITER_WAITING)},
    [WAITER_RESTING] = {"resting", ASKED},
    [WAITER_SUSPENDED] = {"suspended", ASKED},
};
static const struct sm_type waiter_type = SM_TYPE("waiter", waiter_states, check_waiter);

/* ---- the order ---- */

static int compare_turn(const void *key, const void *item)
{
    const struct line_waiter *a = key, *b = item;
    if (a->priority != b->priority)
        return a->priority > b->priority ? -1 : 1;
    return (a->turn > b->turn) - (a->turn < b->turn);
}

static size_t position_of(const struct served_queue *q, int32_t priority, uint64_t turn)
{
    struct line_waiter probe; /* The comparison reads only these fields. */
    probe.priority = priority;
    probe.turn = turn;
    return sorted_set_position(&q->line->ready, &probe, compare_turn);
}

struct line_waiter *line_next(const struct served_queue *q, int32_t priority, uint64_t turn)
{
    const size_t index = position_of(q, priority, turn + 1);
    return index < q->line->ready.count ? q->line->ready.items[index] : NULL;
}

size_t line_count_peers(const struct served_queue *q, int32_t priority)
{
    return position_of(q, priority, UINT64_MAX) - position_of(q, priority, 0);
}

bool waiter_is_ready(const struct served_queue *q, const struct line_waiter *w)
{
    return sorted_set_find(&q->line->ready, w, compare_turn) != NULL;
}

static void update_place(struct served_queue *q, struct line_waiter *w)
{
    const bool takes_offers = w->room > w->set_aside &&
                              !sm_is_any(&w->state, SM_BIT(WAITER_RESTING) | SM_BIT(WAITER_SUSPENDED)) &&
                              !env_sabotaged(q->leader->log->env, SABOTAGE_WAITER_NOT_OFFERED);
    if (!w->may_lease || !(w->has_credit || takes_offers))
        sorted_set_remove(&q->line->ready, w, compare_turn);
    else if (!waiter_is_ready(q, w))
        sorted_set_insert(&q->line->ready, w, compare_turn, w);
}

void waiter_update(struct served_queue *q, struct line_waiter *w, bool has_credit, bool may_lease)
{
    w->has_credit = has_credit;
    w->may_lease = may_lease;
    update_place(q, w);
}

void waiter_end_turn(struct served_queue *q, struct line_waiter *w)
{
    sorted_set_remove(&q->line->ready, w, compare_turn);
    if (!env_sabotaged(q->leader->log->env, SABOTAGE_TURN_NOT_ENDED))
        w->turn = ++q->line->last_turn;
    update_place(q, w);
}

/* A step of the "inside-out" Fisher-Yates shuffle, with the partition's number as the random one. */
void waiter_stagger(struct served_queue *q, struct line_waiter *w)
{
    struct sorted_set *ready = &q->line->ready;
    const size_t first = position_of(q, w->priority, 0), own = position_of(q, w->priority, w->turn);
    const size_t index = own - q->leader->log->partition % (own - first + 1);
    struct line_waiter *other = ready->items[index];
    const uint64_t turn = other->turn;
    other->turn = w->turn;
    w->turn = turn;
    ready->items[own] = other;
    ready->items[index] = w;
}

/* ---- a waiter's life cycle ---- */

static void set_amounts(struct served_queue *q, struct line_waiter *w, uint32_t room, uint64_t set_aside)
{
    struct line *line = q->line;
    size_t *with_room = w->is_holder ? &line->holders_with_room : &line->receives_with_room;
    *with_room = *with_room - (w->room > 0) + (room > 0);
    line->set_aside -= w->set_aside;
    w->room = room;
    w->set_aside = (uint32_t)min_u64(set_aside, room);
    line->set_aside += w->set_aside;
}

/* `list` is NULL for WAITER_WAITING. */
static void move(struct served_queue *q, struct line_waiter *w, enum waiter_state state, struct list *list)
{
    list_remove(&w->node);
    if (list != NULL)
        list_push(list, &w->node);
    sm_move(&w->state, state);
    update_place(q, w);
}

static void resume(struct served_queue *q, struct line_waiter *w)
{
    set_amounts(q, w, w->room, 0);
    move(q, w, WAITER_WAITING, NULL);
}

void waiter_join(struct served_queue *q, struct line_waiter *w, bool is_holder)
{
    *w = (struct line_waiter){.is_holder = is_holder, .turn = ++q->line->last_turn};
    list_init(&w->node);
    sm_init(&w->state, &waiter_type);
}

bool waiter_inherit_turn(struct served_queue *q, struct line_waiter *w)
{
    struct bytes *turns = &q->line->vacant_turns;
    if (turns->size == 0)
        return false;
    turns->size -= sizeof w->turn;
    memcpy(&w->turn, turns->data + turns->size, sizeof w->turn);
    return true;
}

void waiter_leave_turn(struct served_queue *q, const struct line_waiter *w)
{
    if (q->line->vacant_turns.size < VACANT_TURNS_MAX * sizeof w->turn)
        bytes_append(&q->line->vacant_turns, &w->turn, sizeof w->turn);
}

void waiter_reset(struct served_queue *q, struct line_waiter *w, int32_t priority)
{
    w->has_credit = false;
    set_amounts(q, w, 0, 0);
    resume(q, w);
    w->priority = priority;
}

void line_note_request(struct served_queue *q, uint32_t node_id)
{
    struct list *resting = &q->line->resting;
    for (struct list *node = list_first(resting), *next; node != resting; node = next) {
        next = node->next;
        struct line_waiter *w = LIST_ITEM(node, struct line_waiter, node);
        if (sm_is(&w->state, WAITER_SUSPENDED) && w->to.peer.node_id == node_id)
            resume(q, w);
    }
}

void waiter_set_room(struct served_queue *q, struct line_waiter *w, uint32_t room)
{
    line_note_request(q, w->to.peer.node_id);
    set_amounts(q, w, room, w->set_aside);
    if (room == 0 && !sm_is(&w->state, WAITER_CLAIMING))
        resume(q, w);
    update_place(q, w);
}

void waiter_offer(struct served_queue *q, struct line_waiter *w, uint64_t count, unsigned rank)
{
    set_amounts(q, w, w->room, w->set_aside + count);
    if (!sm_is(&w->state, WAITER_OFFERED))
        w->rank = rank;
    if (sm_is(&w->state, WAITER_WAITING))
        move(q, w, WAITER_DEALT, &q->line->offered);
    waiter_end_turn(q, w);
}

void waiter_release(struct served_queue *q, struct line_waiter *w)
{
    ASSERT(sm_is(&w->state, WAITER_CLAIMING));
    if (w->set_aside > 0)
        leader_wake_in(q->leader, 0); /* The deal may be over. */
    set_amounts(q, w, w->room, 0);
    update_place(q, w);
}

void waiter_begin_claim(struct served_queue *q, struct line_waiter *w, uint32_t room)
{
    line_note_request(q, w->to.peer.node_id);
    set_amounts(q, w, room, w->set_aside);
    w->rank = 0;
    move(q, w, WAITER_CLAIMING, &q->line->claiming);
}

void waiter_note_leases(struct served_queue *q, struct line_waiter *w, uint64_t count)
{
    if (sm_is(&w->state, WAITER_CLAIMING))
        set_amounts(q, w, w->room - (uint32_t)min_u64(count, w->room),
                    w->set_aside - min_u64(count, w->set_aside));
}

void waiter_end_claim(struct served_queue *q, struct line_waiter *w, Flotilla__QueueResult *result)
{
    result->rank = w->rank;
    result->room = w->room;
    if (w->set_aside > 0)
        move(q, w, WAITER_DEALT, &q->line->offered);
    else
        resume(q, w);
}

static void rest(struct served_queue *q, struct line_waiter *w, enum waiter_state state, uint64_t duration_ms)
{
    if (w->set_aside > 0)
        leader_wake_in(q->leader, 0);
    resume(q, w);
    w->until_ns = now_ns(q) + duration_ms * NS_PER_MS;
    move(q, w, state, &q->line->resting);
    leader_wake_in(q->leader, duration_ms * NS_PER_MS);
}

void waiter_rest(struct served_queue *q, struct line_waiter *w)
{
    rest(q, w, WAITER_RESTING, REST_MS);
}

/* ---- time ---- */

/* Returns true if the time is over, and otherwise schedules a pass for it. */
static bool has_passed(struct served_queue *q, uint64_t until_ns)
{
    if (now_ns(q) < until_ns)
        leader_wake_in(q->leader, until_ns - now_ns(q));
    return now_ns(q) >= until_ns;
}

/* A frozen node would otherwise delay a message once for each of its waiters. */
static void suspend_node(struct served_queue *q, uint32_t node_id)
{
    for (size_t i = q->line->ready.count; i-- > 0;) {
        struct line_waiter *w = q->line->ready.items[i];
        if (w->to.peer.node_id == node_id && !w->has_credit && sm_is(&w->state, WAITER_WAITING))
            rest(q, w, WAITER_SUSPENDED, SUSPENSION_MS);
    }
}

static bool has_lapsed(struct served_queue *q, struct line_waiter *w)
{
    if (w->until_ns == 0 && q->leader->plan.committed >= w->entry)
        w->until_ns = now_ns(q) + OFFER_MS * NS_PER_MS;
    return w->until_ns != 0 && has_passed(q, w->until_ns);
}

void line_advance(struct served_queue *q)
{
    struct line *line = q->line;
    for (struct list *node = list_first(&line->resting), *next; node != &line->resting; node = next) {
        next = node->next;
        struct line_waiter *w = LIST_ITEM(node, struct line_waiter, node);
        if (has_passed(q, w->until_ns))
            resume(q, w);
    }
    uint32_t suspended = 0;
    for (struct list *node = list_first(&line->offered), *next; node != &line->offered; node = next) {
        next = node->next;
        struct line_waiter *w = LIST_ITEM(node, struct line_waiter, node);
        if (!sm_is(&w->state, WAITER_OFFERED) || !has_lapsed(q, w))
            continue;
        set_amounts(q, w, 0, 0); /* Its router responds to the offer when it runs again. */
        resume(q, w);
        if (w->to.peer.node_id != suspended)
            suspend_node(q, suspended = w->to.peer.node_id);
    }
}

/* An offer promises nothing that an election could undo, so it does not wait for a commit. */
void line_send_offers(struct served_queue *q)
{
    LIST_FOR_EACH (node, &q->line->offered) {
        struct line_waiter *w = LIST_ITEM(node, struct line_waiter, node);
        if (!sm_is(&w->state, WAITER_DEALT))
            continue;
        struct output *o = output_create(&w->to, FLOTILLA__QUEUE_FRAME__BODY_OFFER);
        o->result.rank = w->rank > 0 ? w->rank : 1;
        outputs_send_now(&q->leader->outputs, o);
        w->entry = q->leader->plan.required;
        w->until_ns = 0;
        sm_move(&w->state, WAITER_OFFERED);
        (void)has_lapsed(q, w);
    }
}

void line_begin_grace(struct served_queue *q)
{
    q->line->grace_until_ns = now_ns(q) + GRACE_MS * NS_PER_MS;
}

bool line_is_in_grace(struct served_queue *q)
{
    return !has_passed(q, q->line->grace_until_ns);
}

struct line *line_create(const struct served_queue *q)
{
    struct line *line = memory_zalloc(sizeof *line);
    list_init(&line->claiming);
    list_init(&line->offered);
    list_init(&line->resting);
    if (q->state->consumers.count > 0 || (q->state->flags & QUEUE_HAD_LONG_POLL) != 0)
        line->grace_until_ns = now_ns(q) + GRACE_MS * NS_PER_MS;
    return line;
}

void line_destroy(struct line *line)
{
    ASSERT(line->ready.count == 0 && line->set_aside == 0);
    sorted_set_clear(&line->ready, NULL);
    bytes_close(&line->vacant_turns);
    free(line);
}
