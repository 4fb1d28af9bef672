/* Tests the per-host rate limit for log lines. */
#include <stdint.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

#include "node/base/log_limit.h"

TEST(test_log_limit_allows_one_line_per_host_and_interval)
{
    struct log_limit l = {0};
    assert_int_equal(log_limit_pass(&l, 5, "rejected", "10.0.0.1:1000"), 0);
    for (unsigned i = 0; i < 500; i++)
        assert_int_equal(log_limit_pass(&l, 6 + i, "rejected", i % 2 ? "10.0.0.1:1" : "10.0.0.1:65000"), -1);
    assert_int_equal(log_limit_pass(&l, 7, "rejected", "10.0.0.2:1000"), 0); /* A different host. */
    assert_int_equal(log_limit_pass(&l, 8, "garbage", "10.0.0.1:1000"), 0);  /* A different message. */
    assert_int_equal(log_limit_pass(&l, 5 + LOG_LIMIT_INTERVAL_MS, "rejected", "10.0.0.1:7"), 500);
    assert_int_equal(log_limit_pass(&l, 6 + 2 * LOG_LIMIT_INTERVAL_MS, "rejected", "10.0.0.1:7"), 0);
}

/* The number of lines is limited regardless of the number of hosts. */
TEST(test_log_limit_caps_total_lines_from_many_hosts)
{
    struct log_limit l = {0};
    unsigned lines = 0;
    for (unsigned i = 0; i < 10000; i++) {
        char peer[32];
        snprintf(peer, sizeof(peer), "[fe80::%x]:9", i);
        lines += log_limit_pass(&l, 1, "rejected", peer) >= 0;
    }
    assert_int_equal(lines, LOG_LIMIT_HOSTS + 1);
    assert_int_equal(log_limit_pass(&l, 1 + LOG_LIMIT_INTERVAL_MS, "rejected", "[fe80::270f]:9"), 0);
}
