#include "node/queue/leader/inactivity.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/holders.h"
#include "proto/util/units.h"

enum {
    /* A client that has reconnected can declare the queue before the loss of its former consumer is noticed.
     * The queue then waits this long after the declaration for the new consumer. */
    REDECLARED_WAIT_MS = 30000,
    RESUMED_WAIT_MS = 30000,
    NEW_LEADER_WAIT_MS = 1000, /* Exceeds the back-off of the routers whose polls wait for a leader. */
    RECHECK_MIN_MS = 50,       /* Served time can stand still just before a deadline. */
};

static struct served_time served_time(const struct served_queue *q)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    return runtime->served_time(runtime->data);
}

static void extend(const struct served_queue *q, uint64_t *deadline_ms, uint64_t duration_ms)
{
    *deadline_ms = max_u64(*deadline_ms, served_time(q).latest_ms + duration_ms);
}

/* Returns true if the deadline has passed, and otherwise schedules a pass for it. */
static bool await_deadline(struct served_queue *q, uint64_t deadline_ms)
{
    uint64_t now_ms = served_time(q).earliest_ms;
    if (now_ms < deadline_ms)
        leader_wake_in(q->leader,
                       max_u64(min_u64(deadline_ms - now_ms, UINT32_MAX), RECHECK_MIN_MS) * NS_PER_MS);
    return now_ms >= deadline_ms;
}

static bool is_sabotaged(const struct served_queue *q, enum sabotage sabotage)
{
    return env_sabotaged(q->leader->log->env, sabotage);
}

bool inactivity_awaits_moves(const struct served_queue *q)
{
    return q->has_moves || q->state->open.messages_in[MESSAGE_MOVING] > 0;
}

/* ---- consumers ---- */

static void record_consumer(struct served_queue *q, struct holder_id id, bool adds)
{
    const struct operation op = queue_consumer_operation(q->id, id, adds);
    plan_add(&q->leader->plan, &op);
}

static bool is_absent(const struct served_queue *q, const struct holder_id *id)
{
    const struct holder *h = holders_find(q, id);
    return h == NULL || !h->is_consumer;
}

static bool has_exited(const struct served_queue *q, const struct holder_id *id)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    return runtime->has_ended(runtime->data, (struct queue_peer){id->node_id, id->boot});
}

static void remove_absent_consumers(struct served_queue *q)
{
    for (size_t i = q->state->consumers.count; i-- > 0;) {
        const struct holder_id *id = q->state->consumers.items[i];
        if (is_absent(q, id))
            record_consumer(q, *id, false);
        plan_checkpoint(&q->leader->plan);
    }
}

const struct holder_id *inactivity_awaited_consumer(const struct served_queue *q)
{
    for (size_t i = 0; q->holders->consumers == 0 && i < q->state->consumers.count; i++)
        if (!has_exited(q, q->state->consumers.items[i]))
            return q->state->consumers.items[i];
    return NULL;
}

/* After a restart of the whole cluster, no node knows that the earlier processes have ended. */
static bool is_returning(const struct served_queue *q, const struct holder_id *id)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    return is_absent(q, id) && !has_exited(q, id) &&
           (runtime->is_current == NULL ||
            runtime->is_current(runtime->data, (struct queue_peer){id->node_id, id->boot}));
}

uint32_t inactivity_count_consumers(const struct served_queue *q)
{
    const struct sorted_set *recorded = &q->state->consumers;
    uint32_t count = q->holders->consumers;
    for (size_t i = 0; recorded->count > q->holders->consumers && i < recorded->count; i++)
        count += is_returning(q, recorded->items[i]);
    return count;
}

bool inactivity_has_consumers(const struct served_queue *q)
{
    return q->holders->consumers > 0 || inactivity_awaited_consumer(q) != NULL;
}

void inactivity_note_consumer(struct served_queue *q, const struct holder_id *id)
{
    if (q->settings.auto_delete || q->settings.expires_ms != QUEUE_NO_LIMIT)
        served_queue_set_flag(q, QUEUE_HAD_CONSUMER, true);
    if (queue_state_has_consumer(q->state, id))
        return;
    record_consumer(q, *id, true);
    served_queue_set_flag(q, QUEUE_REDECLARED, false);
}

void inactivity_note_absence(struct served_queue *q)
{
    extend(q, &q->inactivity.absent_until_ms, HOLDER_GRACE_MS);
    q->inactivity.absent_since_ns = env_now_ns(q->leader->log->env);
}

void inactivity_note_consumer_end(struct served_queue *q, const struct holder_id *id, bool is_lost,
                                  uint64_t cause_version)
{
    if (!queue_state_has_consumer(q->state, id))
        return;
    record_consumer(q, *id, false);
    q->inactivity.cause_version = 0;
    if (is_lost || inactivity_has_consumers(q))
        return;
    /* The last client has left on purpose, so the queue waits for no other to reconnect. */
    remove_absent_consumers(q);
    served_queue_set_flag(q, QUEUE_REDECLARED, false);
    q->inactivity.cause_version = cause_version;
}

/* ---- auto-delete ---- */

bool inactivity_is_vacant(const struct served_queue *q)
{
    return q->state->consumers.count == 0 && (q->state->flags & QUEUE_REDECLARED) == 0;
}

