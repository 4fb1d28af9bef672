/* Compares a leader's histograms of waiting and handling time with the leases that it has committed.
 *
 * The counts must be equal. An entry does not show when its leader planned it, but that was at one of the
 * times which the leader has read since it was last at rest. So each sum must lie between two bounds. */
#include "proto/util/minmax.h"
#include "tests/sim/queues/replay.h"
#include <inttypes.h>

void times_reset_bounds(struct log_model *log)
{
    log->since_rest = log->shifts = (struct time_bounds){INT64_MAX / 4, INT64_MIN / 4}; /* Safe to add. */
}

void times_widen(struct time_bounds *bounds, int64_t ms)
{
    *bounds = (struct time_bounds){min_i64(bounds->earliest_ms, ms), max_i64(bounds->latest_ms, ms)};
}

static struct expected_times *expected(struct queue_model *q, enum queue_timing timing)
{
    struct expected_times *e = &q->times[timing];
    if (e->term != q->log->term)
        *e = (struct expected_times){.term = q->log->term};
    return e;
}

static void expect_sample(struct queue_model *q, enum queue_timing timing, struct time_bounds begin)
{
    struct expected_times *e = expected(q, timing);
    e->count++;
    e->min_sum_ms += (uint64_t)max_i64(q->log->since_rest.earliest_ms - begin.latest_ms, 0);
    e->max_sum_ms += (uint64_t)max_i64(q->log->since_rest.latest_ms - begin.earliest_ms, 0);
    verifier_count(q->log->verifier, "queue_times_sampled", 1);
}

static void end_lease(struct queue_model *q, const struct copy *c)
{
    if (c->fate == MESSAGE_LEASED && c->leased_term == q->log->term)
        expect_sample(q, TIMING_HANDLING, c->leased);
}

/* Returns the cluster time at which a message has begun to wait, if its record's time is shifted so. */
static int64_t waits_since_ms(const struct queue_model *q, int64_t offset, const struct range *lease,
                              int64_t shift_ms)
{
    const struct message_facts *facts = &replay_record(q->log, offset)->facts;
    const int64_t time_ms = lease->reopened_ms != 0 ? lease->reopened_ms : facts->timestamp_ms + shift_ms;
    if ((q->definition->rules & RULE_REAPPLIES_DELAY) != 0)
        return time_ms + q->definition->settings.delay_ms;
    return max_i64(time_ms, facts->due_ms);
}

void times_note_put(struct queue_model *q, int64_t offset, const struct range *range)
{
    struct copy *c = replay_copy(q, offset);
    if (range->state != MESSAGE_LEASED) {
        if (range->deliveries >= c->deliveries) /* Otherwise no consumer has seen the lease. */
            end_lease(q, c);
    } else if (c->fate != MESSAGE_LEASED) {
        const struct time_bounds since = {waits_since_ms(q, offset, range, q->log->shifts.earliest_ms),
                                          waits_since_ms(q, offset, range, q->log->shifts.latest_ms)};
        c->leased_term = q->log->term;
        c->leased = q->log->since_rest;
        if (range->deliveries == 1 && since.latest_ms > 0)
            expect_sample(q, TIMING_WAITING,
                          (struct time_bounds){max_i64(since.earliest_ms, q->definition->created_ms),
                                               max_i64(since.latest_ms, q->definition->created_ms)});
    }
}

void times_note_end(struct queue_model *q, int64_t offset, enum queue_total cause)
{
    if (cause == TOTAL_ACKNOWLEDGED || cause == TOTAL_REMOVED + QUEUE_RULE_REJECTED ||
        cause == TOTAL_REMOVED + QUEUE_RULE_MAX_ATTEMPTS)
        end_lease(q, replay_copy(q, offset));
}

void times_check(struct queue_model *q, const struct queue_timings *timings)
{
    for (enum queue_timing timing = 0; timing < QUEUE_TIMINGS; timing++) {
        const struct expected_times *e = expected(q, timing);
        const uint64_t count = timings != NULL ? durations_count(&timings->of[timing]) : 0;
        const uint64_t sum_ms = timings != NULL ? timings->of[timing].sum_ms : 0;
        if (count != e->count || sum_ms < e->min_sum_ms || sum_ms > e->max_sum_ms)
            VERIFIER_FAIL(q->log->verifier,
                          "log %s, queue %s: %" PRIu64 " %s times add up to %" PRIu64 " ms, but %" PRIu64
                          " should add up to between %" PRIu64 " and %" PRIu64 " ms",
                          q->log->name, q->definition->name, count,
                          timing == TIMING_WAITING ? "waiting" : "handling", sum_ms, e->count, e->min_sum_ms,
                          e->max_sum_ms);
    }
}
