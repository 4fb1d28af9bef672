#include "node/queue/leader/owner.h"
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/search.h"
#include "node/queue/leader/timer.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

/* The life cycle of the single active consumer. */
enum {
    SHARED,   /* The queue serves all of its consumers. */
    VACANT,   /* It has no consumer, or the active one is in its grace period. */
    CHANGING, /* Another holder than the active one may still have leases. */
    SERVING,
};

struct owner {
    struct state_machine machine;
    struct holder *active;
    struct holder *exclusive;
    struct holder *absent; /* The exclusive or active consumer, while it is in its grace period. */
    uint64_t arrivals;
    uint32_t failovers;
    struct {
        bool is_used; /* The last failover consumer to attach had a FailoverSpread. */
        bool is_due;  /* One has joined or left since the active one was chosen. */
        uint32_t partition;
    } spread;
};

static void check(const struct state_machine *m)
{
    const struct owner *o = container_of(m, struct owner, machine);
    ASSERT((o->active != NULL) == sm_is_any(m, SM_BIT(CHANGING) | SM_BIT(SERVING)));
    ASSERT(o->failovers == 0 || !sm_is(m, SHARED));
}

static const struct sm_state states[] = {
    [SHARED] = {"shared", SM_BIT(VACANT) | SM_BIT(CHANGING)},
    [VACANT] = {"vacant", SM_BIT(SHARED) | SM_BIT(CHANGING)},
    [CHANGING] = {"changing", SM_BIT(SHARED) | SM_BIT(VACANT) | SM_BIT(CHANGING) | SM_BIT(SERVING)},
    [SERVING] = {"serving", SM_BIT(SHARED) | SM_BIT(VACANT) | SM_BIT(CHANGING)},
};
static const struct sm_type machine_type = SM_TYPE("single active consumer", states, check);

struct owner *owner_create(void)
{
    struct owner *o = memory_zalloc(sizeof *o);
    sm_init(&o->machine, &machine_type);
    return o;
}

static bool is_recorded(const struct served_queue *q, const struct holder *h)
{
    return holder_id_compare(&h->id, &q->state->owner) == 0;
}

/* ---- who may get messages ---- */

bool owner_is_single_active(const struct served_queue *q)
{
    return !sm_is(&q->holders->owner->machine, SHARED);
}

const struct holder *owner_active(const struct served_queue *q)
{
    return q->holders->owner->active;
}

uint32_t owner_failover_count(const struct served_queue *q)
{
    return q->holders->owner->failovers;
}

/* Order by key, and failover without the setting, promise more than the profile does. */
static bool is_bystander(const struct served_queue *q, const struct holder *h)
{
    return q->profile.polls_pass_consumers && h->candidate.is_poller && q->settings.single_active_consumer &&
           !q->settings.ordered_by_key;
}

bool owner_admits(const struct served_queue *q, const struct holder *h)
{
    return !owner_is_single_active(q) || is_bystander(q, h) ||
           (owner_active(q) != NULL ? h == owner_active(q) : !h->is_consumer);
}

bool owner_excludes_takes(const struct served_queue *q)
{
    return owner_active(q) != NULL || (owner_is_single_active(q) && q->holders->owner->absent != NULL);
}

bool owner_is_changing(const struct served_queue *q)
{
    return sm_is(&q->holders->owner->machine, CHANGING);
}

static bool delays_successor(const struct served_queue *q, const struct holder_id *id)
{
    const struct holder *h = holders_find(q, id);
    return h == NULL || (h != owner_active(q) && !is_bystander(q, h) &&
                         (!h->candidate.has_handed_over || q->settings.ordered_by_key));
}

bool owner_awaits_predecessor(struct served_queue *q)
{
    if (!owner_is_changing(q))
        return false;
    const struct range *r = range_set_first(&q->state->open, RANGES_BY_HOLDER);
    while (r != NULL && !delays_successor(q, &r->holder))
        r = range_set_after_holder(&q->state->open, r->holder);
    if (r == NULL)
        sm_move(&q->holders->owner->machine, SERVING);
    return r != NULL;
}

int owner_check_attach(const struct served_queue *q, const struct holder *h,
                       const Flotilla__QueueAttach *attach)
{
    const struct owner *o = q->holders->owner;
    if (!attach->is_consumer)
        return 0;
    /* The router repeats the request, so the result depends on whether the owner returns. */
    if (o->absent != NULL && o->absent != h &&
        (attach->is_exclusive || q->state->owner_is_exclusive ||
         !(attach->is_failover || q->settings.single_active_consumer)))
        return ERR_QUEUE_LOADING;
    const uint32_t others = q->holders->consumers - (h != NULL && h->is_consumer);
    return others > 0 && (attach->is_exclusive || o->exclusive != NULL) ? ERR_EXCLUSIVE_CONSUMER : 0;
}

/* ---- the choice ---- */

/* Prefers the recorded owner, so that an election does not change the active consumer. */
static bool takes_precedence(const struct served_queue *q, const struct holder *a, const struct holder *b)
{
    const bool has_owner = is_recorded(q, a) || is_recorded(q, b);
    if (a->priority != b->priority && !(has_owner && q->profile.keeps_active_consumer))
        return a->priority > b->priority;
    return has_owner ? is_recorded(q, a) : a->candidate.arrival < b->candidate.arrival;
}

static int compare_spread(const void *left, const void *right)
{
    const struct holder *a = *(struct holder *const *)left, *b = *(struct holder *const *)right;
    int order = strcmp(a->candidate.spread_name, b->candidate.spread_name);
    return order != 0 ? order : holder_id_compare(&a->id, &b->id);
}

