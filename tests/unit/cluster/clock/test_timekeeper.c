/* Runs the timekeepers of several hosts against each other, without a network. */
#include "node/cluster/clock/timekeeper.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { HOSTS_MAX = 5, TICK_MS = 500, MINUTE_MS = 60000, HOUR_MS = 60 * MINUTE_MS };

static const int64_t errors_ms[] = {400, -400, 4000, -4000, 20000, -20000, 2 * HOUR_MS, -2 * HOUR_MS};
#define FOR_EACH_ERROR(e)                                                                                    \
    for (const int64_t *e = errors_ms; e < errors_ms + sizeof errors_ms / sizeof *e; e++)

static struct host {
    bool is_up;
    int64_t uptime_ms, error_ms, drift_ms; /* The drift is per tick. */
    struct timekeeper keeper;
    struct saved_time saved;
} hosts[HOSTS_MAX];
static unsigned count, steps;
static int64_t true_ms, round_trip_ms;

#define FOR_EACH_HOST(h) for (struct host *h = hosts; h < hosts + count; h++)

static struct clock_reading reading_of(const struct host *h)
{
    return (struct clock_reading){h->uptime_ms, true_ms + h->error_ms};
}

static struct clock_report report_of(const struct host *h)
{
    return timekeeper_report(&h->keeper, reading_of(h));
}

static void update(struct host *h)
{
    struct clock_ballot ballot = {.voters = count};
    FOR_EACH_HOST (peer)
        if (peer->is_up)
            ballot.samples[ballot.count++] =
                (struct clock_sample){report_of(peer), h->uptime_ms - (peer != h ? round_trip_ms : 0),
                                      h->uptime_ms, &peer->keeper.steps};
    steps += timekeeper_update(&h->keeper, &ballot, reading_of(h)) != 0;
    if (h->keeper.is_set)
        h->saved = timekeeper_save(&h->keeper, reading_of(h));
}

static void run(int64_t ms)
{
    for (; ms > 0; ms -= TICK_MS) {
        true_ms += TICK_MS;
        FOR_EACH_HOST (h)
            h->uptime_ms += TICK_MS + h->drift_ms;
        FOR_EACH_HOST (h)
            if (h->is_up)
                update(h);
    }
}

static void start(struct host *h)
{
    h->is_up = true;
    timekeeper_init(&h->keeper, h->saved, reading_of(h));
}

static void create(unsigned size)
{
    count = size;
    steps = 0;
    round_trip_ms = 0;
    true_ms = INT64_C(1767225600000);
    FOR_EACH_HOST (h)
        *h = (struct host){.uptime_ms = HOUR_MS * (h - hosts + 1)};
}

static void start_first(unsigned size)
{
    for (unsigned i = 0; i < size; i++)
        start(&hosts[i]);
    run(2 * CLOCK_PATIENCE_MS);
}

static void found(unsigned size)
{
    create(size);
    start_first(size);
}

static void stop_all(int64_t for_ms, bool reboots)
{
    FOR_EACH_HOST (h)
        h->is_up = false;
    run(for_ms);
    FOR_EACH_HOST (h)
        h->uptime_ms = reboots ? 0 : h->uptime_ms;
}

static bool times_are_off_by(int64_t ms, int64_t within_ms)
{
    FOR_EACH_HOST (h)
        if (h->is_up && (!h->keeper.is_set || llabs(report_of(h).time_ms - true_ms - ms) > within_ms))
            return false;
    return steps == 0;
}

TEST(test_wrong_minority_has_no_effect_whichever_hosts_are_down)
{
    FOR_EACH_ERROR (e) {
        for (unsigned up = 1; up < 1u << 5; up++) {
            found(5);
            hosts[0].error_ms = hosts[1].error_ms = *e;
            FOR_EACH_HOST (h)
                h->is_up = (up >> (h - hosts) & 1) != 0;
            run(MINUTE_MS);
            assert_true(times_are_off_by(0, 0));
        }
    }
}

TEST(test_one_of_two_clocks_cannot_move_the_time)
{
    FOR_EACH_ERROR (e) {
        found(2);
        hosts[0].error_ms = *e;
        run(MINUTE_MS);
        assert_true(times_are_off_by(0, 0));
    }
}

TEST(test_new_cluster_waits_for_a_majority_that_agrees)
{
    FOR_EACH_ERROR (e) {
        create(3);
        hosts[0].error_ms = *e;
        start_first(2);
        assert_false(hosts[0].keeper.is_set || hosts[1].keeper.is_set);
        start(&hosts[2]);
        run(TICK_MS);
        assert_true(times_are_off_by(0, 0));
    }
}

