#include "node/cluster/clock/timekeeper.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

/* How far a voter's cluster time may have slewed since its sample. Without this margin, the nodes would hold
 * each other back. */
enum { SLEW_MARGIN_MS = 25 };

/* A clock that is this far before the saved time is certainly wrong, however much that time had drifted. */
enum { IMPLAUSIBLE_MS = 60000 };

/* A smaller change of the wall time is imprecision, and not a step. */
enum { STEP_MIN_MS = 2 * CLOCK_PRECISION_MS };

struct interval {
    int64_t low_ms, high_ms;
};

/* Bases in ascending order. */
struct votes {
    unsigned count;
    int64_t bases_ms[CLOCK_VOTERS_MAX];
};

enum subject { CLOCKS, CORRECTED_CLOCKS, CLUSTER_TIMES };

static int64_t clamp(int64_t ms, struct interval limits)
{
    return min_i64(max_i64(ms, limits.low_ms), limits.high_ms);
}

static int64_t approach(int64_t from_ms, int64_t to_ms, int64_t by_ms)
{
    return clamp(to_ms, (struct interval){from_ms - by_ms, from_ms + by_ms});
}

static bool is_close(int64_t a_ms, int64_t b_ms)
{
    return llabs(a_ms - b_ms) <= CLOCK_PRECISION_MS;
}

/* ---- voting ---- */

static unsigned majority_of(unsigned count)
{
    return count / 2 + 1;
}

/* Each sample votes for the point of its interval that is nearest to the estimate, so a slow round trip never
 * moves a correct estimate. */
static struct votes collect(const struct clock_ballot *ballot, enum subject subject, int64_t estimate_ms)
{
    struct votes v = {0};
    int64_t margin_ms = subject == CLUSTER_TIMES ? SLEW_MARGIN_MS : 0;
    for (const struct clock_sample *s = ballot->samples; s < ballot->samples + ballot->count; s++) {
        if (subject == CLUSTER_TIMES && !s->report.is_set)
            continue;
        int64_t ms = subject == CLOCKS          ? s->report.clock_ms
                     : subject == CLUSTER_TIMES ? s->report.time_ms
                                                : s->report.corrected_ms;
        int64_t base_ms = clamp(
            estimate_ms, (struct interval){ms - s->received_ms - margin_ms, ms - s->sent_ms + margin_ms});
        unsigned at = v.count++;
        for (; at > 0 && v.bases_ms[at - 1] > base_ms; at--)
            v.bases_ms[at] = v.bases_ms[at - 1];
        v.bases_ms[at] = base_ms;
    }
    return v;
}

/* Returns the bases that no majority of the voters excludes. With all of three votes, that is the median. */
static struct interval possible(const struct votes *v, unsigned voters)
{
    unsigned majority = majority_of(voters);
    if (v->count < majority)
        return (struct interval){INT64_MIN, INT64_MAX};
    return (struct interval){v->bases_ms[v->count - majority], v->bases_ms[majority - 1]};
}

/* Returns `base_ms` if there is no vote. */
static int64_t nearest(const struct votes *v, int64_t base_ms)
{
    int64_t best_ms = base_ms;
    for (unsigned i = 0; i < v->count; i++)
        if (i == 0 || llabs(v->bases_ms[i] - base_ms) < llabs(best_ms - base_ms))
            best_ms = v->bases_ms[i];
    return best_ms;
}

static bool majority_confirms(const struct clock_ballot *ballot, enum subject subject, int64_t base_ms,
                              int64_t within_ms)
{
    const struct votes v = collect(ballot, subject, base_ms);
    unsigned count = 0;
    for (unsigned i = 0; i < v.count; i++)
        count += llabs(v.bases_ms[i] - base_ms) <= within_ms;
    return count >= majority_of(ballot->voters);
}

/* ---- keeping the time ---- */

static int64_t base_at(const struct timekeeper *k, int64_t uptime_ms)
{
    return approach(k->base_ms, k->target_ms, uptime_ms / CLOCK_NODE_SLEW - k->updated_ms / CLOCK_NODE_SLEW);
}

/* Where the majority leaves a choice, the wall time stays with a clock that has not left it, which cancels
 * the drift of the uptime. The local clock is preferred, because it is read without a round trip. */
