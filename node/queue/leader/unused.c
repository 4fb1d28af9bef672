#include "node/env/sabotage.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/unused.h"
#include "proto/util/units.h"

enum { REPORT_PAUSE_MIN_MS = 100, REPORT_PAUSE_MAX_MS = 30000 };
enum { RETRY_WAIT_MS = 2000 }; /* A router that has not tried again by then has given up. */

static uint64_t now_ns(const struct served_queue *q)
{
    return env_now_ns(q->leader->log->env);
}

static bool is_unfenced(const struct served_queue *q)
{
    return env_sabotaged(q->leader->log->env, SABOTAGE_CLEANUP_UNFENCED);
}

bool unused_is_doomed(const struct served_queue *q)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    return ((q->state->flags & QUEUE_DOOMED) != 0 || runtime->is_ending(runtime->data, q->id)) &&
           !is_unfenced(q);
}

static bool is_unused(struct served_queue *q)
{
    return inactivity_of(q) != INACTIVITY_NONE && leader_may_discard(q->leader);
}

static bool ends_with_consumers(const struct served_queue *q)
{
    return q->settings.auto_delete && (q->state->flags & QUEUE_HAD_CONSUMER) != 0;
}

unsigned unused_findings(struct served_queue *q)
{
    unsigned rule = ends_with_consumers(q) ? FLOTILLA__CHECK_FINDING__FINDING_ABANDONED
                                           : FLOTILLA__CHECK_FINDING__FINDING_EXPIRED;
    if ((q->state->flags & QUEUE_DOOMED) != 0)
        return rule | FLOTILLA__CHECK_FINDING__FINDING_DOOMED;
    if (is_unused(q))
        return rule | FLOTILLA__CHECK_FINDING__FINDING_VACANT;
    return inactivity_is_vacant(q) ? FLOTILLA__CHECK_FINDING__FINDING_VACANT : 0;
}

/* Returns true if the last consumer of an auto-delete queue may have left another log unnoticed. */
static bool awaits_first_consumer(const struct served_queue *q)
{
    return q->settings.auto_delete && q->partitions > 1 && q->leader->is_active && !ends_with_consumers(q);
}

/* An earlier check may have seen the last consumer in another log, just before it left there too. */
bool unused_admit_consumer(struct served_queue *q, bool is_declaration)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    bool is_first = awaits_first_consumer(q) && !is_declaration; /* A declaration asks every log itself. */
    if ((inactivity_of(q) != INACTIVITY_ABANDONED && !is_first) || is_unfenced(q))
        return true;
    if (q->unused.asked_ns == 0 || now_ns(q) - q->unused.retried_ns > RETRY_WAIT_MS * NS_PER_MS)
        q->unused.asked_ns = now_ns(q);
    q->unused.retried_ns = now_ns(q);
    if (q->partitions > 1 && runtime->found_in_use_ns(runtime->data, q->id) >= q->unused.asked_ns) {
        q->unused.asked_ns = 0;
        return true;
    }
    q->unused.next_report_ns = 0;
    if (is_first) {
        inactivity_note_use(q);
        runtime->delete_unused(runtime->data, q->id, 0);
    }
    return false;
}

/* A receive cannot revive the queue, so any recent check that has found a consumer admits it. */
int unused_admit_receive(struct served_queue *q)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    if (inactivity_of(q) != INACTIVITY_ABANDONED || is_unfenced(q))
        return 0;
    if (q->partitions <= 1)
        return inactivity_awaits_moves(q) && is_unused(q) ? ERR_UNKNOWN_QUEUE : 0;
    uint64_t found_ns = runtime->found_in_use_ns(runtime->data, q->id);
    if (found_ns != 0 && now_ns(q) - found_ns <= RETRY_WAIT_MS * NS_PER_MS)
        return 0;
    q->unused.next_report_ns = 0;
    return ERR_QUEUE_LOADING;
}

bool unused_is_awaited(struct served_queue *q)
{
    if (q->unused.asked_ns == 0 || now_ns(q) - q->unused.retried_ns >= RETRY_WAIT_MS * NS_PER_MS ||
        inactivity_of(q) != INACTIVITY_ABANDONED)
        return false;
    leader_wake_in(q->leader, RETRY_WAIT_MS * NS_PER_MS);
    return true;
}

/* The report of the last log to become unused succeeds, unless it meets a failure or an earlier attempt. */
static void report(struct served_queue *q)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    if (q->unused.since_ns == 0)
        q->unused.since_ns = now_ns(q);
    if (now_ns(q) >= q->unused.next_report_ns) {
        uint64_t pause_ns = now_ns(q) - q->unused.since_ns + REPORT_PAUSE_MIN_MS * NS_PER_MS;
        q->unused.next_report_ns = now_ns(q) + min_u64(pause_ns, REPORT_PAUSE_MAX_MS * NS_PER_MS);
        runtime->delete_unused(runtime->data, q->id, q->inactivity.cause_version);
    }
    leader_wake_in(q->leader, q->unused.next_report_ns - now_ns(q));
}

/* A change of the settings can still prevent an expiry. A transient queue's owner does not wait for one. */
static bool decides_alone(const struct served_queue *q)
{
    return q->partitions <= 1 && (ends_with_consumers(q) || (q->leader->log->id & QUEUE_LOG_TRANSIENT) != 0);
}

void unused_check(struct served_queue *q)
{
    if ((q->state->flags & QUEUE_DOOMED) != 0) {
        if (q->leader->plan.committed >= q->unused.doomed_entry)
            report(q);
    } else if (!is_unused(q)) {
        q->unused.since_ns = q->unused.next_report_ns = 0;
        if (!awaits_first_consumer(q))
            q->unused.asked_ns = 0;
    } else if (!decides_alone(q)) {
        report(q);
    } else if (!inactivity_awaits_moves(q)) {
        served_queue_set_flag(q, QUEUE_DOOMED, true);
        q->unused.doomed_entry = plan_position(&q->leader->plan);
        plan_require(&q->leader->plan);
    }
}
