/* Tests the parsing and validation of topic settings and topic names. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/cluster/metadata/metadata.h"
#include "proto/batch.h"
#include "proto/error.h"
#include <string.h>

TEST(test_defaults_match_documentation)
{
    struct topic_config config;
    topic_config_defaults(&config);
    assert_int_equal(config.retention_ms, 7 * 24 * 3600 * INT64_C(1000));
    assert_int_equal(config.retention_bytes, -1);
    assert_int_equal(config.segment_bytes, 256 << 20);
    assert_int_equal(config.segment_ms, 7 * 24 * 3600 * INT64_C(1000));
    assert_int_equal(config.max_message_bytes, 1048588);
    assert_int_equal(config.min_insync_replicas, 1);
    assert_int_equal(config.compression, -1);
    assert_false(config.log_append_time);
}

TEST(test_every_default_value_is_accepted)
{
    struct topic_config defaults;
    struct topic_config config;
    struct error error;
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    topic_config_defaults(&defaults);
    config = defaults;
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(topic_config_set(&config, keys[i].name, keys[i].default_value, &error), 0);
        assert_true(strlen(keys[i].help) > 0);
    }
    assert_true(topic_config_equal(&config, &defaults));
}

TEST(test_valid_value_updates_config)
{
    struct topic_config config;
    struct error error;
    topic_config_defaults(&config);
    assert_int_equal(topic_config_set(&config, "retention.ms", "-1", &error), 0);
    assert_int_equal(topic_config_set(&config, "segment.bytes", "65536", &error), 0);
    assert_int_equal(topic_config_set(&config, "compression.type", "zstd", &error), 0);
    assert_int_equal(topic_config_set(&config, "message.timestamp.type", "LogAppendTime", &error), 0);
    assert_int_equal(topic_config_set(&config, "min.insync.replicas", "2", &error), 0);
    assert_int_equal(config.retention_ms, -1);
    assert_int_equal(config.segment_bytes, 65536);
    assert_int_equal(config.compression, BATCH_ZSTD);
    assert_true(config.log_append_time);
    assert_int_equal(config.min_insync_replicas, 2);
    assert_int_equal(topic_config_set(&config, "compression.type", "uncompressed", &error), 0);
    assert_int_equal(config.compression, BATCH_NONE);
}

struct rejection {
    const char *name;
    const char *value;
    const char *expected_text;
};

TEST(test_invalid_value_is_rejected_with_reason)
{
    static const struct rejection rejections[] = {
        {"retention.ms", "-2", "-1 to 9223372036854775807"},
        {"retention.ms", "99999999999999999999", "out of range"},
        {"retention.ms", "7d", "not a whole number"},
        {"retention.ms", "", "not a whole number"},
        {"retention.ms", "5 5", "not a whole number"},
        {"segment.bytes", "65535", "65536 to 2147483647"},
        {"max.message.bytes", "2147483648", "0 to 2147483647"},
        {"min.insync.replicas", "0", "1 to 2147483647"},
        {"compression.type", "brotli", "allowed: producer, uncompressed, gzip, snappy, lz4, zstd"},
        {"compression.gzip.level", "0", "1 to 9, or -1"},
        {"compression.gzip.level", "10", "out of range"},
        {"compression.lz4.level", "18", "1 to 17"},
        {"flush.messages", "0", "out of range"},
        {"flush.ms", "soon", "not a whole number"},
        {"preallocate", "1", "true, false"},
        {"min.cleanable.dirty.ratio", "1.01", "0 to 1"},
        {"leader.replication.throttled.replicas", "*,0:1", "PARTITION:BROKER"},
        {"leader.replication.throttled.replicas", "0:1,2", "PARTITION:BROKER"},
        {"message.timestamp.difference.max.ms", "5", "use message.timestamp.before.max.ms"},
        {"cleanup.policy", "delete,Compact", "allowed: delete, compact"},
        {"cleanup.policy", "delete,", "allowed: delete"},
        {"message.timestamp.type", "createtime", "allowed: CreateTime, LogAppendTime"},
        {"retention.mss", "1", "did you mean retention.ms?"},
        {"zookeeper", "1", "unknown setting zookeeper"},
    };
    for (size_t i = 0; i < sizeof rejections / sizeof rejections[0]; i++) {
        const struct rejection *r = &rejections[i];
        struct topic_config defaults;
        struct topic_config config;
        struct error error;
        topic_config_defaults(&defaults);
        config = defaults;
        assert_int_equal(topic_config_set(&config, r->name, r->value, &error), ERR_INVALID_CONFIG);
        assert_non_null(strstr(error.message, r->expected_text));
        assert_non_null(strstr(error.message, r->name));
        assert_true(topic_config_equal(&config, &defaults));
    }
}

/* The values cover the range limits and the spellings that Kafka 4.3 accepts. */
TEST(test_values_that_kafka_allows_are_accepted)
{
    static const char *const legal[][2] = {
        {"cleanup.policy", " delete , compact,delete"},
        {"compression.type", " gzip"},
        {"compression.zstd.level", "-131072"},
        {"compression.zstd.level", "22"},
        {"follower.replication.throttled.replicas", "0:1, 1:2,"},
        {"leader.replication.throttled.replicas", "*"},
        {"local.retention.ms", "1000"},
        {"max.message.bytes", "0"},
        {"max.message.bytes", "2147483647"},
        {"message.timestamp.after.max.ms", "0"},
        {"min.cleanable.dirty.ratio", "1e-1"},
        {"min.insync.replicas", "2147483647"},
        {"preallocate", "TRUE "},
        {"remote.storage.enable", "TRUE"},
        {"unclean.leader.election.enable", "true"},
        {"retention.bytes", "-9223372036854775808"},
        {"retention.ms", " +5 "},
        {"segment.bytes", "2147483647"},
        {"segment.ms", "1"},
    };
    struct topic_config config;
    struct error error;
    topic_config_defaults(&config);
    for (size_t i = 0; i < sizeof legal / sizeof legal[0]; i++) {
        if (topic_config_set(&config, legal[i][0], legal[i][1], &error) != 0) {
            fail_msg("%s", error.message);
        }
    }
    assert_int_equal(config.cleanup, TOPIC_CLEANUP_DELETE | TOPIC_CLEANUP_COMPACT);
    assert_int_equal(config.min_dirty_ratio, TOPIC_RATIO_ONE / 10);
    assert_int_equal(config.retention_ms, 5);
    assert_int_equal(config.segment_bytes, INT32_MAX);
    assert_int_equal(topic_config_set(&config, "cleanup.policy", "", &error), 0);
    assert_int_equal(config.cleanup, 0);
}

