/* Tests options, error codes, the key partitioner and timers. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/api/client.h"
#include "client/core/base/options.h"
#include "proto/batch.h"
#include "proto/error.h"
#include <string.h>

TEST(test_public_error_code_has_the_class_of_its_wire_code)
{
#define X(name, number, cls, text)                                                                           \
    assert_int_equal(flotilla_error_class_of(client_public_error(ERR_##name)), (int)FLOTILLA_CLASS_##cls);
    ERROR_TABLE(X)
#undef X
    assert_int_equal(flotilla_error_class_of(0), FLOTILLA_CLASS_NONE);
    assert_string_equal(flotilla_error_name(FLOTILLA_ERR_TIMED_OUT), "timed_out");
    assert_string_equal(flotilla_error_name(-999), "unknown");
}

static void check_rejected(struct flotilla_options *o, const char *name, const char *value,
                           const char *expected)
{
    char error[200];

    assert_int_equal(flotilla_options_set(o, name, value, error, sizeof(error)),
                     FLOTILLA_ERR_INVALID_ARGUMENT);
    if (strstr(error, expected) == NULL)
        fail_msg("'%s' is not in: %s", expected, error);
}

TEST(test_option_with_invalid_value_is_rejected_with_reason)
{
    struct flotilla_options *o = flotilla_options_create();
    struct client_settings s;

    check_rejected(o, "ack", "all", "did you mean acks?");
    check_rejected(o, "message.timeout.ms", "1", "did you mean delivery.timeout.ms?");
    check_rejected(o, "sasl.username", "u", "did you mean sasl.user?");
    check_rejected(o, "auto.offset.reset", "latest", "did you mean offset.reset?");
    check_rejected(o, "linger_ms", "1", "linger.ms");
    check_rejected(o, "acks", "2", "all 1 0");
    check_rejected(o, "in.flight", "6", "1 to 5");
    check_rejected(o, "batch.bytes", "10t", "suffixes");
    check_rejected(o, "batch.bytes", "-1", "not a number");
    check_rejected(o, "linger.ms", "5k", "not a number");
    check_rejected(o, "buffer.bytes", "99999999999999999999", "not a number");
    check_rejected(o, "client.id", "", "1 to 249");
    assert_int_equal(flotilla_options_set(o, "batch.bytes", "2m", NULL, 0), 0);
    assert_int_equal(flotilla_options_set(o, "compression", "zstd", NULL, 0), 0);
    assert_int_equal(flotilla_options_set(o, "acks", "1", NULL, 0), 0);
    assert_string_equal(flotilla_options_get(o, "batch.bytes"), "2m");
    assert_null(flotilla_options_get(o, "batch"));
    client_settings_from(&s, o);
    assert_int_equal(s.batch_bytes, 2 * 1024 * 1024);
    assert_int_equal(s.compression, BATCH_ZSTD);
    assert_int_equal(s.acks, ACKS_OPTION_LEADER);
    client_settings_from(&s, NULL);
    assert_int_equal(s.acks, ACKS_OPTION_ALL);
    assert_int_equal(s.idempotence, 1);
    flotilla_options_destroy(o);
}

/* The choices of the `compression` option must be in the order of enum batch_codec. */
TEST(test_compression_choices_match_codec_order)
{
    static const char *const names[] = {"none", "gzip", "snappy", "lz4", "zstd"};

    for (int i = BATCH_GZIP; i <= BATCH_ZSTD; i++)
        assert_int_equal(batch_codec_parse(names[i]), i);
}

/* The vectors come from the murmur2 tests of Kafka and librdkafka. They cover every length of the unaligned
 * tail, and the empty key. */
TEST(test_partition_for_key_matches_kafka_clients)
{
    static const struct {
        const char *key;
        uint32_t hash;
    } vectors[] = {
        {"21", (uint32_t)-973932308},
        {"foobar", (uint32_t)-790332482},
        {"a-little-bit-long-string", (uint32_t)-985981536},
        {"a-little-bit-longer-string", (uint32_t)-1486304829},
        {"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", (uint32_t)-58897971},
        {"abc", 479470107},
        {"kafka", 0xd067cf64},
        {"amqp", 767747138},
        {"giberish123456789", 0x8f552b0c},
        {"1234", 0x9fc97b14},
        {"234", 0xe7c009ca},
        {"34", 0x873930da},
        {"4", 0x5a4b5ca1},
        {"", 0x106e08d9},
    };
    static const int32_t counts[] = {1, 2, 3, 6, 12, 100, 1000003};

    for (size_t i = 0; i < sizeof(vectors) / sizeof(vectors[0]); i++)
        for (size_t j = 0; j < sizeof(counts) / sizeof(counts[0]); j++)
            assert_int_equal(flotilla_partition_for_key(vectors[i].key, strlen(vectors[i].key), counts[j]),
                             (int32_t)(vectors[i].hash & 0x7fffffff) % counts[j]);
}

TEST(test_group_maps_to_partition_by_crc32c)
{
    assert_int_equal(flotilla_group_partition("123456789", 1000), 0xe3069283 % 1000); /* The check value. */
}
