#include "node/queue/leader/delivery/unused.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/delivery/holders.h"
#include "proto/util/units.h"

/* A client that has reconnected can declare the queue before the loss of its former consumer is noticed. The
 * queue then waits this long after the declaration for the new consumer. */
enum { REDECLARED_WAIT_MS = 30000 };
enum { REPORT_PAUSE_MIN_MS = 100, REPORT_PAUSE_MAX_MS = 30000, DECISION_WAIT_MS = 1000 };

static uint64_t now_ns(const struct served_queue *q)
{
    return env_now_ns(q->leader->log->env);
}

static void keep_until(struct served_queue *q, uint64_t time_ns)
{
    if (time_ns > q->unused.kept_until_ns)
        q->unused.kept_until_ns = time_ns;
}

static bool is_unfenced(const struct served_queue *q)
{
    return env_sabotaged(q->leader->log->env, SABOTAGE_CLEANUP_UNFENCED);
}

void unused_note_use(struct served_queue *q)
{
    q->unused.used_ns = now_ns(q);
}

void unused_expect_consumers(struct served_queue *q)
{
    keep_until(q, now_ns(q) + HOLDER_GRACE_MS * NS_PER_MS);
}

void unused_resume(struct served_queue *q)
{
    unused_note_use(q);
    keep_until(q, now_ns(q) + REDECLARED_WAIT_MS * NS_PER_MS);
}

void unused_start(struct served_queue *q)
{
    unused_note_use(q);
    if (q->state->flags & QUEUE_HAD_CONSUMER) {
        unused_expect_consumers(q);
        q->unused.declared_ns = now_ns(q); /* The predecessor may have seen a declaration. */
    }
}

void unused_note_new_consumer(struct served_queue *q)
{
    q->unused.declared_ns = 0;
}

void unused_note_consumer_end(struct served_queue *q, bool is_lost)
{
    const struct queue_engine_host *host = q->leader->replica->host;
    unused_note_use(q);
    q->unused.cause_version = is_lost ? 0 : metadata_version(host->metadata(host->data));
    if (is_lost && q->unused.declared_ns != 0)
        keep_until(q, q->unused.declared_ns + REDECLARED_WAIT_MS * NS_PER_MS);
}

void unused_note_declaration(struct served_queue *q)
{
    if (unused_is_doomed(q) || is_unfenced(q))
        return;
    q->unused.declared_ns = now_ns(q);
    if (q->holders->consumers == 0) /* Like a new queue, it now waits for its first consumer. */
        served_queue_set_flag(q, QUEUE_HAD_CONSUMER, false);
}

bool unused_is_doomed(const struct served_queue *q)
{
    const struct queue_engine_host *host = q->leader->replica->host;
    return ((q->state->flags & QUEUE_DOOMED) != 0 || host->is_ending(host->data, q->id)) && !is_unfenced(q);
}

/* Returns the time from which the queue counts as unused, or UINT64_MAX. */
static uint64_t unused_from_ns(const struct served_queue *q)
{
    uint64_t from_ns = UINT64_MAX;
    if (q->holders->consumers > 0)
        return UINT64_MAX;
    if (q->settings.auto_delete && (q->state->flags & QUEUE_HAD_CONSUMER))
        from_ns = 0;
    else if (q->settings.expires_ms != QUEUE_NO_LIMIT &&
             (uint64_t)q->settings.expires_ms < UINT64_MAX / 2 / NS_PER_MS)
        from_ns = q->unused.used_ns + (uint64_t)q->settings.expires_ms * NS_PER_MS;
    return from_ns > q->unused.kept_until_ns ? from_ns : q->unused.kept_until_ns;
}

bool unused_is_undecided(const struct served_queue *q)
{
    return q->leader->is_active && !q->leader->has_current_settings && q->settings.auto_delete &&
           (q->state->flags & QUEUE_HAD_CONSUMER) && q->unused.cause_version != 0 &&
           unused_from_ns(q) <= now_ns(q) && !unused_is_doomed(q) && !is_unfenced(q);
}

static bool is_unused(struct served_queue *q)
{
    const struct queue_engine_host *host = q->leader->replica->host;
    if (!q->leader->is_active)
        return false;
    if (unused_from_ns(q) <= now_ns(q) && q->unused.cause_version == 0 && host->may_be_cut_off(host->data))
        unused_expect_consumers(q);
    uint64_t from_ns = unused_from_ns(q);
    if (from_ns > now_ns(q) && from_ns != UINT64_MAX)
        leader_wake_in(q->leader, from_ns - now_ns(q));
    return from_ns <= now_ns(q) && leader_may_discard(q->leader);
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
    if (q->holders->consumers > 0)
        return 0;
    return q->unused.kept_until_ns > now_ns(q) ? FLOTILLA__CHECK_FINDING__FINDING_EXPECTS_CONSUMERS
                                               : FLOTILLA__CHECK_FINDING__FINDING_VACANT;
}

bool unused_awaits_decision(const struct served_queue *q)
{
    return q->unused.since_ns != 0 && ends_with_consumers(q) && !is_unfenced(q) &&
           now_ns(q) - q->unused.since_ns < DECISION_WAIT_MS * NS_PER_MS;
}

/* The report of the last log to become unused succeeds, unless it meets a failure or an earlier attempt. */
static void report(struct served_queue *q)
{
    const struct queue_engine_host *host = q->leader->replica->host;
    if (q->unused.since_ns == 0)
        q->unused.since_ns = now_ns(q);
    if (now_ns(q) >= q->unused.next_report_ns) {
        uint64_t pause_ns = now_ns(q) - q->unused.since_ns + REPORT_PAUSE_MIN_MS * NS_PER_MS;
        q->unused.next_report_ns = now_ns(q) + min_u64(pause_ns, REPORT_PAUSE_MAX_MS * NS_PER_MS);
        host->delete_unused(host->data, q->id, q->unused.cause_version);
    }
    leader_wake_in(q->leader, q->unused.next_report_ns - now_ns(q));
}

void unused_check(struct served_queue *q)
{
    if ((q->state->flags & QUEUE_DOOMED) != 0) {
        if (q->leader->plan.committed >= q->unused.doomed_entry)
            report(q);
    } else if (!is_unused(q)) {
        q->unused.since_ns = q->unused.next_report_ns = 0;
    } else if (q->partitions > 1) {
        report(q);
    } else {
        served_queue_set_flag(q, QUEUE_DOOMED, true);
        q->unused.doomed_entry = plan_position(&q->leader->plan);
        q->leader->plan.is_urgent = true;
    }
}
