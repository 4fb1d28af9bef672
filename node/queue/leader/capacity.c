/* Limits the replicated state of queues (decision 31).
 *
 * The queues of a core share one pool of ranges, and those of a log share another. A queue may grow while it
 * is smaller than a multiple of what remains free, so it always leaves something for the others (Choudhury
 * and Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches", 1998). Only leaders apply
 * the limits. A successor with less memory keeps the state, and opens no messages until enough are settled.
 */
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/served_queue.h"
#include "proto/util/units.h"

enum {
    FREE_MULTIPLE = 4,
    ASSURED_MESSAGES = 1024, /* A queue may open this many, however full the pools are. */
};

/* The ranges in each pool, plus those that the queue must leave free. */
struct pool_usage {
    uint64_t core, log;
};

/* The owner's other queues count half, so that many queues gain little over one. */
static uint64_t left_for_other_users(const struct fair_hold *ranges)
{
    return (fair_hold_user_total(ranges) - ranges->amount) / (2 * FREE_MULTIPLE);
}

static struct pool_usage usage_of(const struct served_queue *q)
{
    const struct queue_replica *r = q->leader->replica;
    const uint64_t log =
        queue_table_ranges(&q->leader->plan.ahead) + queue_state_ranges(q->state) / FREE_MULTIPLE;
    return (struct pool_usage){*r->runtime->ranges - r->counted_ranges + log +
                                   left_for_other_users(&q->core_ranges),
                               log + left_for_other_users(&q->log_ranges)};
}

static uint64_t left_of(uint64_t limit, uint64_t used)
{
    return limit - min_u64(limit, used);
}

/* Returns what the queue may add within the pools' limits divided by `divisor`. */
static uint64_t free_ranges(const struct served_queue *q, unsigned divisor)
{
    const struct env *env = q->leader->log->env;
    const struct pool_usage used = usage_of(q);
    return min_u64(left_of(limit_value(env, LIMIT_OPEN_RANGES) / divisor, used.core),
                   left_of(limit_value(env, LIMIT_PARTITION_RANGES) / divisor, used.log));
}

uint64_t open_messages_limit(const struct env *env)
{
    const uint64_t ranges =
        min_u64(limit_value(env, LIMIT_OPEN_RANGES), limit_value(env, LIMIT_PARTITION_RANGES));
    return env_threshold(env, THRESHOLD_OPEN_MESSAGES, MESSAGES_PER_RANGE * ranges, 32);
}

uint64_t assured_messages(const struct env *env)
{
    return min_u64(ASSURED_MESSAGES, max_u64(open_messages_limit(env) / 2, 32));
}

bool served_queue_pool_is_half_full(const struct served_queue *q)
{
    return free_ranges(q, 2) == 0;
}

/* The search for a free key opens the blocked messages on its way, so any backlog with few keys would fill
 * the pools. It has its own limit, and stops when they are half full. */
static uint64_t blocked_usage(const struct served_queue *q)
{
    const struct env *env = q->leader->log->env;
    const uint64_t ready = q->settings.ordered_by_key ? q->state->open.messages_in[MESSAGE_READY] : 0;
    return ready >= ASSURED_MESSAGES && served_queue_pool_is_half_full(q)
               ? limit_value(env, LIMIT_BLOCKED_MESSAGES)
               : ready;
}

bool served_queue_is_at_blocked_limit(const struct served_queue *q)
{
    return blocked_usage(q) >= limit_value(q->leader->log->env, LIMIT_BLOCKED_MESSAGES);
}

/* Dead letters that cannot share their ranges reach the limit early, while the consumers still have half of
 * the pools. */
static uint64_t waiting_usage(const struct served_queue *q)
{
    const struct env *env = q->leader->log->env;
    const uint64_t waiting = q->state->open.waiting;
    const bool lacks_memory = (waiting >= assured_messages(env) && served_queue_pool_is_half_full(q)) ||
                              (waiting > 0 && mover_is_at_run_limit(q->leader->replica->mover));
    return lacks_memory ? max_u64(waiting, limit_value(env, LIMIT_WAITING_DEAD_LETTERS)) : waiting;
}

bool served_queue_is_at_waiting_limit(const struct served_queue *q)
{
    const struct env *env = q->leader->log->env;
    return waiting_usage(q) >= limit_value(env, LIMIT_WAITING_DEAD_LETTERS) &&
           !env_sabotaged(env, SABOTAGE_WAITING_COPIES_UNLIMITED);
}

uint64_t served_queue_capacity(const struct served_queue *q)
{
    struct env *env = q->leader->log->env;
    /* Waiting dead letters have their own limit, and take from the consumers only the ranges that they use.
     */
    const uint64_t open = q->state->open.messages, waiting = q->state->open.waiting;
    const uint64_t assured = assured_messages(env) + min_u64(waiting, assured_messages(env));
    const uint64_t capacity = min_u64(max_u64(free_ranges(q, 1), left_of(assured, open)),
                                      left_of(open_messages_limit(env), open - waiting));
    if (capacity > 0 && !served_queue_is_at_blocked_limit(q))
        return capacity;
    env_threshold_exceeded(env, THRESHOLD_OPEN_MESSAGES);
    return 0;
}

uint64_t skipped_ranges_limit(const struct served_queue *q)
{
    return limit_value(q->leader->log->env, LIMIT_SKIPPED_RANGES);
}

bool served_queue_table_is_full(const struct served_queue *q)
{
    return queue_table_ranges(&q->leader->plan.ahead) >=
           limit_value(q->leader->log->env, LIMIT_PARTITION_RANGES);
}

static void report(struct served_queue *q, enum limit_id id, uint64_t used)
{
    limit_report(q->leader->log->env, id, q, used);
    if (used >= limit_value(q->leader->log->env, id))
        limit_reached(q->leader->log->env, id);
}

void served_queue_withdraw_usage(struct served_queue *q)
{
    static const enum limit_id ids[] = {LIMIT_OPEN_RANGES, LIMIT_PARTITION_RANGES, LIMIT_BLOCKED_MESSAGES,
                                        LIMIT_SKIPPED_RANGES, LIMIT_WAITING_DEAD_LETTERS};
    for (size_t i = 0; q->reports_usage && i < sizeof ids / sizeof ids[0]; i++)
        report(q, ids[i], 0);
    q->reports_usage = false;
}

void served_queue_report_usage(struct served_queue *q)
{
    fair_hold_set(&q->core_ranges, queue_state_ranges(q->state));
    fair_hold_set(&q->log_ranges, q->core_ranges.amount);
    const bool is_full = served_queue_capacity(q) == 0;
    if (!is_full && q->state->open.waiting == 0 &&
        q->state->open.messages + q->state->skipped.count < assured_messages(q->leader->log->env) / 2) {
        served_queue_withdraw_usage(q);
        return;
    }
    q->reports_usage = true;
    report(q, LIMIT_OPEN_RANGES, usage_of(q).core);
    report(q, LIMIT_PARTITION_RANGES, usage_of(q).log);
    report(q, LIMIT_BLOCKED_MESSAGES, blocked_usage(q));
    report(q, LIMIT_SKIPPED_RANGES, q->state->skipped.count);
    if (q->leader->log->is_private) /* The publishers of a topic do not wait for one of its queues. */
        report(q, LIMIT_WAITING_DEAD_LETTERS, waiting_usage(q));
    if (is_full ||
        served_queue_pool_is_half_full(q)) /* Other logs free their ranges without an event here. */
        leader_wake_in(q->leader, NS_PER_S);
}
