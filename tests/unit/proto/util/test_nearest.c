/* Tests suggestions for mistyped names. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "proto/util/nearest.h"
#include <string.h>

static const char *const names[] = {"retention.ms", "retention.bytes", "segment.bytes", "segment.ms", "acks"};
enum { NAMES = sizeof names / sizeof names[0] };

TEST(test_nearest_name_is_suggested_for_typo)
{
    assert_string_equal(nearest_name("retention.m", names, NAMES), "retention.ms");
    assert_string_equal(nearest_name("retentoin.byts", names, NAMES), "retention.bytes");
    assert_string_equal(nearest_name("RETENTION_MS", names, NAMES), "retention.ms");
    assert_string_equal(nearest_name("segment-ms", names, NAMES), "segment.ms");
    assert_string_equal(nearest_name("ack", names, NAMES), "acks");
}

TEST(test_unrelated_name_gets_no_suggestion)
{
    assert_null(nearest_name("zookeeper", names, NAMES));
    assert_null(nearest_name("heartbeat.interval.ms", (const char *[]){"commit.interval.ms"}, 1));
    assert_null(nearest_name("ssl.key.password", (const char *[]){"sasl.password"}, 1));
    assert_null(nearest_name("max-retries", (const char *[]){"max-bytes"}, 1));
    assert_null(nearest_name("dlq", (const char *[]){"tls"}, 1));
    assert_null(nearest_name("", names, NAMES));
    assert_null(nearest_name("retention.ms", names, 0));
}

TEST(test_very_long_name_gets_no_suggestion)
{
    char long_name[4096];
    memset(long_name, 'r', sizeof long_name - 1);
    long_name[sizeof long_name - 1] = '\0';
    assert_null(nearest_name(long_name, names, NAMES));
}