static bool is_abandoned(const struct served_queue *q)
{
    if (is_sabotaged(q, SABOTAGE_ABANDONED_REVIVES) &&
        served_time(q).earliest_ms < q->inactivity.absent_until_ms)
        return false;
    return q->settings.auto_delete && (q->state->flags & QUEUE_HAD_CONSUMER) != 0 && inactivity_is_vacant(q);
}

bool inactivity_ends_with_returned(const struct served_queue *q)
{
    return q->profile.drops_returned && q->settings.auto_delete && q->partitions <= 1 &&
           q->state->open.returned > 0 &&
           (q->state->flags & (QUEUE_HAD_CONSUMER | QUEUE_REDECLARED)) == QUEUE_HAD_CONSUMER &&
           !inactivity_has_consumers(q);
}

void inactivity_note_declaration(struct served_queue *q)
{
    if (!q->settings.auto_delete || (q->state->flags & QUEUE_HAD_CONSUMER) == 0 ||
        is_sabotaged(q, SABOTAGE_CLEANUP_UNFENCED))
        return;
    served_queue_set_flag(q, QUEUE_REDECLARED, true);
    extend(q, &q->inactivity.redeclared_until_ms, REDECLARED_WAIT_MS);
}

/* ---- expires ---- */

static bool is_in_use(const struct served_queue *q)
{
    bool has_poll =
        !list_empty(&q->line->claiming) || q->line->holders_with_room + q->line->receives_with_room > 0;
    bool has_lease = q->state->open.messages_in[MESSAGE_LEASED] > 0 && !q->profile.expires_with_leases;
    return q->state->consumers.count > 0 ||
           ((has_poll || has_lease) && !is_sabotaged(q, SABOTAGE_ONLY_REQUESTS_ARE_USE));
}

void inactivity_note_use(struct served_queue *q)
{
    q->inactivity.phase = USE_ONGOING;
}

/* A use lasts until its response is sent, because its client waits for the commit, however slow that is. */
static void follow_use(struct served_queue *q)
{
    struct inactivity_state *s = &q->inactivity;
    if (is_in_use(q)) {
        s->phase = USE_ONGOING;
    } else if (s->phase == USE_ONGOING) {
        s->phase = USE_COMMITTING;
        s->last_entry = q->leader->plan.required;
    }
    if (s->phase == USE_COMMITTING && q->leader->plan.committed >= s->last_entry) {
        s->phase = USE_ENDED;
        s->unused_since_ms = served_time(q).latest_ms;
    }
}

static bool is_expiring(const struct served_queue *q)
{
    return q->settings.expires_ms != QUEUE_NO_LIMIT && q->inactivity.phase == USE_ENDED && !is_in_use(q);
}

static uint64_t expiry_ms(const struct served_queue *q)
{
    return max_u64(q->inactivity.unused_since_ms + (uint64_t)q->settings.expires_ms,
                   q->inactivity.kept_until_ms);
}

bool inactivity_only_awaits_expiry(const struct served_queue *q, uint64_t margin_ms)
{
    enum { SOON_MS = 10 * 60 * 1000 };
    if (!is_expiring(q) || q->settings.expires_ms > SOON_MS || q->settings.auto_delete || q->has_moves)
        return false;
    const uint64_t now_ms = served_time(q).earliest_ms;
    return now_ms >= q->inactivity.unused_since_ms + margin_ms && now_ms + margin_ms < expiry_ms(q);
}

/* ---- both rules ---- */

enum inactivity inactivity_of(const struct served_queue *q)
{
    if (!q->leader->is_active)
        return INACTIVITY_NONE;
    if (is_abandoned(q))
        return INACTIVITY_ABANDONED;
    return is_expiring(q) && !inactivity_awaits_moves(q) && served_time(q).earliest_ms >= expiry_ms(q)
               ? INACTIVITY_EXPIRED
               : INACTIVITY_NONE;
}

void inactivity_start(struct served_queue *q)
{
    if (queue_table_find(&q->leader->replica->committed, q->id) == NULL)
        return;
    extend(q, &q->inactivity.kept_until_ms, NEW_LEADER_WAIT_MS);
    extend(q, &q->inactivity.redeclared_until_ms, REDECLARED_WAIT_MS);
    if (!is_sabotaged(q, SABOTAGE_ABSENT_CONSUMER_IGNORED))
        inactivity_note_absence(q);
}

void inactivity_resume(struct served_queue *q)
{
    inactivity_note_use(q);
    extend(q, &q->inactivity.kept_until_ms, RESUMED_WAIT_MS);
    extend(q, &q->inactivity.absent_until_ms, RESUMED_WAIT_MS);
}

void inactivity_plan(struct served_queue *q)
{
    struct inactivity_state *s = &q->inactivity;
    if (q->state->consumers.count > q->holders->consumers && await_deadline(q, s->absent_until_ms)) {
        remove_absent_consumers(q);
        s->cause_version = 0;
    }
    if ((q->state->flags & QUEUE_REDECLARED) != 0 && await_deadline(q, s->redeclared_until_ms))
        served_queue_set_flag(q, QUEUE_REDECLARED, false);
    if (q->settings.expires_ms != QUEUE_NO_LIMIT)
        follow_use(q);
    if (is_expiring(q))
        (void)await_deadline(q, expiry_ms(q));
}
