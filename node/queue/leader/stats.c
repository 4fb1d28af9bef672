#include "node/queue/leader/stats.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/dispatch.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/search.h"
#include "node/queue/leader/timer.h"
#include "node/queue/leader/totals.h"

/* Returns the part of the backlog that is not due. The side index also has the records that a filter
 * excludes. */
static uint64_t count_delayed(struct served_queue *q, uint64_t backlog)
{
    if (q->settings.counts_backlog)
        backlog -= min_u64(backlog, limits_counted_ready(q) - q->state->open.messages_in[MESSAGE_READY]);
    return min_u64(timer_count_delayed(q), backlog);
}

uint64_t stats_ready(struct served_queue *q)
{
    uint64_t backlog = totals_backlog(q, q->settings.counts_backlog).messages;
    return backlog - count_delayed(q, backlog) + q->state->open.messages_in[MESSAGE_READY];
}

uint64_t stats_delivered(const struct served_queue *q)
{
    uint64_t leased = q->state->totals[TOTAL_LEASED], unsent = q->state->totals[TOTAL_UNSENT];
    return leased > unsent ? leased - unsent : 0;
}

/* `pending` is the first delivered message that is not settled, and `unsent_from` the first of the
 * undelivered ones at the end of the open ranges. */
static void set_sequences(const struct served_queue *q, const struct range *pending, int64_t unsent_from,
                          struct queue_stats *stats)
{
    const struct queue_state *s = q->state;
    bool has_mark = s->marks.delivered_end > 0 || stats->delivered == 0;
    stats->delivered_end = min_i64(unsent_from, has_mark ? max_i64(s->floor, s->marks.delivered_end)
                                                         : queue_state_lowest_cursor(s));
    stats->settled_end = pending != NULL ? pending->first : stats->delivered_end;
    stats->settled_deliveries = stats->delivered;
    if (pending != NULL)
        stats->settled_deliveries =
            max_u64(1, min_u64(stats->delivered, pending->sequence_base + (uint64_t)pending->first)) - 1;
}

void stats_count_attempts(const struct served_queue *q, struct queue_stats *stats)
{
    const struct range_set *open = &q->state->open;
    const struct range *last = range_set_last_delivered(open);
    const struct range *unsent = range_set_from(open, last != NULL ? last->end : 0);
    stats->attempted = open->attempted;
    stats->returned = open->returned;
    stats->redelivered = open->redelivered;
    set_sequences(q, range_set_first_in(open, ~(1u << MESSAGE_MOVING), true),
                  unsent != NULL ? unsent->first : INT64_MAX, stats);
}

/* Returns the time since which the oldest message is ready or in flight, or INT64_MAX. */
static int64_t oldest_since_ms(struct served_queue *q)
{
    const struct queue_state *s = q->state;
    int64_t since_ms = INT64_MAX;
    for (unsigned level = 0; level < s->levels; level++)
        if (q->heads[level].cursor.offset == s->next[level])
            since_ms = min_i64(since_ms, q->heads[level].cursor.since_ms);
    const struct range *r = range_set_first_in(&s->open, 1u << MESSAGE_READY | 1u << MESSAGE_LEASED, false);
    if (r == NULL)
        return since_ms;
    struct cached_record record;
    if (q->oldest_open.offset != r->first && served_queue_read(q, r->first, &record) == READ_DONE)
        q->oldest_open = head_of(&record);
    return q->oldest_open.offset == r->first ? min_i64(since_ms, q->oldest_open.since_ms) : since_ms;
}

/* Bytes that are not printable ASCII become dots. */
static void name_hot_key(struct served_queue *q, char *name, size_t size)
{
    const struct range *r = range_set_hottest(&q->state->open);
    struct cached_record cached;
    if (r == NULL || served_queue_read(q, r->first, &cached) != READ_DONE)
        return;
    struct record record;
    record_cache_decode(q->leader->records, &cached, &record);
    for (size_t i = 0; i < record.key_size && i + 1 < size; i++)
        name[i] = record.key[i] >= ' ' && record.key[i] <= '~' ? (char)record.key[i] : '.';
}

enum { MOVE_BLOCKED_MS = 10000, CHECKED_LEASES_MAX = 64 };

/* Only the age of a departure decides, so a cause that the mover cannot name is reported too. A message that
 * cannot move becomes the first once the others have left. */
static enum queue_obstacle find_blocked_move(const struct served_queue *q, uint64_t *target_queue_id)
{
    const struct range *r =
        range_set_seek(&q->state->open, RANGES_MOVING, &(struct range){.is_waiting = true});
    if (r == NULL)
        r = range_set_first(&q->state->open, RANGES_MOVING);
    if (r == NULL || !q->leader->is_primary || q->leader->now_ms - r->time_ms < MOVE_BLOCKED_MS)
        return OBSTACLE_NONE;
    return mover_obstacle(q->leader->replica->mover, q->id, r->first, target_queue_id);
}

/* Returns true if one of the holder's first leases blocks the next message of its key. */
static bool blocks_key(const struct served_queue *q, const struct holder *h)
{
    const struct range *r = leases_of(q, &h->id, 0);
    for (unsigned i = 0; r != NULL && i < CHECKED_LEASES_MAX; i++, r = leases_of(q, &h->id, r->end)) {
        const struct range *next =
            r->key_hash != 0 ? range_set_next(&q->state->open, RANGES_BY_KEY, r) : NULL;
        if (next != NULL && next->key_hash == r->key_hash && next->state == MESSAGE_READY)
            return true;
    }
    return false;
}

