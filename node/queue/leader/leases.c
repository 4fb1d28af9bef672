#include "node/queue/leader/leases.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/dispatch.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/ranks.h"
#include "node/queue/leader/recorder.h"
#include "node/queue/leader/retention.h"
#include "node/queue/leader/timer.h"
#include "node/queue/leader/timings.h"
#include "node/queue/leader/totals.h"
#include "proto/queue/attempts.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DELAY_FROM_SETTINGS = -1 };
/* After its last visibility timeout, a message departs when a consumer reaches it, or after this time. */
enum { GRACE_MS = 10000 };
/* In a queue with this many ranges, groups of adjacent messages share their jitter and thus one range. */
enum { CROWDED_RANGES = 8192, JITTER_GROUP = 64 };

static bool is_detached(const struct range *r)
{
    return r->state == MESSAGE_LEASED && r->holder.node_id == 0 && r->prepared_by == 0;
}

/* Returns the size to which the text is truncated, without splitting a UTF-8 sequence. */
static uint32_t error_size(const char *error)
{
    size_t size = strnlen(error, MESSAGE_ERROR_MAX);
    while (size > 0 && ((unsigned char)error[size] & 0xc0) == 0x80)
        size--;
    return (uint32_t)size;
}

bool leases_drops_dead(const struct served_queue *q, enum death_reason reason)
{
    return q->leader->has_current_settings && queue_drops_dead(&q->settings, reason) &&
           !queue_advises_dead(q->profile.rules, reason);
}

void leases_dead_letter(struct served_queue *q, const struct range *range, enum death_reason reason,
                        const char *error)
{
    if (leases_drops_dead(q, reason)) {
        retention_note_dead(q, range, reason);
        totals_remove(q, range->first, range->end, totals_rule_of_death(reason));
        return;
    }
    struct range moving = range_in_state(range, range->first, range->end, MESSAGE_MOVING);
    moving.holder = range->holder;
    moving.reason = (uint8_t)reason;
    moving.time_ms = q->leader->now_ms;
    if (error != NULL && q->state->open.detail_bytes < DETAIL_BYTES_MAX) {
        moving.detail = error;
        moving.detail_size = error_size(error);
    }
    PLAN(q, OPERATION_PUT, .range = moving);
}

/* ---- returning messages ---- */

/* `attempt` is 1 for the first back-off. */
static int64_t backoff_ms(const struct queue_settings *s, uint32_t attempt)
{
    if (s->backoff == BACKOFF_EXPONENTIAL)
        return (int64_t)backoff_delay((uint64_t)s->backoff_min_ms, (uint64_t)s->backoff_max_ms,
                                      max_u64(attempt, 1) - 1);
    int64_t delay_ms;
    if (__builtin_mul_overflow(s->backoff_min_ms, (int64_t)attempt, &delay_ms))
        return s->backoff_max_ms;
    return min_i64(delay_ms, s->backoff_max_ms);
}

/* Takes back the delivery of a ready range. It keeps its turn, which for a new message follows the
 * redeliveries. */
static void put_back_unsent(struct served_queue *q, struct range range)
{
    timings_note_unsent(q, &range);
    recorder_note_return(q, &range, MESSAGE_UNSENT);
    range.deliveries--;
    if (range.deliveries == 0) {
        if (served_queue_has(q, RULE_REDELIVERS_IN_ORDER))
            range.rank = RANK_UNSENT;
        range.sequence_base = 0;
        if (range.holder.node_id ==
            0) /* Its receive was gone, so a lifetime of 0 lets it try another waiter. */
            q->fresh_end = min_i64(q->fresh_end, range.first);
    }
    served_queue_count_deliveries(q, TOTAL_UNSENT, range_count(&range));
    if (env_sabotaged(q->leader->log->env, SABOTAGE_KEY_FREED_ON_RETRY))
        range.key_hash = 0;
    PLAN(q, OPERATION_PUT, .range = range);
}

static void make_delayed(struct served_queue *q, struct range *range, int64_t delay_ms)
{
    range->state = MESSAGE_DELAYED;
    range->rank = 0;
    range->duration_ms = delay_ms;
    range->time_ms = time_after(q->leader->now_ms, delay_ms);
    leader_wake_at(q->leader, range->time_ms);
}

