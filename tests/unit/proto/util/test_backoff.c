/* Tests the exponential backoff. */
#include "proto/util/backoff.h"

#include "tests/runner/c_test.h"

TEST(test_delay_doubles_up_to_its_limit)
{
    static const uint64_t expected[] = {50, 100, 200, 400, 401, 401};
    uint64_t delay = 0;
    for (size_t i = 0; i < sizeof expected / sizeof *expected; i++) {
        delay = backoff_next(50, 401, delay);
        assert_int_equal(delay, expected[i]);
        assert_int_equal(backoff_delay(50, 401, i), expected[i]);
    }
}

TEST(test_extreme_arguments_do_not_overflow)
{
    assert_int_equal(backoff_delay(2, 1000, 63), 1000);
    assert_int_equal(backoff_delay(1, 1000, 64), 1000);
    assert_int_equal(backoff_delay(0, 1000, UINT64_MAX), 0);
    assert_int_equal(backoff_next(2000, 1000, 0), 1000);
    assert_int_equal(backoff_next(1, UINT64_MAX, UINT64_MAX - 1), UINT64_MAX);
}
