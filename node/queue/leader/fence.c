#include "node/queue/leader/fence.h"
#include "node/cluster/metadata/queues/removals.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/stats.h"
#include "node/queue/leader/unused.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum { LIFT_POLL_MS = 20 };

/* ---- checks ---- */

/* Concurrent deletions share a fence, and a late request cannot weaken it. The operation is added even if it
 * changes nothing, because only its commit proves that this replica still leads. */
static void set_fence(struct leader *l, uint64_t queue_id, struct fence fence, uint64_t *overdue_ns,
                      const Flotilla__QueueCheck *check)
{
    if (check->fence == 0)
        return;
    if ((int64_t)check->fence > fence.number) {
        fence.number = (int64_t)check->fence;
        *overdue_ns = 0;
    }
    fence.stops_appends |= check->stops_topic || l->log->is_private;
    plan_add(&l->plan, &(struct operation){OPERATION_FENCE, queue_id, .fence = fence});
    l->may_have_fences = true;
}

static bool has_detached_lease(const struct served_queue *q)
{
    /* Detached leases sort first. */
    const struct range *lease = range_set_first(&q->state->open, RANGES_BY_HOLDER);
    return lease != NULL && lease->holder.node_id == 0;
}

static void report_absence(const struct served_queue *q, struct output *o)
{
    const struct holder_id *absent = inactivity_awaited_consumer(q);
    if (absent == NULL || has_detached_lease(q))
        return;
    uint64_t absent_ms = (env_now_ns(q->leader->log->env) - q->inactivity.absent_since_ns) / NS_PER_MS;
    (void)output_add_holder(o, &(struct range){.holder = *absent, .time_ms = (int64_t)absent_ms}, false);
}

/* Returns true if the deleting node has seen a change of the settings or policies that this node lacks. */
static bool is_behind(const struct served_queue *q, const Flotilla__QueueCheck *check)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    return check->fence > metadata_lifted_fence(runtime->metadata(runtime->data), NULL, q->id) + 1;
}

static unsigned find_uses(struct served_queue *q)
{
    unsigned findings = unused_findings(q);
    if (inactivity_has_consumers(q) || has_detached_lease(q))
        findings |= FLOTILLA__CHECK_FINDING__FINDING_IN_USE;
    if (q->is_inbox || !served_queue_is_subscribed(q))
        findings |= FLOTILLA__CHECK_FINDING__FINDING_UNSUBSCRIBED;
    return findings;
}