static void put_back(struct served_queue *q, struct range range, int64_t delay_ms)
{
    if (delay_ms <= 0)
        range.rank = ranks_next(q, &range);
    else
        make_delayed(q, &range, delay_ms);
    if (env_sabotaged(q->leader->log->env, SABOTAGE_KEY_FREED_ON_RETRY))
        range.key_hash = 0;
    PLAN(q, OPERATION_PUT, .range = range);
}

/* Gives the range the back-off of the preceding message of its group, if that ends within the same interval.
 * Returns false otherwise. */
static bool join_group(struct served_queue *q, struct range range, int64_t min_ms, int64_t max_ms)
{
    const struct range *before = range_set_at(&q->state->open, range.first - 1);
    if (range.first % JITTER_GROUP == 0 || before == NULL || before->state != MESSAGE_DELAYED ||
        before->time_ms - q->leader->now_ms < min_ms || before->time_ms - q->leader->now_ms > max_ms)
        return false;
    range.state = MESSAGE_DELAYED;
    range.rank = 0;
    range.time_ms = before->time_ms;
    range.duration_ms = before->duration_ms;
    PLAN(q, OPERATION_PUT, .range = range);
    return true;
}

/* Each message gets its own jitter, so that messages which failed together are not retried together. */
static void back_off(struct served_queue *q, struct range range, uint32_t attempt)
{
    int64_t delay_ms = backoff_ms(&q->settings, attempt);
    uint64_t spread_ms = (uint64_t)delay_ms * q->settings.jitter_percent / 100;
    if (spread_ms == 0) {
        put_back(q, range, delay_ms);
        return;
    }
    for (int64_t end = range.end; range.first < end; range.first = range.end) {
        bool is_crowded = q->state->open.count >= CROWDED_RANGES;
        range.end = is_crowded ? min_i64(end, (range.first | (JITTER_GROUP - 1)) + 1) : range.first + 1;
        if (!is_crowded || !join_group(q, range, delay_ms - (int64_t)spread_ms, delay_ms))
            put_back(q, range, delay_ms - (int64_t)(env_random(q->leader->log->env) % (spread_ms + 1)));
        plan_checkpoint(&q->leader->plan);
    }
}

/* Makes a ready range available again, after `delay_ms` or the back-off for the event. */
static void requeue(struct served_queue *q, struct range range, int64_t delay_ms, enum queue_backoff_on event)
{
    enum queue_backoff_on on = q->settings.backoff_on;
    if (delay_ms < 0 && delay_ms != RELEASE_WITHOUT_DELAY && (on == event || on == BACKOFF_ON_ALL))
        back_off(q, range, event == BACKOFF_ON_FAILED ? range.failures : range.deliveries);
    else
        put_back(q, range, delay_ms);
}

/* Dead-letters a ready range that a consumer has rejected or failed on. The part that the breaker stops stays
 * ready, so messages in flight survive a broken consumer. */
static void give_up(struct served_queue *q, struct range range, enum death_reason reason, const char *error)
{
    struct range dead = range;
    dead.end = range.first + (int64_t)holders_note_dead(q, range_count(&range));
    range.first = dead.end;
    if (dead.first < dead.end)
        leases_dead_letter(q, &dead, reason, error);
    if (range.first < range.end) {
        PLAN(q, OPERATION_COUNT, .count = {TOTAL_RETRIED, (int64_t)range_count(&range)});
        put_back(q, range, 0);
    }
}

static bool is_exhausted(const struct served_queue *q, int64_t failures)
{
    return q->settings.max_attempts != QUEUE_NO_LIMIT && failures >= q->settings.max_attempts;
}

/* A long text loses its middle, because a stack trace has its cause at either end. */
static void note_failure(struct served_queue *q, const char *error)
{
    if (q->last_failure == NULL)
        q->last_failure = memory_alloc(sizeof *q->last_failure);
    struct queue_failure *f = q->last_failure;
    const size_t size = strlen(error), half = (sizeof f->error - sizeof " ... ") / 2;
    f->time_ms = q->leader->now_ms;
    if (size < sizeof f->error) {
        memcpy(f->error, error, size + 1);
        return;
    }
    const char *tail = error + size - half;
    while ((*tail & 0xc0) == 0x80) /* The rest of a UTF-8 character. */
        tail++;
    snprintf(f->error, sizeof f->error, "%.*s ... %s", (int)utf8_span(error, half), error, tail);
}