TEST(test_wiped_host_takes_the_time_of_a_single_peer)
{
    FOR_EACH_ERROR (e) {
        found(3);
        hosts[2].is_up = false;
        hosts[0] = (struct host){.error_ms = *e};
        start_first(1);
        assert_true(times_are_off_by(0, 0));
    }
}

TEST(test_outage_is_measured_by_a_running_machine_or_a_known_error)
{
    FOR_EACH_ERROR (e) {
        for (int reboots = 0; reboots < 2; reboots++) {
            found(3);
            hosts[0].error_ms = reboots ? *e : 0;
            run(TICK_MS);
            stop_all(MINUTE_MS, reboots);
            hosts[0].error_ms = *e;
            start_first(2);
            run(CLOCK_PATIENCE_MS); /* The host whose clock has stepped follows the other one. */
            assert_true(times_are_off_by(0, 0));
        }
    }
}

TEST(test_outage_in_doubt_is_decided_by_a_voter_that_starts_later)
{
    FOR_EACH_ERROR (e) {
        for (unsigned size = 3; size <= HOSTS_MAX; size += 2) {
            found(size);
            stop_all(3 * HOUR_MS, true);
            for (unsigned i = 0; i < size / 2; i++)
                hosts[i].error_ms = *e;
            start_first(size - 1);
            run(CLOCK_DOUBT_MS - 2 * CLOCK_PATIENCE_MS);
            start(&hosts[size - 1]);
            run(TICK_MS);
            assert_true(times_are_off_by(0, 0));
        }
    }
}

TEST(test_outage_in_doubt_is_decided_by_the_successor_of_a_removed_voter)
{
    FOR_EACH_ERROR (e) {
        found(3);
        stop_all(3 * HOUR_MS, true);
        hosts[0].error_ms = *e;
        start_first(2);
        count--;
        run(2 * CLOCK_PATIENCE_MS);
        hosts[count++] = (struct host){0};
        start(&hosts[2]);
        run(TICK_MS);
        assert_true(times_are_off_by(0, 0));
    }
}

TEST(test_outage_in_doubt_is_never_too_long_and_ends_without_a_step)
{
    FOR_EACH_ERROR (e) {
        int64_t lag_ms = *e < 0 && *e > -MINUTE_MS ? -*e : 0;
        found(3);
        stop_all(MINUTE_MS, true);
        hosts[0].error_ms = *e;
        start_first(2);
        run(CLOCK_DOUBT_MS);
        assert_true(times_are_off_by(-lag_ms, 0));
        start(&hosts[2]);
        run(10000);
        assert_true(times_are_off_by(-lag_ms, 10000 / CLOCK_CLUSTER_SLEW + TICK_MS / 10));
        run(lag_ms * CLOCK_CLUSTER_SLEW);
        assert_true(times_are_off_by(0, 0));
    }
}

TEST(test_clock_before_the_saved_time_does_not_shorten_a_long_outage)
{
    found(3);
    stop_all(2 * HOUR_MS, true);
    hosts[0].error_ms = -3 * HOUR_MS;
    start_first(2);
    assert_true(times_are_off_by(0, 0));
}

TEST(test_step_of_all_clocks_is_slewed_across_restarts)
{
    for (unsigned size = 1; size <= 3; size++) {
        for (int64_t step_ms = -MINUTE_MS; step_ms <= MINUTE_MS; step_ms += 2 * MINUTE_MS) {
            found(size);
            FOR_EACH_HOST (h)
                h->error_ms = step_ms;
            run(MINUTE_MS);
            assert_true(times_are_off_by(step_ms / CLOCK_CLUSTER_SLEW, 20));
            assert_true(llabs(timekeeper_lead_ms(&hosts[0].keeper) + step_ms) < 1000);
            stop_all(0, true);
            start_first(size);
            assert_true(times_are_off_by(step_ms / CLOCK_CLUSTER_SLEW, 100));
            run(MINUTE_MS * CLOCK_CLUSTER_SLEW);
            assert_true(times_are_off_by(step_ms, 0));
            assert_int_equal(timekeeper_lead_ms(&hosts[0].keeper), 0);
        }
    }
}

TEST(test_drift_is_cancelled_and_slow_samples_move_nothing)
{
    found(3);
    round_trip_ms = 3000;
    run(MINUTE_MS);
    assert_true(times_are_off_by(0, 0));
    round_trip_ms = 0;
    hosts[0].error_ms = HOUR_MS;
    hosts[0].drift_ms = -TICK_MS / 10;
    hosts[1].drift_ms = TICK_MS / 10;
    run(HOUR_MS);
    assert_true(times_are_off_by(0, TICK_MS / 5));
}

