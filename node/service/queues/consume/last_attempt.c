/* Delivers the last attempt of a message to a consumer that holds nothing else (proto/queue/attempts.h).
 *
 * The leader leases it like any message, and then pauses that holder. The receiver asks no partition for
 * more, and keeps the lease running until the client has settled its other messages. The consumers of a pool
 * with a turn wait together. The other pools of that turn continue, but only with first deliveries. */
#include "node/service/queues/consume/receiver_internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum {
    /* If the client settles nothing for the duration of a lease, within these limits, its messages become
     * overdue. One long job thus does not stop a consumer. */
    PATIENCE_MIN_MS = 30 * 1000,
    PATIENCE_MAX_MS = 5 * 60 * 1000,
    CHECK_MAX_MS = 10 * 1000,
};

static struct env *env_of(const struct receiver *r)
{
    return r->owner.router->env;
}

static size_t awaited_messages(const struct receiver *r)
{
    size_t overdue = 0;
    for (uint32_t i = 0; i < r->logs.count; i++)
        overdue += r->holders[i]->overdue.size;
    return r->unsettled > overdue ? r->unsettled - overdue : 0;
}

static size_t awaited_redeliveries(const struct receiver *r)
{
    size_t count = 0;
    for (uint32_t i = 0; i < r->logs.count; i++)
        count += holder_awaited_redeliveries(r->holders[i]);
    return count;
}

static bool is_idle(const struct receiver *r)
{
    return awaited_messages(r) == 0;
}

static bool is_running(const struct receiver *r)
{
    return r->last_attempt.holder != NULL && !is_idle(r);
}

/* ---- consumers that share a client ---- */

void last_attempt_turn_init(struct last_attempt_turn *turn)
{
    turn->running = NULL;
    list_init(&turn->members);
    list_init(&turn->pending);
}

static struct last_attempt_turn *turn_of(const struct receiver *r)
{
    return r->pool != NULL ? r->pool->turn : NULL;
}

static struct receiver *member_of(struct list *node)
{
    return LIST_ITEM(node, struct receiver, last_attempt.member_node);
}

/* Returns the number of messages that the client must settle before this receiver's last attempt. */
static size_t awaited_by(const struct receiver *r)
{
    if (turn_of(r) == NULL)
        return awaited_messages(r);
    size_t count = 0;
    LIST_FOR_EACH (node, &turn_of(r)->members) {
        const struct receiver *other = member_of(node);
        count += other->pool == r->pool ? awaited_messages(other) : awaited_redeliveries(other);
    }
    return count;
}

static void wake_members(const struct last_attempt_turn *turn)
{
    LIST_FOR_EACH (node, &turn->members)
        receiver_wake(member_of(node));
}

static void wake_pending(const struct last_attempt_turn *turn)
{
    LIST_FOR_EACH (node, &turn->pending)
        receiver_wake(LIST_ITEM(node, struct receiver, last_attempt.turn_node));
}

/* Publishes the receiver's state to the others of its turn, and wakes those that a change lets go on. */
static void update_turn(struct receiver *r, bool is_pending, bool keeps_turn)
{
    struct last_attempt_turn *turn = turn_of(r);
    if (turn->running == r && !keeps_turn) {
        turn->running = NULL;
        wake_members(turn);
    }
    if (is_pending == r->last_attempt.is_listed)
        return;
    r->last_attempt.is_listed = is_pending;
    if (is_pending) {
        list_push(&turn->pending, &r->last_attempt.turn_node);
        r->pool->last_attempts++;
    } else {
        list_remove(&r->last_attempt.turn_node);
        if (--r->pool->last_attempts == 0)
            wake_members(turn);
    }
}

static void advance_turn(struct receiver *r)
{
    bool idle = is_idle(r);
    update_turn(r, r->goal == HOLDER_STAY ? last_attempt_is_pending(r) : is_running(r), is_running(r));
    bool has_redelivery = awaited_redeliveries(r) > 0;
    if ((idle && !r->last_attempt.was_idle && r->pool->last_attempts > 0) ||
        (!has_redelivery && r->last_attempt.had_redelivery))
        wake_pending(turn_of(r));
    r->last_attempt.was_idle = idle;
    r->last_attempt.had_redelivery = has_redelivery;
}

void last_attempt_join(struct receiver *r)
{
    if (turn_of(r) != NULL)
        list_push(&turn_of(r)->members, &r->last_attempt.member_node);
}

void last_attempt_leave(struct receiver *r)
{
    if (turn_of(r) == NULL)
        return;
    update_turn(r, false, false);
    list_remove(&r->last_attempt.member_node);
    wake_pending(turn_of(r));
}

/* ---- one consumer ---- */

bool last_attempt_stops_deliveries(const struct receiver *r)
{
    const struct last_attempt_turn *turn = turn_of(r);
    if (turn == NULL || r->pool->last_attempts == 0)
        return is_running(r);
    return !r->last_attempt.is_listed || (turn->running != NULL && turn->running->pool == r->pool);
}