static void fail(struct served_queue *q, struct range range, int64_t delay_ms, const char *error,
                 bool is_reported)
{
    note_failure(q, error != NULL ? error : "");
    range.is_failure_reported = is_reported;
    range.failures += range.failures < UINT32_MAX;
    if (is_exhausted(q, range.failures)) {
        give_up(q, range, DEATH_DELIVERY_LIMIT, error);
        return;
    }
    PLAN(q, OPERATION_COUNT, .count = {TOTAL_RETRIED, (int64_t)range_count(&range)});
    requeue(q, range, delay_ms, BACKOFF_ON_FAILED);
}

/* Returns true if a retry shows that the holder's application has survived the message. */
static bool vouches_for_retries(const struct served_queue *q, const struct holder_id *id)
{
    const struct holder *h = holders_find(q, id);
    return h == NULL || !h->retries_unseen;
}

/* Returns a ready range from its lease, with the consequences that the profile has for this way. */
static void give_back(struct served_queue *q, struct range range, enum return_way way, int64_t delay_ms,
                      const char *error)
{
    if (way != RETURN_RELEASE || delay_ms != 0)
        ranks_choose_end(q, &range, way);
    if (way == RETURN_RELEASE || (way == RETURN_LOSS && q->profile.forgives_loss))
        requeue(q, range, delay_ms, BACKOFF_ON_RELEASED);
    else
        fail(q, range, delay_ms, error, way == RETURN_RETRY && vouches_for_retries(q, &range.holder));
}

const struct range *leases_of(const struct served_queue *q, const struct holder_id *holder, int64_t offset)
{
    const struct range *r = range_set_seek(&q->state->open, RANGES_BY_HOLDER,
                                           &(struct range){.holder = *holder, .first = offset});
    return r != NULL && holder_id_compare(&r->holder, holder) == 0 ? r : NULL;
}

void leases_abort(struct served_queue *q, const struct range *lease)
{
    recorder_note_failure(q, lease, FAILURE_ABORTED, NULL);
    const bool is_excused = attempt_may_be_uncounted(q->settings.max_attempts, lease->failures);
    give_back(q, range_in_state(lease, lease->first, lease->end, MESSAGE_READY),
              is_excused ? RETURN_RELEASE : RETURN_EXPIRY, 0, "the transaction was aborted");
}

/* A prepared lease stays until its marker, which then returns it to the queue instead of its holder. */
static void disown(struct served_queue *q, struct range prepared)
{
    prepared.holder = (struct holder_id){0};
    PLAN(q, OPERATION_PUT, .range = prepared);
}

struct revoked {
    uint64_t sequence;
    int64_t offset;
};

static int compare_revoked(const void *a, const void *b)
{
    const struct revoked *x = a, *y = b;
    if (x->sequence != y->sequence)
        return x->sequence < y->sequence ? -1 : 1;
    return (x->offset > y->offset) - (x->offset < y->offset);
}

/* The messages return in the order of their deliveries if the queue records that, and otherwise by offset. */
void leases_revoke(struct served_queue *q, const struct holder_id *holder)
{
    struct bytes list = {0};
    for (const struct range *r = leases_of(q, holder, 0); r != NULL; r = leases_of(q, holder, r->end))
        bytes_append(&list, &(struct revoked){r->sequence_base + (uint64_t)r->first, r->first},
                     sizeof(struct revoked));
    struct revoked *revoked = (struct revoked *)list.data;
    const size_t count = list.size / sizeof *revoked;
    if (count > 1)
        qsort(revoked, count, sizeof *revoked, compare_revoked);
    const struct range *r;
    for (size_t i = 0; i < count && (r = leases_of(q, holder, revoked[i].offset)) != NULL; i++) {
        if (r->prepared_by != 0) {
            disown(q, *r);
        } else {
            recorder_note_failure(q, r, FAILURE_DISCONNECTED, NULL);
            give_back(q, range_in_state(r, r->first, r->end, MESSAGE_READY), RETURN_LOSS, 0,
                      "the consumer disconnected");
        }
        plan_checkpoint(&q->leader->plan);
    }
    bytes_close(&list);
}

/* ---- time ---- */