static void assert_resolved(const char *current, enum topic_config_operation operation, const char *operand,
                            const char *expected)
{
    char result[TOPIC_CONFIG_VALUE_MAX + 1];
    struct error error;
    assert_int_equal(topic_config_resolve("leader.replication.throttled.replicas", current, operation,
                                          operand, result, &error),
                     0);
    assert_string_equal(result, expected);
}

TEST(test_list_append_and_subtract_yield_complete_list)
{
    assert_resolved(NULL, TOPIC_CONFIG_APPEND, "0:1", "0:1");
    assert_resolved("0:1, 0:2", TOPIC_CONFIG_APPEND, "0:2,0:3, 0:3", "0:1,0:2,0:3");
    assert_resolved("0:1,0:11,0:2", TOPIC_CONFIG_SUBTRACT, "0:1,9:9", "0:11,0:2");
    assert_resolved("0:1", TOPIC_CONFIG_SUBTRACT, "0:1", "");
    assert_resolved("0:1", TOPIC_CONFIG_SET, " 0:2", " 0:2");

    char full[TOPIC_CONFIG_VALUE_MAX + 1] = "", result[TOPIC_CONFIG_VALUE_MAX + 1];
    struct error error;
    memset(full, '1', TOPIC_CONFIG_VALUE_MAX);
    assert_int_equal(topic_config_resolve("cleanup.policy", full, TOPIC_CONFIG_APPEND, "2", result, &error),
                     ERR_INVALID_CONFIG);
    assert_non_null(strstr(error.message, "too long"));
}

TEST(test_topic_name_check_accepts_only_valid_names)
{
    char longest[TOPIC_NAME_MAX + 2];
    memset(longest, 'a', sizeof longest);
    longest[TOPIC_NAME_MAX] = '\0';
    assert_int_equal(topic_name_check(longest), 0);
    longest[TOPIC_NAME_MAX] = 'a';
    longest[TOPIC_NAME_MAX + 1] = '\0';
    assert_int_equal(topic_name_check(longest), ERR_INVALID_TOPIC);
    assert_int_equal(topic_name_check("order.created_v2-eu"), 0);
    assert_int_equal(topic_name_check("..."), 0);
    static const char *const wrong[] = {"", ".", "..", "a b", "a/b", "caf\xc3\xa9", "a\n"};
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_int_equal(topic_name_check(wrong[i]), ERR_INVALID_TOPIC);
    }
}
