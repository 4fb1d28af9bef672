#include "node/cluster/clock/wall_steps.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { MINUTE = 60 * 1000, HOUR = 60 * MINUTE };

static const int64_t start_ms = INT64_C(1800000000000);

TEST(test_age_omits_a_step_forward)
{
    struct wall_steps steps = {0};
    const int64_t woke_ms = start_ms + 8 * HOUR, now_ms = woke_ms + HOUR;
    wall_steps_add(&steps, woke_ms, 8 * HOUR, 0);
    assert_int_equal(wall_steps_age_ms(&steps, now_ms, start_ms - MINUTE), HOUR + MINUTE);
    assert_int_equal(wall_steps_age_ms(&steps, now_ms, start_ms + HOUR), HOUR);
    assert_int_equal(wall_steps_age_ms(&steps, now_ms, now_ms - MINUTE), MINUTE);
    assert_int_equal(wall_steps_age_ms(&steps, now_ms, now_ms + HOUR), -HOUR);
    assert_int_equal(wall_steps_ago_ms(&steps, now_ms, 2 * HOUR), start_ms - HOUR);
    assert_int_equal(wall_steps_lowest_ms(&steps, now_ms, 2 * HOUR), start_ms - HOUR);
    assert_false(wall_steps_went_back(&steps));
}

TEST(test_nothing_is_too_old_after_any_two_steps)
{
    static const int64_t sizes_ms[] = {-8 * HOUR, -10 * MINUTE, 10 * MINUTE, 8 * HOUR};
    enum { MINUTES = 90 };
    for (unsigned pair = 0; pair < 16; pair++) {
        struct wall_steps steps = {0};
        int64_t stamps_ms[MINUTES], now_ms = start_ms;
        for (int i = 0; i < MINUTES; i++, now_ms += MINUTE) {
            if (i == 30 || i == 60) {
                const int64_t size_ms = sizes_ms[i == 30 ? pair / 4 : pair % 4];
                wall_steps_add(&steps, now_ms += size_ms, size_ms, 0);
            }
            stamps_ms[i] = now_ms;
            for (int k = 0; k <= i; k++) {
                const int64_t age_ms = wall_steps_age_ms(&steps, now_ms, stamps_ms[k]);
                assert_true(age_ms >= 0 && age_ms <= (i - k) * MINUTE);
                assert_true(age_ms == (i - k) * MINUTE || wall_steps_went_back(&steps));
                assert_true(stamps_ms[k] >= wall_steps_lowest_ms(&steps, now_ms, (i - k) * MINUTE + 1));
            }
        }
    }
}

enum { STEPS = 10 * WALL_STEPS_MAX, STAMPS_PER_ERA = 3, STAMPS = STEPS * STAMPS_PER_ERA };

/* A record, and the time for which the cluster had run when it was written. */
struct stamp {
    int64_t timestamp_ms, written_ms;
};

TEST(test_records_expire_on_a_machine_that_sleeps_every_night)
{
    struct wall_steps steps = {0};
    const int64_t day_ms = 24 * HOUR, awake_ms = 8 * HOUR;
    for (int64_t day = 1; day <= STEPS; day++) {
        const int64_t now_ms = start_ms + day * day_ms;
        wall_steps_add(&steps, now_ms, day_ms - awake_ms, 0);
        for (int64_t days = 1; days <= day; days++) {
            const int64_t age_ms = days * awake_ms - HOUR;
            assert_in_range(wall_steps_age_ms(&steps, now_ms, now_ms - days * day_ms + HOUR), age_ms / 2,
                            age_ms);
        }
    }
    assert_int_equal(steps.count, WALL_STEPS_MAX);
    assert_false(wall_steps_load(&steps, steps.items[0]));
}

static int64_t random_duration_ms(void)
{
    return (int64_t)MINUTE * (1 + rand() % 60) << rand() % 8;
}

static void assert_none_is_too_old(const struct wall_steps *steps, struct stamp now,
                                   const struct stamp *stamps, size_t count)
{
    for (const struct stamp *s = stamps; s < stamps + count; s++) {
        const int64_t age_ms = now.written_ms - s->written_ms;
        assert_true(wall_steps_age_ms(steps, now.timestamp_ms, s->timestamp_ms) <= age_ms);
        assert_true(s->timestamp_ms >= wall_steps_lowest_ms(steps, now.timestamp_ms, age_ms + 1));
    }
}

TEST(test_nothing_is_too_old_after_many_steps)
{
    for (unsigned seed = 0; seed < 20; seed++) {
        static struct stamp stamps[STAMPS];
        struct wall_steps steps = {0};
        struct stamp now = {start_ms, 0};
        srand(seed);
        for (size_t count = 0; count < STAMPS;) {
            const int64_t run_ms = random_duration_ms();
            now = (struct stamp){now.timestamp_ms + run_ms, now.written_ms + run_ms};
            stamps[count++] = now;
            if (count % STAMPS_PER_ERA != 0)
                continue;

            const int64_t size_ms = random_duration_ms() * ((unsigned)rand() % 4 < seed % 5 ? -5 : 5);
            wall_steps_add(&steps, now.timestamp_ms += size_ms, size_ms, 0);
            assert_none_is_too_old(&steps, now, stamps, count);
        }
    }
}
