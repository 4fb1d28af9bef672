/* Tests the verdict on a disk, from given latencies. */
#include "node/cluster/peers/disk_check.h"

#include "tests/runner/c_test.h"

enum { FAST = 1000, SLOW = 500000, UNKNOWN = 0, NEVER = -1, HOUR_MS = 3600000 };

/* Feeds the same latencies for at most `ms`. Returns the time until the verdict changes, or NEVER. */
#define FEED(d, ms, own, ...)                                                                                \
    feed(d, ms, own, (const uint64_t[]){__VA_ARGS__}, sizeof((uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))

static int feed(struct disk_check *d, int ms, uint64_t own_us, const uint64_t *peers_us, unsigned count)
{
    for (int passed_ms = DISK_CHECK_INTERVAL_MS; passed_ms <= ms; passed_ms += DISK_CHECK_INTERVAL_MS)
        if (disk_check_update(d, own_us, peers_us, count))
            return passed_ms;
    return NEVER;
}

TEST(test_disk_is_slow_after_three_seconds_and_recovers_after_ten)
{
    struct disk_check d = {0};
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, FAST, FAST), 3000);
    assert_true(d.is_slow);
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, FAST, FAST), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, UNKNOWN, FAST, FAST), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, FAST, FAST, FAST), 10000);
    assert_false(d.is_slow);
}

TEST(test_disk_is_not_slow_unless_most_peers_are_far_faster)
{
    struct disk_check d = {0};
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, SLOW, FAST), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, 9 * SLOW, SLOW, SLOW), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, SLOW, SLOW, FAST, FAST), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, UNKNOWN, UNKNOWN), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, 40000, 100, 100), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, 150000, 20000, 20000), NEVER);
    assert_int_equal(feed(&d, HOUR_MS, SLOW, NULL, 0), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, SLOW, FAST, FAST, FAST), 3000);
}

TEST(test_short_stalls_give_no_verdict_unless_they_take_most_of_the_time)
{
    struct disk_check d = {0};
    for (int i = 0; i < 100; i++) {
        assert_int_equal(FEED(&d, 2000, SLOW, FAST, FAST), NEVER);
        assert_int_equal(FEED(&d, 2000, FAST, FAST, FAST), NEVER);
    }
    assert_int_equal(FEED(&d, 2000, SLOW, FAST, FAST), NEVER);
    assert_int_equal(FEED(&d, 500, FAST, FAST, FAST), NEVER);
    assert_int_equal(FEED(&d, 2000, SLOW, FAST, FAST), 1500);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(FEED(&d, 6000, FAST, FAST, FAST), NEVER);
        assert_int_equal(FEED(&d, 1000, SLOW, FAST, FAST), NEVER);
    }
}

TEST(test_slow_disk_recovers_only_when_it_is_like_the_fastest)
{
    struct disk_check d = {0};
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, FAST), 3000);
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, SLOW, FAST), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, 40000, FAST, FAST), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, 40000, 20000, 20000), 10000);
}

TEST(test_each_relapse_doubles_the_recovery_time_up_to_a_limit)
{
    struct disk_check d = {0};
    static const int expected_s[] = {10, 20, 40, 80, 160, 320, 640, 640};
    for (size_t i = 0; i < sizeof expected_s / sizeof *expected_s; i++) {
        assert_int_equal(FEED(&d, HOUR_MS, SLOW, FAST, FAST), 3000);
        assert_int_equal(disk_check_recovery_ms(&d), expected_s[i] * 1000);
        assert_int_equal(FEED(&d, HOUR_MS, FAST, FAST, FAST), expected_s[i] * 1000);
    }
    assert_int_equal(FEED(&d, 600000, FAST, FAST, FAST), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, FAST, FAST), 3000);
    assert_int_equal(disk_check_recovery_ms(&d), 10000);
}

TEST(test_disk_is_slow_among_peers_that_are_not_fast_either)
{
    struct disk_check d = {0};
    assert_int_equal(FEED(&d, HOUR_MS, 2000000, 60000, 60000), 3000);
    assert_int_equal(FEED(&d, HOUR_MS, 400000, 60000, 60000), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, 60000, 60000, 60000), 10000);
}

TEST(test_disk_recovers_although_one_peer_has_always_been_far_faster)
{
    struct disk_check d = {0};
    assert_int_equal(FEED(&d, HOUR_MS, 30000, FAST, 30000), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, FAST, 30000), 3000);
    assert_int_equal(FEED(&d, HOUR_MS, SLOW, FAST, SLOW), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, 100000, FAST, FAST), NEVER);
    assert_int_equal(FEED(&d, HOUR_MS, 30000, FAST, 30000), 10000);
}