enum holder_selection last_attempt_allows(const struct receiver *r)
{
    const struct last_attempt_turn *turn = turn_of(r);
    /* A receiver that waits for the turn must first deliver what precedes its own last attempt. */
    bool yields = turn != NULL &&
                  (turn->running != NULL || (!list_empty(&turn->pending) && !r->last_attempt.is_listed));
    return yields ? SELECT_FIRST_DELIVERIES : SELECT_ALL_BUT_LAST_ATTEMPTS;
}

bool last_attempt_is_pending(const struct receiver *r)
{
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (holder_has_last_attempt(r->holders[i]))
            return true;
    return is_running(r);
}

bool last_attempt_may_begin(const struct receiver *r)
{
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (r->holders[i]->polled_messages > 0 && !holder_has_last_attempt(r->holders[i]))
            return false;
    return (turn_of(r) == NULL || turn_of(r)->running == NULL) && awaited_by(r) == 0;
}

void last_attempt_begin(struct receiver *r, struct receiver_holder *h, struct message_ref ref)
{
    r->last_attempt.holder = h;
    if (turn_of(r) != NULL) {
        turn_of(r)->running = r;
        update_turn(r, true, true);
    }
    r->last_attempt.progress_ns = env_now_ns(env_of(r));
    if (r->owner.lease_ms > 0) /* The wait must not shorten the attempt. */
        holder_settle(h, ref, OUTCOME_EXTEND, -1, NULL);
}

static uint64_t patience_ns(const struct receiver *r)
{
    uint64_t lease_ms = r->owner.lease_ms;
    if (lease_ms == 0 || lease_ms > PATIENCE_MAX_MS)
        return PATIENCE_MAX_MS * NS_PER_MS;
    return (lease_ms < PATIENCE_MIN_MS ? PATIENCE_MIN_MS : lease_ms) * NS_PER_MS;
}

static void mark_overdue(struct receiver *r)
{
    if (is_running(r))
        holder_reattach(r->last_attempt.holder); /* This ends the leader's pause. */
    for (uint32_t i = 0; i < r->logs.count; i++) {
        holder_mark_overdue(r->holders[i]);
        if (r->source.is_paused && holder_has_last_attempt(r->holders[i]))
            holder_return_buffered(r->holders[i]);
    }
    receiver_wake(r);
}

static void stop_waiting_for_client(struct receiver *r)
{
    if (turn_of(r) == NULL) {
        mark_overdue(r);
        return;
    }
    LIST_FOR_EACH (node, &turn_of(r)->members)
        if (member_of(node)->pool == r->pool || awaited_redeliveries(member_of(node)) > 0)
            mark_overdue(member_of(node));
}

static void on_check(struct env_timer *timer)
{
    struct receiver *r = container_of(timer, struct receiver, last_attempt.check);
    uint64_t now_ns = env_now_ns(env_of(r));
    /* The receiver that has the turn keeps the time limit for all that wait for it. */
    bool has_turn = turn_of(r) == NULL ||
                    (r->last_attempt.is_listed && (turn_of(r)->running == NULL || turn_of(r)->running == r));
    if (!has_turn || awaited_by(r) < r->last_attempt.awaited)
        r->last_attempt.progress_ns = now_ns;
    if (now_ns - r->last_attempt.progress_ns >= patience_ns(r))
        stop_waiting_for_client(r);
    for (uint32_t i = 0; i < r->logs.count && r->owner.lease_ms > 0; i++)
        holder_extend_buffered(r->holders[i]);
    receiver_wake(r);
}

/* Returns true if buffered messages may be waiting for another consumer's last attempt. */
static bool is_held_back(const struct receiver *r)
{
    if (turn_of(r) == NULL || list_empty(&turn_of(r)->pending))
        return false;
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (r->holders[i]->buffered.size > 0)
            return true;
    return false;
}

void last_attempt_advance(struct receiver *r)
{
    if (!is_running(r))
        r->last_attempt.holder = NULL;
    if (turn_of(r) != NULL)
        advance_turn(r);
    if (!r->last_attempt.is_listed && !is_held_back(r) &&
        (r->goal != HOLDER_STAY || !last_attempt_is_pending(r))) {
        env_timer_stop(env_of(r), &r->last_attempt.check);
        r->last_attempt.progress_ns = 0;
    } else if (!env_timer_running(&r->last_attempt.check)) {
        uint64_t third_ms = r->owner.lease_ms / 3;
        if (r->last_attempt.progress_ns == 0)
            r->last_attempt.progress_ns = env_now_ns(env_of(r));
        r->last_attempt.awaited = awaited_by(r);
        env_timer_start(env_of(r), &r->last_attempt.check,
                        (third_ms > 0 && third_ms < CHECK_MAX_MS ? third_ms : CHECK_MAX_MS) * NS_PER_MS,
                        on_check);
    }
}
