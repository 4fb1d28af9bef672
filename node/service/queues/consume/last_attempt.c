/* Delivers the last attempt of a message to a consumer that holds nothing else (proto/queue/attempts.h).
 *
 * The leader leases it like any message, and then pauses that holder. The receiver asks no partition for
 * more, and keeps the lease running until the client has settled its other messages. */
#include "node/service/queues/consume/receiver_internal.h"
#include "proto/queue/attempts.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum { CHECK_MAX_MS = 10 * 1000 };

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

static bool is_idle(const struct receiver *r)
{
    return awaited_messages(r) == 0;
}

bool last_attempt_is_running(const struct receiver *r)
{
    return r->last_attempt.holder != NULL && !is_idle(r);
}

bool last_attempt_is_pending(const struct receiver *r)
{
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (holder_has_last_attempt(r->holders[i]))
            return true;
    return last_attempt_is_running(r);
}

bool last_attempt_awaits_client(const struct receiver *r)
{
    return last_attempt_is_pending(r) && !is_idle(r);
}

bool last_attempt_may_begin(const struct receiver *r)
{
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (r->holders[i]->polled_messages > 0 && !holder_has_last_attempt(r->holders[i]))
            return false;
    return is_idle(r);
}

void last_attempt_begin(struct receiver *r, struct receiver_holder *h, struct message_ref ref)
{
    r->last_attempt.holder = h;
    r->last_attempt.progress_ns = env_now_ns(env_of(r));
    if (r->owner.lease_ms > 0) /* The wait must not shorten the attempt. */
        holder_settle(h, ref, OUTCOME_EXTEND, -1, NULL);
}

static void mark_overdue(struct receiver *r)
{
    if (last_attempt_is_running(r))
        holder_reattach(r->last_attempt.holder); /* This ends the leader's pause. */
    for (uint32_t i = 0; i < r->logs.count; i++) {
        holder_mark_overdue(r->holders[i]);
        if (r->source.is_paused && holder_has_last_attempt(r->holders[i]))
            holder_return_buffered(r->holders[i]);
    }
    receiver_wake(r);
}

static void on_check(struct env_timer *timer)
{
    struct receiver *r = container_of(timer, struct receiver, last_attempt.check);
    uint64_t now_ns = env_now_ns(env_of(r));
    if (awaited_messages(r) < r->last_attempt.awaited)
        r->last_attempt.progress_ns = now_ns;
    if (now_ns - r->last_attempt.progress_ns >= attempt_patience_ms(r->owner.lease_ms) * NS_PER_MS)
        mark_overdue(r);
    for (uint32_t i = 0; i < r->logs.count && r->owner.lease_ms > 0; i++)
        holder_extend_buffered(r->holders[i]);
    receiver_wake(r);
}

void last_attempt_advance(struct receiver *r)
{
    if (!last_attempt_is_running(r))
        r->last_attempt.holder = NULL;
    if (r->goal != HOLDER_STAY || !last_attempt_is_pending(r)) {
        env_timer_stop(env_of(r), &r->last_attempt.check);
        r->last_attempt.progress_ns = 0;
    } else if (!env_timer_running(&r->last_attempt.check)) {
        uint64_t third_ms = r->owner.lease_ms / 3;
        if (r->last_attempt.progress_ns == 0)
            r->last_attempt.progress_ns = env_now_ns(env_of(r));
        r->last_attempt.awaited = awaited_messages(r);
        env_timer_start(env_of(r), &r->last_attempt.check,
                        (third_ms > 0 && third_ms < CHECK_MAX_MS ? third_ms : CHECK_MAX_MS) * NS_PER_MS,
                        on_check);
    }
}
