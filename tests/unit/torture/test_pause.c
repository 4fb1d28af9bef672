/* Tests the torture test's measurement of client pauses. */
#include "tests/torture/pause.h"

#include "tests/runner/c_test.h"

#define SECOND_NS UINT64_C(1000000000)

enum { LIMIT_S = PAUSE_LIMIT_MS / 1000 };

/* Samples two partitions once per second, from `from_s` to `to_s` inclusive. Partition 0 always advances;
 * partition 1 stays at `stalled_at`. */
static void sample_stall(struct pause_meter *meter, uint64_t from_s, uint64_t to_s, uint64_t stalled_at,
                         uint64_t available_since_ns)
{
    for (uint64_t s = from_s; s <= to_s; s++) {
        pause_sample(meter, (const uint64_t[]){s, stalled_at}, s * SECOND_NS, available_since_ns);
    }
}

TEST(test_check_fails_if_one_partition_pauses_too_long)
{
    struct pause_meter meter = {.partitions = 2};
    sample_stall(&meter, 5, 5 + LIMIT_S, 1, 0);
    assert_true(pause_within_limit(&meter));

    sample_stall(&meter, 6 + LIMIT_S, 6 + LIMIT_S, 1, 0);
    sample_stall(&meter, 7 + LIMIT_S, 8 + LIMIT_S, 2, 0);
    assert_false(pause_within_limit(&meter));
    assert_int_equal(meter.longest_ns, (LIMIT_S + 1) * SECOND_NS);
    assert_int_equal(meter.longest_end_ns, (LIMIT_S + 6) * SECOND_NS);
    assert_int_equal(meter.longest_partition, 1);
}

TEST(test_pause_counts_from_start_of_service_if_partition_never_advances)
{
    struct pause_meter meter = {.partitions = 2};
    sample_stall(&meter, 100, 107, 0, 100 * SECOND_NS);
    assert_int_equal(meter.longest_ns, 7 * SECOND_NS);
}

TEST(test_pauses_before_and_after_outage_are_measured_separately)
{
    struct pause_meter meter = {.partitions = 2};
    sample_stall(&meter, 1, 4, 1, 0);
    sample_stall(&meter, 5, 100, 1, PAUSE_OUTAGE);
    assert_int_equal(meter.longest_ns, 3 * SECOND_NS);

    sample_stall(&meter, 101, 115, 1, 110 * SECOND_NS);
    assert_int_equal(meter.longest_ns, 5 * SECOND_NS);
}

TEST(test_no_pause_is_counted_if_partition_advanced_between_samples)
{
    struct pause_meter meter = {.partitions = 2};
    sample_stall(&meter, 1, 1, 1, 0);
    sample_stall(&meter, 100, 100, 2, 0);
    assert_int_equal(meter.longest_ns, 0);
}