static void follow_clocks(struct timekeeper *k, const struct clock_ballot *ballot, struct clock_reading now)
{
    int64_t own_ms = now.clock_ms - now.uptime_ms;
    int64_t estimate_ms = is_close(own_ms, k->wall_base_ms) ? own_ms : k->wall_base_ms;
    const struct votes v = collect(ballot, CLOCKS, estimate_ms);
    if (is_close(nearest(&v, estimate_ms), estimate_ms))
        estimate_ms = nearest(&v, estimate_ms);
    k->wall_base_ms = clamp(estimate_ms, possible(&v, ballot->voters));
    k->is_agreed = majority_confirms(ballot, CLOCKS, k->wall_base_ms, CLOCK_TOLERANCE_MS);
}

/* Aims at the median of the voters' cluster times, and from there at the wall time, which also breaks a tie.
 */
static void aim(struct timekeeper *k, const struct clock_ballot *ballot, int64_t slew_ms)
{
    const struct votes v = collect(ballot, CLUSTER_TIMES, k->target_ms);
    if (v.count > 0)
        k->target_ms = clamp(k->wall_base_ms, possible(&v, v.count));
    k->target_ms = is_close(k->target_ms, k->wall_base_ms) ? k->wall_base_ms
                                                           : approach(k->target_ms, k->wall_base_ms, slew_ms);
}

/* Records a step if the cluster time is no longer `lead_ms` ahead of the wall time. */
static void note_step(struct timekeeper *k, int64_t lead_ms, struct clock_reading now)
{
    const int64_t size_ms = lead_ms - timekeeper_lead_ms(k);
    if (llabs(size_ms) > STEP_MIN_MS)
        wall_steps_add(&k->steps, now.uptime_ms + k->wall_base_ms, size_ms, now.uptime_ms - k->voted_ms);
}

/* A node whose uptime had stopped may receive the wall time before the cluster time. It withdraws that step
 * when the cluster time follows, and so no longer is `lead_ms` ahead. */
static void withdraw_step(struct timekeeper *k, int64_t lead_ms)
{
    const int64_t rise_ms = timekeeper_lead_ms(k) - lead_ms;
    if (k->steps.count == 0 || rise_ms <= STEP_MIN_MS)
        return;
    const struct wall_step *last = &k->steps.items[k->steps.count - 1];
    if (llabs(last->to_ms - last->from_ms - rise_ms) <= STEP_MIN_MS)
        k->steps.count--;
}

/* ---- setting the time ---- */

static bool is_better_source(const struct clock_sample *a, const struct clock_sample *b)
{
    if (a->report.is_set != b->report.is_set)
        return a->report.is_set;
    return a->report.time_ms - a->received_ms > b->report.time_ms - b->received_ms;
}

/* Returns the sample with the latest cluster time or, failing that, the latest saved time; NULL if none. */
static const struct clock_sample *find_source(const struct clock_ballot *ballot)
{
    const struct clock_sample *best = NULL;
    for (const struct clock_sample *s = ballot->samples; s < ballot->samples + ballot->count; s++)
        if (s->report.time_ms != 0 && (best == NULL || is_better_source(s, best)))
            best = s;
    return best;
}

/* Returns the earliest corrected clock that a majority confirms, or else `saved_ms`. It places the samples of
 * slow round trips, which would otherwise count as if their responses had taken no time. */
static int64_t confirmed_estimate(const struct clock_ballot *ballot, int64_t saved_ms)
{
    const struct votes corrected = collect(ballot, CORRECTED_CLOCKS, saved_ms);
    for (unsigned i = 0; i < corrected.count; i++)
        if (majority_confirms(ballot, CORRECTED_CLOCKS, corrected.bases_ms[i], CLOCK_PRECISION_MS))
            return max_i64(corrected.bases_ms[i], saved_ms);
    return saved_ms;
}

/* Returns the wall time after an outage of all nodes, which began at `saved_ms` or later. If the clocks leave
 * a doubt, the shortest outage that one of them shows is assumed, so that nothing happens early. */
static int64_t wall_after_outage(const struct clock_ballot *ballot, int64_t saved_ms)
{
    const struct votes clocks = collect(ballot, CLOCKS, confirmed_estimate(ballot, saved_ms));
    struct votes plausible = {0};
    for (unsigned i = 0; i < clocks.count; i++)
        if (clocks.bases_ms[i] > saved_ms - IMPLAUSIBLE_MS)
            plausible.bases_ms[plausible.count++] = clocks.bases_ms[i];
    int64_t estimate_ms = nearest(&plausible, saved_ms);
    for (unsigned i = clocks.count; i-- > 0;)
        if (majority_confirms(ballot, CORRECTED_CLOCKS, clocks.bases_ms[i], CLOCK_PRECISION_MS))
            estimate_ms = clocks.bases_ms[i];
    return clamp(max_i64(estimate_ms, saved_ms), possible(&clocks, ballot->voters));
}