void leases_limit_waits(struct served_queue *q)
{
    const struct range *r;
    for (int64_t offset = 0; (r = range_set_from(&q->state->open, offset)) != NULL;) {
        offset = r->end;
        int64_t latest_ms = time_after(q->leader->now_ms, r->duration_ms);
        if (is_detached(r) && env_sabotaged(q->leader->log->env, SABOTAGE_DETACHED_LEASE_REVOKED))
            latest_ms = q->leader->now_ms;
        bool is_timed = r->state == MESSAGE_LEASED || (r->state != MESSAGE_MOVING && r->duration_ms > 0);
        if (is_timed && r->prepared_by == 0 && r->time_ms > latest_ms) {
            struct range range = *r;
            range.time_ms = latest_ms;
            range.rank = range.state == MESSAGE_READY ? latest_ms : 0;
            PLAN(q, OPERATION_PUT, .range = range);
            plan_checkpoint(&q->leader->plan);
        }
    }
}

static void begin_grace(struct served_queue *q, struct range ready)
{
    ready.failures += ready.failures < UINT32_MAX;
    ready.is_failure_reported = false;
    ready.duration_ms = GRACE_MS;
    ready.rank = ready.time_ms = time_after(q->leader->now_ms, GRACE_MS);
    PLAN(q, OPERATION_PUT, .range = ready);
}

bool leases_end_grace(struct served_queue *q, int64_t offset)
{
    const struct range *r = range_set_at(&q->state->open, offset);
    if (r == NULL || r->state != MESSAGE_READY || !r->is_visibility || r->duration_ms == 0)
        return false;
    struct range ready = range_in_state(r, r->first, r->end, MESSAGE_READY);
    if (is_exhausted(q, ready.failures))
        give_up(q, ready, DEATH_DELIVERY_LIMIT, "the lease expired");
    else
        put_back(q, ready, 0);
    plan_checkpoint(&q->leader->plan);
    return true;
}

/* A breaker leaves exhausted messages ready on purpose. */
bool leases_end_exhausted(struct served_queue *q, int64_t offset)
{
    if (!served_queue_has(q, RULE_RECHECKS_ATTEMPTS) || q->settings.breaker_percent != QUEUE_NO_LIMIT)
        return false;
    const struct range *r = range_set_at(&q->state->open, offset);
    if (r == NULL || r->state != MESSAGE_READY || !is_exhausted(q, r->failures))
        return false;
    struct range ready = range_in_state(r, r->first, r->end, MESSAGE_READY);
    leases_dead_letter(q, &ready, DEATH_DELIVERY_LIMIT, "max-attempts was lowered");
    plan_checkpoint(&q->leader->plan);
    return true;
}

/* Returns a range whose lease or wait ends now. Otherwise it schedules the next end, and returns NULL. */
static const struct range *next_expired(struct served_queue *q)
{
    const struct range *r = range_set_first(&q->state->open, RANGES_BY_TIME);
    if (r == NULL || r->time_ms <= q->leader->now_ms)
        return r;
    leader_wake_at(q->leader, r->time_ms);
    return timer_is_bypassed(q) ? range_set_first_in(&q->state->open, 1u << MESSAGE_DELAYED, false) : NULL;
}

void leases_expire(struct served_queue *q)
{
    const struct range *r;
    while ((r = next_expired(q)) != NULL) {
        if (!served_queue_spend(q))
            return;
        struct range ready = range_in_state(r, r->first, r->end, MESSAGE_READY);
        struct holder_id holder = r->holder;
        ready.is_visibility = r->is_visibility;
        if (r->state == MESSAGE_LEASED)
            recorder_note_failure(q, r, FAILURE_LEASE_EXPIRED, NULL);
        if (r->state == MESSAGE_READY) {
            leases_end_grace(q, r->first);
        } else if (is_detached(r) && r->is_visibility && is_exhausted(q, (int64_t)r->failures + 1)) {
            begin_grace(q, ready);
        } else if (r->state == MESSAGE_LEASED) {
            give_back(q, ready, RETURN_EXPIRY, DELAY_FROM_SETTINGS, "the lease expired");
            holders_report_expiry(q, &holder, &ready);
        } else {
            ready.holder = holder;
            /* A delayed message that a relocation has opened keeps its place among those of the timer. */
            bool is_in_due_order = r->relocated_by != 0 && r->deliveries == 0 && !q->settings.ordered_by_key;
            ranks_choose_end(q, &ready, RETURN_WAIT);
            ready.rank = is_in_due_order ? r->time_ms : ranks_next(q, &ready);
            PLAN(q, OPERATION_PUT, .range = ready);
        }
        plan_checkpoint(&q->leader->plan);
    }
}

