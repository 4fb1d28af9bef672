#include "node/queue/leader/replay.h"
#include "node/env/sabotage.h"
#include "proto/util/units.h"

enum {
    GAP_IGNORED_MS = 1, /* As in NATS. */
    LATE_MS = 100,      /* A lease that comes this much after its time has waited for the client. */
};

void replay_start(struct served_queue *q, const struct queue_meta *meta)
{
    q->replay.is_active = (meta->management.rules & RULE_KEEPS_ORIGINAL_PACE) != 0 && !q->is_inbox;
    q->replay.end = served_queue_end(q);
}

static uint64_t due_ns(const struct served_queue *q, const struct run *run)
{
    int64_t gap_ms = max_i64(run->record.facts.timestamp_ms, 0) - q->replay.timestamp_ms;
    if (q->replay.timestamp_ms == 0 || gap_ms <= GAP_IGNORED_MS)
        return q->replay.leased_ns;
    return q->replay.leased_ns + min_u64((uint64_t)gap_ms, INT64_MAX / 2 / NS_PER_MS) * NS_PER_MS;
}

bool replay_allows(struct served_queue *q, const struct run *run)
{
    if (!q->replay.is_active || run->is_open)
        return true;
    uint64_t now_ns = env_now_ns(q->leader->log->env);
    if (due_ns(q, run) <= now_ns || env_sabotaged(q->leader->log->env, SABOTAGE_PACE_IGNORED))
        return true;
    leader_wake_in(q->leader, due_ns(q, run) - now_ns);
    return false;
}

void replay_note_lease(struct served_queue *q, const struct run *run)
{
    if (!q->replay.is_active || run->is_open)
        return;
    uint64_t now_ns = env_now_ns(q->leader->log->env);
    /* A client that pauses would otherwise fall further and further behind the new messages. */
    if (run->range.end >= q->replay.end && now_ns > due_ns(q, run) + LATE_MS * NS_PER_MS)
        q->replay.is_active = false;
    q->replay.timestamp_ms = max_i64(run->record.facts.timestamp_ms, 0);
    q->replay.leased_ns = now_ns;
}

void replay_check_end(struct served_queue *q)
{
    if (q->replay.is_active && queue_state_lowest_cursor(q->state) >= served_queue_end(q))
        q->replay.is_active = false;
}