/* Returns how long the sample's response took according to a clock, or -1 if the sample contradicts it. */
static int64_t delay_by_clock(const struct clock_sample *s, int64_t base_ms)
{
    int64_t shown_ms = base_ms - (s->report.wall_ms - s->received_ms);
    int64_t delay_ms = clamp(shown_ms, (struct interval){0, s->received_ms - s->sent_ms});
    return is_close(delay_ms, shown_ms) ? delay_ms : -1;
}

/* Returns how long the response of a slow round trip took according to the local clock, whose base is
 * `own_ms`. If the sample contradicts that clock, the earliest clock that a majority confirms decides.
 * Without one, the result is 0, so that nothing happens early. */
static int64_t response_delay(const struct clock_ballot *ballot, const struct clock_sample *s, int64_t own_ms)
{
    const struct votes clocks = collect(ballot, CLOCKS, s->report.wall_ms - s->received_ms);
    int64_t delay_ms = delay_by_clock(s, own_ms);
    for (unsigned i = 0; i < clocks.count && delay_ms < 0; i++)
        if (majority_confirms(ballot, CLOCKS, clocks.bases_ms[i], CLOCK_PRECISION_MS))
            delay_ms = delay_by_clock(s, clocks.bases_ms[i]);
    return delay_ms > CLOCK_PRECISION_MS ? delay_ms : 0;
}

static struct timekeeper propose(const struct clock_ballot *ballot, const struct clock_sample *source,
                                 struct clock_reading now, int64_t known_error_ms)
{
    struct timekeeper k = {.is_set = true, .voted_ms = now.uptime_ms, .updated_ms = now.uptime_ms};
    k.target_ms = source != NULL ? source->report.time_ms - source->received_ms : -now.uptime_ms;
    k.wall_base_ms = source != NULL ? source->report.wall_ms - source->received_ms : -now.uptime_ms;
    if (source != NULL && source->steps != NULL)
        k.steps = *source->steps;
    /* A version that has recorded no steps has stamped its records with the cluster time. */
    const int64_t lead_ms = k.steps.count > 0 ? timekeeper_lead_ms(&k) : 0;

    if (source == NULL || !source->report.is_set) {
        /* A lag outlasts the outage, or durations would end early. A lead may shrink, since time stood still.
         */
        int64_t lag_ms = max_i64(k.wall_base_ms - k.target_ms, 0);
        k.wall_base_ms = wall_after_outage(ballot, k.wall_base_ms);
        k.target_ms = max_i64(k.target_ms, k.wall_base_ms - lag_ms);
    } else {
        int64_t delay_ms = response_delay(ballot, source, now.clock_ms - known_error_ms - now.uptime_ms);
        k.wall_base_ms += delay_ms;
        k.target_ms += delay_ms;
    }
    follow_clocks(&k, ballot, now);
    aim(&k, ballot, 0);
    k.base_ms = k.target_ms;
    note_step(&k, lead_ms, now);
    return k;
}

static bool is_precise(const struct clock_ballot *ballot)
{
    for (const struct clock_sample *s = ballot->samples; s < ballot->samples + ballot->count; s++)
        if (!is_close(s->sent_ms, s->received_ms))
            return false;
    return true;
}

/* Returns true if a missing voter could show that the outage was longer than `wall_base_ms` implies. */
static bool may_omit_outage(const struct timekeeper *k, const struct clock_ballot *ballot,
                            int64_t wall_base_ms)
{
    const struct votes clocks = collect(ballot, CLOCKS, wall_base_ms);
    int64_t latest_ms = possible(&clocks, ballot->voters).high_ms;
    if (k->has_measured_outage)
        latest_ms = min_i64(latest_ms, k->wall_base_ms);
    return latest_ms > wall_base_ms + CLOCK_PRECISION_MS &&
           !majority_confirms(ballot, CORRECTED_CLOCKS, wall_base_ms, CLOCK_PRECISION_MS);
}