/* ---- settlements ---- */

bool lease_ranges_are_valid(Flotilla__LeaseRange *const *ranges, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (ranges[i]->first < 0 || ranges[i]->first > INT64_MAX - ranges[i]->count)
            return false;
    return true;
}

bool settlements_are_valid(Flotilla__QueueSettlement *const *settlements, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const Flotilla__QueueSettlement *s = settlements[i];
        if (s->outcome < OUTCOME_DONE || s->outcome > OUTCOME_UNRESPONSIVE ||
            !lease_ranges_are_valid(s->ranges, s->n_ranges))
            return false;
    }
    return true;
}

/* One range of a settlement. */
struct settling {
    const struct holder_id *holder;
    int64_t lease_ms;
    const Flotilla__QueueSettlement *settlement;
    uint32_t delivery;
};

static void extend(struct served_queue *q, const struct settling *s, struct range lease)
{
    int64_t duration_ms = s->settlement->delay_ms >= 0 ? s->settlement->delay_ms : s->lease_ms;
    if (s->settlement->delay_ms < 0 && duration_ms == 0)
        return;
    lease.duration_ms = duration_ms;
    lease.time_ms = time_after(q->leader->now_ms, duration_ms);
    PLAN(q, OPERATION_PUT, .range = lease);
}

static void end_lease(struct served_queue *q, const struct settling *s, const struct range *lease)
{
    struct range range = range_in_state(lease, lease->first, lease->end, MESSAGE_READY);
    range.holder = *s->holder;
    switch (s->settlement->outcome) {
    case OUTCOME_RETRY:
    case OUTCOME_UNRESPONSIVE:
        range.is_visibility = lease->is_visibility;
        recorder_note_failure(
            q, lease, s->settlement->outcome == OUTCOME_RETRY ? FAILURE_REPORTED : FAILURE_LEASE_EXPIRED,
            s->settlement->error);
        give_back(q, range, s->settlement->outcome == OUTCOME_RETRY ? RETURN_RETRY : RETURN_EXPIRY,
                  s->settlement->delay_ms, s->settlement->error);
        break;
    case OUTCOME_RELEASE:
        recorder_note_return(q, lease, MESSAGE_RELEASED);
        give_back(q, range, RETURN_RELEASE, s->settlement->delay_ms, NULL);
        break;
    case OUTCOME_DEAD:
        recorder_note_failure(q, lease, FAILURE_REJECTED, s->settlement->error);
        give_up(q, range, DEATH_REJECTED, s->settlement->error);
        break;
    default:
        put_back_unsent(q, range);
    }
}

void leases_reject(struct served_queue *q, const struct range *lease)
{
    Flotilla__QueueSettlement settlement = FLOTILLA__QUEUE_SETTLEMENT__INIT;
    settlement.outcome = OUTCOME_DEAD;
    end_lease(q, &(struct settling){&lease->holder, 0, &settlement, lease->deliveries}, lease);
}

/* Settles a part of one open range. Returns false if the settlement comes too late. */
static bool settle_part(struct served_queue *q, const struct settling *s, const struct range *part)
{
    uint32_t outcome = s->settlement->outcome;
    bool is_own = holder_id_compare(&part->holder, s->holder) == 0;
    bool is_leased = part->state == MESSAGE_LEASED;
    if (outcome == OUTCOME_DONE) {
        if (part->state == MESSAGE_MOVING || (is_leased && !is_own) || s->delivery > part->deliveries ||
            part->deliveries == 0)
            return false;
        PLAN(q, OPERATION_SETTLE, .settle = {part->first, part->end, TOTAL_ACKNOWLEDGED});
        holders_note_done(q, range_count(part));
        return true;
    }
    if (!is_leased) /* Only the repetition of the settlement that ended the lease succeeds. */
        return is_own && outcome != OUTCOME_EXTEND &&
               part->deliveries + (outcome == OUTCOME_UNSENT) == s->delivery;
    if (!is_own || part->deliveries != s->delivery)
        return false;
    if (part->prepared_by != 0 && outcome != OUTCOME_EXTEND)
        disown(q, *part);
    else if (outcome != OUTCOME_EXTEND)
        end_lease(q, s, part);
    else if (part->prepared_by == 0)
        extend(q, s, *part);
    return true;
}