TEST(test_start_with_a_late_response_takes_a_clock_that_it_confirms)
{
    enum { DELAY_MS = 1000 };
    for (int64_t error_ms = -HOUR_MS; error_ms <= HOUR_MS; error_ms += HOUR_MS) {
        struct host *h = &hosts[0];
        found(3);
        h->error_ms = error_ms;
        start(h);
        h->is_up = false;
        struct clock_sample late = {report_of(&hosts[1]), h->uptime_ms, h->uptime_ms + DELAY_MS, NULL};
        for (unsigned i = 0; i < 3; i++) {
            run(DELAY_MS);
            const struct clock_ballot ballot = {
                .voters = 3, .count = 2, .samples = {late, {report_of(h), h->uptime_ms, h->uptime_ms}}};
            timekeeper_update(&h->keeper, &ballot, reading_of(h));
        }
        assert_true(h->keeper.is_set);
        assert_int_equal(true_ms - report_of(h).time_ms, error_ms == 0 ? 0 : DELAY_MS);
    }
}

/* Starts hosts 0 and 2. Host 0 then has a fresh sample of host 2, which does not know the time yet, and one
 * of host 1 whose round trip has taken a second. Returns the error of the time that host 0 takes. */
static int64_t error_after_slow_round_trip(int64_t response_ms)
{
    struct host *h = &hosts[0];
    start(h);
    start(&hosts[2]);
    h->is_up = hosts[2].is_up = false;
    const struct clock_sample slow = {report_of(&hosts[1]), h->uptime_ms + response_ms - 1000,
                                      h->uptime_ms + response_ms, NULL};
    for (run(response_ms); !h->keeper.is_set; run(TICK_MS)) {
        const struct clock_ballot ballot = {.voters = 3,
                                            .count = 3,
                                            .samples = {slow,
                                                        {report_of(h), h->uptime_ms, h->uptime_ms},
                                                        {report_of(&hosts[2]), h->uptime_ms, h->uptime_ms}}};
        timekeeper_update(&h->keeper, &ballot, reading_of(h));
    }
    return report_of(h).time_ms - true_ms;
}

TEST(test_start_with_a_slow_round_trip_ignores_one_wrong_clock)
{
    FOR_EACH_ERROR (e) {
        for (unsigned wrong = 0; wrong <= 2; wrong += 2) {
            for (int64_t response_ms = 0; response_ms <= 1000; response_ms += 1000) {
                found(3);
                hosts[wrong].error_ms = *e;
                /* An error within the round trip looks like a delay. */
                int64_t allowed_ms = llabs(*e) < 1000 ? llabs(*e) : 0;
                assert_in_range(llabs(error_after_slow_round_trip(response_ms)), 0, allowed_ms);
            }
        }
    }
}

TEST(test_clock_with_a_known_error_dates_a_late_response_after_an_outage)
{
    enum { DELAY_MS = 1000 };
    struct host *h = &hosts[0];
    found(3);
    h->error_ms = -HOUR_MS;
    run(MINUTE_MS);
    stop_all(MINUTE_MS, true);
    FOR_EACH_HOST (each)
        timekeeper_init(&each->keeper, each->saved, reading_of(each));

    const struct clock_sample late = {report_of(&hosts[1]), h->uptime_ms, h->uptime_ms + DELAY_MS, NULL};
    for (unsigned i = 0; i < 3; i++) {
        run(DELAY_MS);
        const struct clock_ballot ballot = {
            .voters = 3, .count = 2, .samples = {late, {report_of(h), h->uptime_ms, h->uptime_ms}}};
        timekeeper_update(&h->keeper, &ballot, reading_of(h));
    }
    assert_true(h->keeper.is_set);
    assert_int_equal(report_of(h).time_ms, true_ms);
}

TEST(test_paused_machine_rejoins_the_others)
{
    found(3);
    hosts[0].is_up = false;
    run(HOUR_MS);
    hosts[0].is_up = true;
    hosts[0].uptime_ms -= HOUR_MS;
    hosts[0].error_ms = -HOUR_MS;
    run(TICK_MS);
    assert_int_equal(steps--, 1);
    assert_true(times_are_off_by(0, 0));
}

TEST(test_report_with_absurd_time_is_invalid)
{
    assert_true(clock_report_is_valid(&(struct clock_report){.clock_ms = HOUR_MS}));
    assert_false(clock_report_is_valid(&(struct clock_report){.clock_ms = INT64_MAX}));
    assert_false(clock_report_is_valid(&(struct clock_report){.time_ms = INT64_MIN}));
}