struct output *fence_check_queue(struct served_queue *q, const struct recipient *from,
                                 const Flotilla__QueueCheck *check, bool may_wait)
{
    if (is_behind(q, check)) {
        leader_wake_in(q->leader, LIFT_POLL_MS * NS_PER_MS);
        return NULL;
    }
    struct queue_stats stats;
    stats_collect(q, &stats);
    if (env_sabotaged(q->leader->log->env, SABOTAGE_REMOVAL_IGNORES_LEASES))
        stats.in_flight = 0;
    uint64_t counted = stats.ready + stats.in_flight + stats.delayed + stats.moving;
    /* The counts can trail the log, so only a queue that has taken up every record is empty. */
    uint64_t uncounted = served_queue_undecided(q) + (counted == 0 ? served_queue_backlog(q) : 0);
    if (may_wait && counted == 0 && uncounted > 0)
        return NULL;
    /* Without current settings, the findings would refute the rule and let a consumer revive the queue. */
    if (inactivity_of(q) == INACTIVITY_ABANDONED && q->partitions > 1 && !leader_may_discard(q->leader))
        return NULL;
    set_fence(q->leader, q->id, q->state->fence, &q->fence_overdue_ns, check);
    struct output *o = output_create(from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->stats = memory_dup(&stats, sizeof stats);
    if (stats.moving == 0 && inactivity_awaits_moves(q)) /* The next one is still being read. */
        o->stats->moving = 1;
    o->result.count = counted + uncounted;
    o->result.findings = find_uses(q);
    report_absence(q, o);
    if (uncounted > 0 || (stats.is_estimate && counted > 0))
        o->result.findings |= FLOTILLA__CHECK_FINDING__FINDING_ESTIMATE;
    return o;
}

void fence_check_topic(struct leader *l, const struct recipient *from, const Flotilla__QueueCheck *check)
{
    const struct queue_log *log = l->log;
    int64_t start = log->ops->start_offset(log), end = max_i64(start, leader_log_end(l));
    set_fence(l, 0, l->plan.ahead.topic_fence, &l->fence_overdue_ns, check);
    struct output *o = output_create(from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->result.count = (uint64_t)queue_log_distance(log, start, end);
    if (log->has_removals && start < end)
        o->result.count -= log->ops->count_removed(log, start, end);
    if (log->has_holes && o->result.count > 0)
        o->result.findings = FLOTILLA__CHECK_FINDING__FINDING_ESTIMATE;
    outputs_push(&l->outputs, o);
    leader_wake(l);
}

/* ---- enforcing ---- */

/* A kind of frame is a use unless it is listed here, so a new kind cannot pass a fence by accident. */
static bool is_use(const Flotilla__QueueFrame *frame)
{
    switch (frame->body_case) {
    case FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE:
        return frame->describe->counts_as_use || frame->describe->is_declaration;
    case FLOTILLA__QUEUE_FRAME__BODY_SETTLE_DETACHED:
        return frame->settle_detached->position == NULL;
    case FLOTILLA__QUEUE_FRAME__BODY_CHECK:
    case FLOTILLA__QUEUE_FRAME__BODY_CREDIT:
    case FLOTILLA__QUEUE_FRAME__BODY_WAIT:
    case FLOTILLA__QUEUE_FRAME__BODY_DECLINE:
    case FLOTILLA__QUEUE_FRAME__BODY_SETTLE:
    case FLOTILLA__QUEUE_FRAME__BODY_CANCEL:
    case FLOTILLA__QUEUE_FRAME__BODY_DETACH:
    case FLOTILLA__QUEUE_FRAME__BODY_PURGE:
    case FLOTILLA__QUEUE_FRAME__BODY_SCAN:
        return false;
    default:
        return true;
    }
}

static bool is_doomed(const struct served_queue *q)
{
    return (q->state->flags & QUEUE_DOOMED) != 0 && unused_is_doomed(q);
}

static bool announces_consumer(const Flotilla__QueueFrame *frame)
{
    return (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_ATTACH && frame->attach->is_consumer) ||
           (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE && frame->describe->is_declaration);
}

static int admit_unfenced(struct served_queue *q, const Flotilla__QueueFrame *frame)
{
    if (!announces_consumer(frame))
        return unused_admit_receive(q);
    bool is_declaration = frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE;
    /* A declaration waits instead, because it would delete the queue after this error. */
    if (!is_declaration && unused_admit_receive(q) == ERR_UNKNOWN_QUEUE)
        return ERR_UNKNOWN_QUEUE;
    return unused_admit_consumer(q, is_declaration) ? 0 : ERR_QUEUE_LOADING;
}

int fence_admit(struct served_queue *q, const Flotilla__QueueFrame *frame)
{
    if (!is_use(frame))
        return 0;
    if (is_doomed(q))
        return ERR_UNKNOWN_QUEUE;
    /* A standby cannot lift a fence that it has restored, and deletes nothing. */
    if (q->state->fence.number == 0 || !q->leader->is_primary)
        return admit_unfenced(q, frame);
    inactivity_note_use(q); /* A client that waits for the fence is not inactive. */
    if (announces_consumer(frame))
        inactivity_note_absence(q);
    return ERR_QUEUE_LOADING;
}

bool fence_stops_appends(const struct leader *l)
{
    const struct queue_table *t = &l->plan.ahead;
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    /* The fences end with the deletion, before the replica closes. */
    if (metadata_queue_log_was_deleted(runtime->metadata(runtime->data), l->log->id))
        return true;
    for (size_t i = 0; l->may_have_fences && i < t->queues.count; i++)
        if (((const struct queue_state *)t->queues.items[i])->fence.stops_appends)
            return true;
    return t->topic_fence.number != 0 ||
           (l->log->is_private && l->queues.count > 0 && is_doomed(l->queues.items[0]));
}

/* ---- lifting ---- */

static bool is_lifted(const struct leader *l, uint64_t queue_id, struct fence fence)
{
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    const struct metadata *m = runtime->metadata(runtime->data);
    const struct partition_meta *partition;
    if (queue_id != 0)
        return metadata_lifted_fence(m, NULL, queue_id) >= (uint64_t)fence.number ||
               runtime->queue_was_deleted(runtime->data, queue_id);
    const struct topic_meta *topic = metadata_topic_by_group(m, l->log->id, &partition);
    return topic != NULL && topic->lifted_fence >= (uint64_t)fence.number;
}

/* `overdue_ns` is NULL for a queue that this node does not know yet. */
static void review(struct leader *l, uint64_t queue_id, struct fence fence, uint64_t *overdue_ns)
{
    const struct queue_engine_runtime *runtime = l->replica->runtime;
    uint64_t now_ns = env_now_ns(l->log->env);
    if (fence.number == 0)
        return;
    if (is_lifted(l, queue_id, fence)) {
        plan_add(&l->plan, &(struct operation){OPERATION_FENCE, queue_id, .fence = {0}});
        return;
    }
    l->may_have_fences = true;
    leader_wake_in(l, LIFT_POLL_MS * NS_PER_MS);
    if (overdue_ns == NULL || now_ns < *overdue_ns)
        return;
    if (*overdue_ns != 0)
        runtime->lift_fence(runtime->data, l->log->id, queue_id, (uint64_t)fence.number);
    *overdue_ns = now_ns + FENCE_MS * NS_PER_MS;
}

void fences_plan(struct leader *l)
{
    const struct queue_table *t = &l->plan.ahead;
    if (!l->may_have_fences)
        return;
    l->may_have_fences = false;
    review(l, 0, t->topic_fence, &l->fence_overdue_ns);
    for (size_t i = 0; i < t->queues.count; i++) {
        const struct queue_state *state = t->queues.items[i];
        struct served_queue *q = leader_find_queue(l, state->id);
        review(l, state->id, state->fence, q != NULL ? &q->fence_overdue_ns : NULL);
    }
}