static void settle_range(struct served_queue *q, const struct settling *s, int64_t offset, int64_t end,
                         struct output *result)
{
    while (offset < end) {
        const struct range *r = range_set_from(&q->state->open, offset);
        int64_t first = offset;
        bool counts;
        if (r == NULL || r->first > offset) { /* These messages are settled, perhaps by this settlement. */
            offset = r != NULL ? min_i64(r->first, end) : end;
            counts = s->settlement->outcome != OUTCOME_EXTEND;
        } else {
            struct range part = *r;
            part.first = first;
            part.end = offset = min_i64(r->end, end);
            counts = settle_part(q, s, &part);
            plan_checkpoint(&q->leader->plan);
        }
        if (!counts && result != NULL)
            output_add_lost(result, first, offset, s->delivery);
    }
}

/* Decides about a delivered message that is not open. A seek may have returned it to the backlog. */
static bool has_left_queue(const struct queue_state *s, int64_t offset)
{
    return offset < queue_state_highest_cursor(s) || range_set_at(&s->skipped, offset) != NULL;
}

void leases_settle(struct served_queue *q, const struct holder_id *holder, int64_t lease_ms,
                   const Flotilla__QueueSettlement *settlement, struct output *result)
{
    for (size_t i = 0; i < settlement->n_ranges; i++) {
        const Flotilla__LeaseRange *r = settlement->ranges[i];
        struct settling s = {holder, lease_ms, settlement, r->delivery};
        if (r->delivery != 0 || settlement->outcome != OUTCOME_DONE)
            settle_range(q, &s, r->first, r->first + r->count, result);
    }
}

void leases_return_unsent(struct served_queue *q, const struct holder_id *holder,
                          const struct range_set *unsent)
{
    Flotilla__QueueSettlement settlement = FLOTILLA__QUEUE_SETTLEMENT__INIT;
    settlement.outcome = OUTCOME_UNSENT;
    for (const struct range *r = range_set_from(unsent, 0); r != NULL; r = range_set_from(unsent, r->end))
        settle_range(q, &(struct settling){holder, 0, &settlement, r->deliveries}, r->first, r->end, NULL);
}

/* ---- detached leases ---- */

/* A router may repeat a settlement, so it decides whether an outcome that is not idempotent applies to a
 * later delivery. With order by key, an earlier receiver could unblock a key on which a later one is working.
 */
static bool covers_delivery(const struct served_queue *q, const Flotilla__DetachedSettlement *s,
                            uint32_t delivery)
{
    bool is_idempotent = s->outcome == OUTCOME_DONE || s->outcome == OUTCOME_EXTEND;
    bool covers_later = is_idempotent ? s->covers_later_deliveries : s->covers_ended_leases;
    return covers_later && !q->settings.ordered_by_key ? s->delivery <= delivery : s->delivery == delivery;
}

static bool is_waiting(const struct range *r)
{
    return r->state == MESSAGE_READY || r->state == MESSAGE_DELAYED;
}

/* Acknowledges the delivered messages below `end`. */
static void acknowledge_below(struct served_queue *q, int64_t end)
{
    const struct range *r;
    for (int64_t offset = q->acknowledged_end;
         offset < end && (r = range_set_from(&q->state->open, offset)) != NULL && r->first < end;) {
        int64_t first = r->first;
        offset = min_i64(r->end, end);
        if (r->state == MESSAGE_MOVING) {
            retention_note_settled_departure(q, r, first, offset);
            continue;
        }
        if (r->deliveries == 0 || !(is_detached(r) || is_waiting(r)))
            continue;
        PLAN(q, OPERATION_SETTLE, .settle = {first, offset, TOTAL_ACKNOWLEDGED});
        holders_note_done(q, (uint64_t)(offset - first));
        plan_checkpoint(&q->leader->plan);
    }
    retention_note_late_settlement(q, 0, end);
    q->acknowledged_end = max_i64(q->acknowledged_end, end);
}

