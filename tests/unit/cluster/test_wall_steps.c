#include "node/cluster/clock/wall_steps.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { MINUTE = 60 * 1000, HOUR = 60 * MINUTE };

static const int64_t start_ms = INT64_C(1800000000000);

static void test_age_omits_a_step_forward(void **state)
{
    (void)state;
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

static void test_nothing_is_too_old_after_any_two_steps(void **state)
{
    (void)state;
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

static void test_full_list_loses_its_oldest_step(void **state)
{
    (void)state;
    struct wall_steps steps = {0};
    for (int64_t i = 0; i <= WALL_STEPS_MAX; i++)
        wall_steps_add(&steps, start_ms + i * HOUR, MINUTE, 0);
    assert_int_equal(steps.count, WALL_STEPS_MAX);
    assert_int_equal(steps.items[0].to_ms, start_ms + HOUR);
    assert_false(wall_steps_load(&steps, steps.items[0]));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_age_omits_a_step_forward),
        cmocka_unit_test(test_nothing_is_too_old_after_any_two_steps),
        cmocka_unit_test(test_full_list_loses_its_oldest_step),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
