/* Tests suggestions for mistyped names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/util/nearest.h"
#include <string.h>

static const char *const names[] = {"retention.ms", "retention.bytes", "segment.bytes", "segment.ms", "acks"};
enum { NAMES = sizeof names / sizeof names[0] };

static void test_nearest_name_is_suggested_for_typo(void **state)
{
    (void)state;
    assert_string_equal(nearest_name("retention.m", names, NAMES), "retention.ms");
    assert_string_equal(nearest_name("retentoin.byts", names, NAMES), "retention.bytes");
    assert_string_equal(nearest_name("RETENTION_MS", names, NAMES), "retention.ms");
    assert_string_equal(nearest_name("segment-ms", names, NAMES), "segment.ms");
    assert_string_equal(nearest_name("ack", names, NAMES), "acks");
}

static void test_unrelated_name_gets_no_suggestion(void **state)
{
    (void)state;
    assert_null(nearest_name("zookeeper", names, NAMES));
    assert_null(nearest_name("heartbeat.interval.ms", (const char *[]){"commit.interval.ms"}, 1));
    assert_null(nearest_name("ssl.key.password", (const char *[]){"sasl.password"}, 1));
    assert_null(nearest_name("max-retries", (const char *[]){"max-bytes"}, 1));
    assert_null(nearest_name("dlq", (const char *[]){"tls"}, 1));
    assert_null(nearest_name("", names, NAMES));
    assert_null(nearest_name("retention.ms", names, 0));
}

static void test_very_long_name_gets_no_suggestion(void **state)
{
    (void)state;
    char long_name[4096];
    memset(long_name, 'r', sizeof long_name - 1);
    long_name[sizeof long_name - 1] = '\0';
    assert_null(nearest_name(long_name, names, NAMES));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_nearest_name_is_suggested_for_typo),
        cmocka_unit_test(test_unrelated_name_gets_no_suggestion),
        cmocka_unit_test(test_very_long_name_gets_no_suggestion),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