/* Retries or rejects a message whose lease has ended, and has been counted as a failure. */
static void settle_waiting(struct served_queue *q, const Flotilla__DetachedSettlement *s,
                           const struct range *part)
{
    struct range range = range_in_state(part, part->first, part->end, MESSAGE_READY);
    if (s->outcome == OUTCOME_DEAD)
        give_up(q, range, DEATH_REJECTED, s->error);
    else if (part->state == MESSAGE_DELAYED || s->delay_ms > 0)
        requeue(q, range, s->delay_ms, BACKOFF_ON_FAILED);
}

/* Extends a visibility timeout that has ended, while no consumer has the message. The lease continues, so its
 * end no longer counts as a failure. */
static bool resume_visibility(struct served_queue *q, const Flotilla__DetachedSettlement *s,
                              const struct range *r)
{
    if (s->delay_ms <= 0 || !dispatch_may_add_lease(q) ||
        range_set_has_strict_lease(&q->state->open, r->key_hash))
        return false;
    struct range lease = range_in_state(r, s->offset, s->offset + 1, MESSAGE_LEASED);
    lease.is_visibility = true;
    lease.failures -= lease.failures > 0;
    lease.duration_ms = s->delay_ms;
    lease.time_ms = time_after(q->leader->now_ms, s->delay_ms);
    PLAN(q, OPERATION_PUT, .range = lease);
    leader_wake_at(q->leader, lease.time_ms);
    return true;
}

static bool settle_message(struct served_queue *q, const struct holder_id *take,
                           const Flotilla__DetachedSettlement *settlement)
{
    int64_t offset = settlement->offset;
    bool is_done = settlement->outcome == OUTCOME_DONE, is_dead = settlement->outcome == OUTCOME_DEAD;
    bool may_be_late =
        settlement->covers_ended_leases && (is_done || is_dead || settlement->outcome == OUTCOME_RETRY);
    const struct range *r = range_set_at(&q->state->open, offset);
    if (r == NULL) {
        bool counts = (is_done || (is_dead && may_be_late)) && has_left_queue(q->state, offset);
        if (counts)
            retention_note_late_settlement(q, offset, offset + 1);
        return counts;
    }
    if (r->prepared_by != 0)
        return false;
    if (r->state == MESSAGE_MOVING) {
        bool counts = (is_done || is_dead) && may_be_late && r->reason != 0;
        if (counts)
            retention_note_settled_departure(q, r, offset, offset + 1);
        return counts;
    }
    bool is_late = may_be_late && !is_done && is_waiting(r) && r->deliveries > 0;
    if (settlement->outcome == OUTCOME_EXTEND && settlement->covers_later_deliveries && r->is_visibility &&
        is_waiting(r))
        return covers_delivery(q, settlement, r->deliveries) && resume_visibility(q, settlement, r);
    if (!covers_delivery(q, settlement, r->deliveries) || (!is_done && !is_late && !is_detached(r)) ||
        (settlement->outcome == OUTCOME_UNSENT && holder_id_compare(&r->holder, take) != 0))
        return false;

    struct range part = *r;
    part.first = offset;
    part.end = offset + 1;
    if (is_dead && settlement->sequence != 0)
        part.sequence_base = settlement->sequence - (uint64_t)offset;
    if (is_late) {
        settle_waiting(q, settlement, &part);
        return true;
    }
    /* The take matters only until a client has the receipt. Without it, the settled ranges can merge. */
    const struct holder_id none = {0};
    if (is_detached(r))
        part.holder = none;
    Flotilla__QueueSettlement outcome = FLOTILLA__QUEUE_SETTLEMENT__INIT;
    outcome.outcome = settlement->outcome;
    outcome.delay_ms = settlement->delay_ms;
    outcome.error = settlement->error;
    return settle_part(q, &(struct settling){&none, part.duration_ms, &outcome, part.deliveries}, &part);
}

static void release_worker(struct served_queue *q, uint64_t worker)
{
    const struct range *r;
    while ((r = range_set_seek(&q->state->open, RANGES_BY_WORKER, &(struct range){.worker = worker})) !=
               NULL &&
           r->worker == worker) {
        const struct range lease = *r;
        Flotilla__QueueSettlement release = FLOTILLA__QUEUE_SETTLEMENT__INIT;
        release.outcome = OUTCOME_RELEASE;
        release.delay_ms = RELEASE_WITHOUT_DELAY;
        const struct settling s = {&(struct holder_id){0}, 0, &release, lease.deliveries};
        if (lease.prepared_by != 0)
            disown(q, lease);
        else
            end_lease(q, &s, &lease);
        plan_checkpoint(&q->leader->plan);
    }
}