static void try_to_set(struct timekeeper *k, const struct clock_ballot *ballot, struct clock_reading now)
{
    const struct clock_sample *source = find_source(ballot);
    const struct timekeeper proposal = propose(ballot, source, now, k->saved_error_ms);
    /* The removal of the missing voter resolves no doubt, but its successor can. */
    bool is_tied = k->doubt_until_ms != 0 && may_omit_outage(k, ballot, proposal.wall_base_ms);
    bool is_certain = (ballot->count == ballot->voters && !is_tied) ||
                      majority_confirms(ballot, CLOCKS, proposal.base_ms, CLOCK_PRECISION_MS);
    bool is_safe = source != NULL && (source->report.is_set || ballot->count >= majority_of(ballot->voters));
    /* The time never steps, so deadlines would stay late long after that voter has arrived. */
    if (!is_certain && is_safe && !source->report.is_set &&
        may_omit_outage(k, ballot, proposal.wall_base_ms)) {
        if (k->doubt_until_ms == 0)
            k->doubt_until_ms = now.uptime_ms + CLOCK_DOUBT_MS;
        is_safe = now.uptime_ms >= k->doubt_until_ms;
    }
    if (!is_certain && !is_safe) {
        k->patient_until_ms = 0;
        return;
    }
    if (k->patient_until_ms == 0)
        k->patient_until_ms = now.uptime_ms + CLOCK_PATIENCE_MS;
    if ((is_certain && is_precise(ballot)) || now.uptime_ms >= k->patient_until_ms)
        *k = proposal;
}

/* ---- the interface ---- */

void timekeeper_init(struct timekeeper *k, struct saved_time saved, struct clock_reading now)
{
    /* If the clock and the uptime have advanced alike, the machine has kept running and measured the outage.
     */
    bool is_same_boot = now.uptime_ms >= saved.uptime_ms &&
                        is_close(now.clock_ms - saved.clock_ms, now.uptime_ms - saved.uptime_ms);
    int64_t since_ms = is_same_boot ? saved.uptime_ms : now.uptime_ms;
    *k = (struct timekeeper){.has_saved = saved.time_ms != 0,
                             .has_measured_outage = saved.time_ms != 0 && is_same_boot,
                             .saved_error_ms = saved.clock_ms - saved.wall_ms,
                             .wall_base_ms = saved.wall_ms - since_ms,
                             .base_ms = saved.time_ms - since_ms,
                             .target_ms = saved.time_ms - since_ms,
                             .updated_ms = now.uptime_ms};
}

bool clock_report_is_valid(const struct clock_report *r)
{
    return saved_time_is_in_range(r->time_ms) && saved_time_is_in_range(r->wall_ms) &&
           saved_time_is_in_range(r->clock_ms) && saved_time_is_in_range(r->corrected_ms);
}

int64_t timekeeper_update(struct timekeeper *k, const struct clock_ballot *ballot, struct clock_reading now)
{
    if (!k->is_set) {
        try_to_set(k, ballot, now);
        return 0;
    }
    const int64_t lead_ms = timekeeper_lead_ms(k), wall_base_ms = k->wall_base_ms;
    k->base_ms = base_at(k, now.uptime_ms);
    follow_clocks(k, ballot, now);
    /* A node that was frozen learns from the others how far they have slewed meanwhile. */
    int64_t slew_ms = now.uptime_ms / CLOCK_CLUSTER_SLEW - k->updated_ms / CLOCK_CLUSTER_SLEW;
    aim(k, ballot, min_i64(slew_ms, SLEW_MARGIN_MS));
    k->updated_ms = now.uptime_ms;

    if (is_close(k->wall_base_ms, wall_base_ms))
        withdraw_step(k, lead_ms);
    else
        note_step(k, lead_ms, now);
    if (ballot->count >= majority_of(ballot->voters))
        k->voted_ms = now.uptime_ms;

    int64_t step_ms = llabs(k->target_ms - k->base_ms) > CLOCK_TOLERANCE_MS ? k->target_ms - k->base_ms : 0;
    k->base_ms += step_ms;
    return step_ms;
}

struct clock_report timekeeper_report(const struct timekeeper *k, struct clock_reading now)
{
    bool has_times = k->is_set || k->has_saved;
    return (struct clock_report){.is_set = k->is_set,
                                 .time_ms = has_times ? now.uptime_ms + base_at(k, now.uptime_ms) : 0,
                                 .wall_ms = has_times ? now.uptime_ms + k->wall_base_ms : 0,
                                 .clock_ms = now.clock_ms,
                                 .corrected_ms = max_i64(now.clock_ms - k->saved_error_ms, 0)};
}

int64_t timekeeper_lead_ms(const struct timekeeper *k)
{
    return k->is_set ? k->target_ms - k->wall_base_ms : 0;
}

struct saved_time timekeeper_save(const struct timekeeper *k, struct clock_reading now)
{
    return (struct saved_time){.time_ms = now.uptime_ms + k->target_ms,
                               .wall_ms = now.uptime_ms + k->wall_base_ms,
                               .clock_ms = now.clock_ms,
                               .uptime_ms = now.uptime_ms};
}