/* Returns the consumer that FailoverSpread selects. At least one must have this priority. */
static struct holder *spread_choice(const struct holders *hs, int32_t priority)
{
    struct holder **candidates = memory_alloc(hs->all.count * sizeof *candidates);
    size_t count = 0;
    for (size_t i = 0; i < hs->all.count; i++) {
        struct holder *h = hs->all.items[i];
        if (h->is_attached && h->is_consumer && h->priority == priority)
            candidates[count++] = h;
    }
    qsort(candidates, count, sizeof *candidates, compare_spread);
    struct holder *chosen = candidates[hs->owner->spread.partition % count];
    free(candidates);
    return chosen;
}

/* Returns the consumer that is to be active, or NULL. */
static struct holder *elect(struct served_queue *q)
{
    const struct holders *hs = q->holders;
    struct holder *best = NULL;
    for (size_t i = 0; i < hs->all.count; i++) {
        struct holder *h = hs->all.items[i];
        if (h->is_attached && h->is_consumer && (best == NULL || takes_precedence(q, h, best)))
            best = h;
    }
    if (best == NULL || !hs->owner->spread.is_used || !hs->owner->spread.is_due)
        return best;
    hs->owner->spread.is_due = false;
    return spread_choice(hs, best->priority);
}

/* Records the consumer whose place a successor must keep. */
static void record(struct served_queue *q)
{
    const struct owner *o = q->holders->owner;
    const struct holder *h = o->exclusive != NULL ? o->exclusive : o->active;
    struct operation op =
        queue_owner_operation(q->id, h != NULL ? h->id : (struct holder_id){0}, o->exclusive != NULL);
    struct operation recorded = queue_owner_operation(q->id, q->state->owner, q->state->owner_is_exclusive);
    if (o->absent == NULL && memcmp(&op.owner, &recorded.owner, sizeof(op.owner)) != 0)
        plan_add(&q->leader->plan, &op);
}

void owner_report_role(struct served_queue *q, struct holder *h)
{
    struct owner_candidate *c = &h->candidate;
    const bool is_active = h == owner_active(q);
    if (!c->is_failover || !h->is_attached ||
        c->reported_role == (is_active ? FAILOVER_ACTIVE : FAILOVER_STANDBY))
        return;
    c->reported_role = is_active ? FAILOVER_ACTIVE : FAILOVER_STANDBY;
    struct recipient to = holder_recipient(q, h);
    struct output *o = output_create(&to, FLOTILLA__QUEUE_FRAME__BODY_ACTIVE);
    o->is_active = is_active;
    outputs_push(&q->leader->outputs, o);
}

void owner_choose(struct served_queue *q)
{
    const struct holders *hs = q->holders;
    struct owner *o = hs->owner;
    const bool is_single = q->settings.single_active_consumer || o->failovers > 0 ||
                           (o->absent != NULL && !q->state->owner_is_exclusive);
    struct holder *best = is_single && o->absent == NULL ? elect(q) : NULL;
    const bool is_same = best == o->active && is_single == owner_is_single_active(q);
    o->active = best;
    record(q);
    if (is_same)
        return;
    if (best != NULL)
        sm_move(&o->machine, CHANGING);
    else
        sm_move(&o->machine, is_single ? VACANT : SHARED);
    if (timer_is_bypassed(q))
        served_queue_set_flag(q, QUEUE_IGNORED_DELAYS, true);
    searches_restart(q);
    for (size_t i = 0; i < hs->all.count; i++) {
        holder_update(q, hs->all.items[i]);
        owner_report_role(q, hs->all.items[i]);
    }
}

/* ---- events ---- */

static void set_failover(struct owner *o, struct owner_candidate *c, bool is_failover)
{
    o->failovers = o->failovers - c->is_failover + is_failover;
    o->spread.is_due |= c->is_failover && !is_failover;
    c->is_failover = is_failover;
    c->reported_role = FAILOVER_UNREPORTED;
}

void owner_note_attach(struct served_queue *q, struct holder *h, const Flotilla__QueueAttach *attach)
{
    struct owner *o = q->holders->owner;
    struct owner_candidate *c = &h->candidate;
    c->arrival = ++o->arrivals;
    if (attach->is_consumer && attach->is_exclusive)
        o->exclusive = h;
    set_failover(o, c, attach->is_consumer && attach->is_failover);
    if (c->is_failover)
        o->spread.is_used = attach->spread != NULL;
    if (!c->is_failover || attach->spread == NULL)
        return;
    snprintf(c->spread_name, sizeof c->spread_name, "%s", attach->spread->name);
    o->spread.partition = attach->spread->partition;
    /* After an election, the consumers return one by one, which must not move the partition among them. */
    o->spread.is_due |= !attach->spread->is_returning;
}

/* A cancelled consumer never polls. Its leases must delay its successor until they have returned. */
void owner_note_poll(struct holder *h)
{
    h->candidate.is_poller = !h->is_consumer;
}

void owner_note_disconnect(struct served_queue *q, struct holder *h)
{
    struct owner *o = q->holders->owner;
    h->candidate.has_handed_over = false;
    if (o->exclusive == h)
        o->exclusive = NULL;
    if (o->absent == h)
        o->absent = NULL;
}

void owner_on_cancel(struct served_queue *q, struct holder *h, bool hands_over)
{
    owner_note_disconnect(q, h);
    set_failover(q->holders->owner, &h->candidate, false);
    h->candidate.has_handed_over = hands_over;
}

void owner_note_grace(struct served_queue *q, struct holder *h)
{
    if (is_recorded(q, h))
        q->holders->owner->absent = h;
}

void owner_note_removal(struct served_queue *q, struct holder *h)
{
    const bool was_failover = h->candidate.is_failover;
    set_failover(q->holders->owner, &h->candidate, false);
    if (was_failover || owner_active(q) == h || is_recorded(q, h))
        owner_choose(q);
}