/* No lease expires before its first deadline. If it has ended by then, its holder has ended it, or an
 * operator has removed the message. So the leader recognizes a repetition without remembering settled
 * messages. */
static bool is_repetition(const struct served_queue *q, const Flotilla__DetachedSettlement *s,
                          const struct range *r)
{
    if (s->outcome == OUTCOME_EXTEND || q->leader->now_ms >= s->deadline_ms)
        return false;
    if (r == NULL)
        return has_left_queue(q->state, s->offset);
    if (s->outcome == OUTCOME_DONE || s->outcome == OUTCOME_DEAD) /* These two have removed the message. */
        return s->outcome == OUTCOME_DEAD && r->state == MESSAGE_MOVING;
    return r->deliveries > s->delivery || (r->deliveries == s->delivery && r->state != MESSAGE_LEASED);
}

static bool would_shorten(const struct served_queue *q, const Flotilla__DetachedSettlement *s,
                          const struct range *r)
{
    return s->outcome == OUTCOME_EXTEND && is_detached(r) && r->deliveries == s->delivery &&
           time_after(q->leader->now_ms, s->delay_ms >= 0 ? s->delay_ms : r->duration_ms) < r->time_ms;
}

enum settlement_verdict leases_settle_detached(struct served_queue *q, const struct holder_id *take,
                                               const Flotilla__DetachedSettlement *s)
{
    if (s->worker != 0) {
        release_worker(q, s->worker);
        return SETTLEMENT_APPLIED;
    }
    if (s->deadline_ms != 0) {
        const struct range *r = range_set_at(&q->state->open, s->offset);
        if (is_repetition(q, s, r))
            return SETTLEMENT_REPEATED;
        if (r == NULL && !env_sabotaged(q->leader->log->env, SABOTAGE_LATE_ACK_CONFIRMED))
            return SETTLEMENT_LOST;
        if (r != NULL && would_shorten(q, s, r))
            return SETTLEMENT_APPLIED;
    }
    if (!settle_message(q, take, s))
        return SETTLEMENT_LOST;
    if (s->covers_earlier_messages && (s->outcome == OUTCOME_DONE || s->outcome == OUTCOME_DEAD))
        acknowledge_below(q, s->offset);
    return SETTLEMENT_APPLIED;
}

size_t leases_acknowledge_adjacent(struct served_queue *q, Flotilla__DetachedSettlement *const *settlements,
                                   size_t count)
{
    int64_t first = settlements[0]->offset;
    const struct range *r = range_set_at(&q->state->open, first);
    if (r == NULL || !is_detached(r))
        return 0;
    size_t n = 0;
    for (; n < count && first + (int64_t)n < r->end; n++) {
        const Flotilla__DetachedSettlement *s = settlements[n];
        if (s->outcome != OUTCOME_DONE || s->offset != first + (int64_t)n || s->delivery != r->deliveries ||
            s->covers_earlier_messages || s->reports_held_time)
            break;
    }
    if (n > 0) {
        PLAN(q, OPERATION_SETTLE, .settle = {first, first + (int64_t)n, TOTAL_ACKNOWLEDGED});
        holders_note_done(q, n);
    }
    return n;
}

/* A ready message has no time of its delivery any more. Usually its lease has run out. */
int64_t leases_held_ms(const struct served_queue *q, int64_t offset)
{
    const struct range *r = range_set_at(&q->state->open, offset);
    if (r == NULL || r->state == MESSAGE_MOVING || r->deliveries == 0)
        return -1;
    if (r->state == MESSAGE_READY || r->time_ms == 0 || r->prepared_by != 0)
        return q->settings.lease_ms;
    return max_i64(0, q->leader->now_ms - (r->time_ms - r->duration_ms));
}

void leases_return_take(struct served_queue *q, const struct holder_id *take)
{
    const struct range *r;
    while ((r = leases_of(q, take, 0)) != NULL) {
        put_back_unsent(q, range_in_state(r, r->first, r->end, MESSAGE_READY));
        plan_checkpoint(&q->leader->plan);
    }
}
