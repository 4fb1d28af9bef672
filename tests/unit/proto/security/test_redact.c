/* Tests the removal of credentials from the URLs in a text. */
#include "proto/security/redact.h"
#include <stdint.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

TEST(test_url_keeps_only_its_origin_also_when_redacted_twice)
{
    static const char *const cases[][2] = {
        {"url=\"HTTPS://h:1/a\"b\" and http://h?t, s3://b/p",
         "url=\"HTTPS://h:1/...\" and http://h/..., s3://b/..."},
        {"s3://key:se/cret@b\nhttps://u:p@h", "s3:///...\nhttps:///..."},
        {"kafka://h:1?advertise=x http://h http://", "kafka://h:1?advertise=x http://h http://"},
        {"'amqp://u:p@h/v' nats://token@h", "'amqp:///...' nats:///..."},
        {"", ""},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        for (size_t k = 0; k < 2; k++) {
            char *text = redact_urls(cases[i][k]);
            assert_string_equal(text, cases[i][1]);
            free(text);
        }
    }
}