static enum queue_obstacle limit_of(const struct served_queue *q, const struct holder *h)
{
    if (h->transaction_pause == FLOTILLA__TRANSACTION_PAUSE__PAUSE_AT_PREFETCH)
        return OBSTACLE_PREFETCH;
    if (h->transaction_pause == FLOTILLA__TRANSACTION_PAUSE__PAUSE_NONE || leases_of(q, &h->id, 0) == NULL)
        return OBSTACLE_NONE;
    if (!dispatch_may_add_lease(q))
        return OBSTACLE_MAX_IN_FLIGHT;
    if (served_queue_capacity(q) == 0)
        return OBSTACLE_OPEN_MESSAGES;
    return blocks_key(q, h) ? OBSTACLE_KEY_ORDER : OBSTACLE_NONE;
}

static enum queue_obstacle find_stuck_transaction(const struct served_queue *q)
{
    const struct holders *hs = q->holders;
    enum queue_obstacle limit = OBSTACLE_NONE;
    for (size_t i = 0; hs->had_transaction_pause && limit == OBSTACLE_NONE && i < hs->all.count; i++)
        limit = limit_of(q, hs->all.items[i]);
    return limit;
}

static struct queue_obstacles find_obstacles(const struct served_queue *q, uint64_t ready)
{
    struct queue_obstacles found = {.transaction = ready > 0 ? find_stuck_transaction(q) : OBSTACLE_NONE};
    found.move = find_blocked_move(q, &found.target_queue_id);
    return found;
}

void stats_collect(struct served_queue *q, struct queue_stats *stats)
{
    const struct queue_state *s = q->state;
    const bool omits_removals =
        sm_is(&q->life, SERVED_DORMANT) && q->seen_removals != q->leader->planned_removals;
    const struct message_count backlog = totals_backlog(q, q->settings.counts_backlog);
    /* The count skips holes, and their messages enter the totals only when the cursor passes them. */
    const bool omits_compacted = q->settings.counts_backlog && totals_is_behind_compaction(q);
    const uint64_t *removed = &s->totals[TOTAL_REMOVED];
    uint64_t delayed_backlog = count_delayed(q, backlog.messages);
    int64_t since_ms = oldest_since_ms(q);
    uint64_t age_ms =
        since_ms > 0 && since_ms < q->leader->now_ms ? (uint64_t)(q->leader->now_ms - since_ms) : 0;
    int64_t next = queue_state_lowest_cursor(s);
    uint64_t redriven = s->totals[TOTAL_REDRIVEN], undeliverable = s->totals[TOTAL_UNDELIVERABLE];
    *stats = (struct queue_stats){
        .ready = backlog.messages - delayed_backlog + s->open.messages_in[MESSAGE_READY],
        .in_flight = s->open.messages_in[MESSAGE_LEASED],
        .delayed = delayed_backlog + s->open.messages_in[MESSAGE_DELAYED],
        .moving = s->open.messages_in[MESSAGE_MOVING],
        .waiting = s->open.waiting,
        .is_estimate = backlog.is_estimate || omits_removals || timer_count_is_partial(q),
        .oldest_age_ms = age_ms,
        .consumers = inactivity_count_consumers(q) + (uint32_t)q->line->receives_with_room,
        .published = queue_state_arrivals(s) + backlog.messages,
        .has_estimated_totals = s->totals[TOTAL_ESTIMATED] > 0 || omits_compacted || omits_removals,
        .acknowledged = s->totals[TOTAL_ACKNOWLEDGED],
        .retried = s->totals[TOTAL_RETRIED],
        .duplicates = s->totals[TOTAL_DUPLICATES],
        .dead_lettered = s->totals[TOTAL_DEAD_LETTERED],
        .inherited_dead_lettered = q->inherited_dead_lettered,
        .expired = s->totals[TOTAL_EXPIRED],
        .dropped = queue_sum_removed(removed, QUEUE_GROUP_DROPPED),
        .purged = queue_sum_removed(removed, QUEUE_GROUP_PURGED),
        .lost = queue_sum_removed(removed, QUEUE_GROUP_LOST),
        .delivered = stats_delivered(q),
        .redriven = redriven > undeliverable ? redriven - undeliverable : 0,
        .position = {queue_state_next_unsettled(s, 0), next, max_i64(next, served_queue_end(q))},
        .is_state_full = served_queue_capacity(q) == 0 || !backlog_may_skip(q) || searches_are_at_limit(q),
    };
    memcpy(stats->removed, removed, sizeof stats->removed);
    const struct queue_log *log = q->leader->log;
    stats->awaits_bucket = since_ms == INT64_MAX && stats->ready > 0 && log->ops->is_remote != NULL &&
                           log->ops->is_remote(log, queue_state_next_unsettled(s, 0));
    if (stats->is_state_full)
        name_hot_key(q, stats->hot_key, sizeof(stats->hot_key));
    stats->obstacles = find_obstacles(q, stats->ready);
}
