/* Tests reading and writing Kafka consumer subscriptions and assignments. */
#include "proto/kafka/consumer_protocol.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define LITERAL(text) text, sizeof(text) - 1
#define TOPICS        "\0\0\0\2\0\1x\0\2yz"
#define PARTITIONS    "\0\0\0\2\0\1x\0\0\0\2\0\0\0\0\0\0\0\7\0\2yz\0\0\0\1\0\0\0\3"
#define NO_USER_DATA  "\xff\xff\xff\xff"

enum { TEXT_SIZE = 100 };

static bool print_topic(void *data, const struct consumer_topic *topic)
{
    char *text = data;
    text += strlen(text);
    text += sprintf(text, " %.*s", topic->name.size, topic->name.data);
    for (uint32_t i = 0; i < topic->partition_count; i++)
        text += sprintf(text, "/%u", consumer_topic_partition(topic, i));
    return true;
}

static bool ignore_topic(void *data, const struct consumer_topic *topic)
{
    (void)data, (void)topic;
    return true;
}

static void assert_subscription(const void *bytes, size_t size)
{
    char text[TEXT_SIZE] = "";
    assert_true(consumer_subscription_read(bytes, size, print_topic, text));
    assert_string_equal(text, " x yz");
}

TEST(test_subscription_of_any_version_yields_its_topics)
{
    assert_subscription(LITERAL("\0\0" TOPICS NO_USER_DATA));
    assert_subscription(LITERAL("\0\1" TOPICS "\0\0\0\2uu" PARTITIONS));
    assert_subscription(LITERAL("\0\3" TOPICS NO_USER_DATA PARTITIONS "\0\0\0\5\0\4west"));
    assert_subscription(LITERAL("\0\77" TOPICS NO_USER_DATA "fields of the future"));
}

TEST(test_assignment_yields_its_partitions)
{
    char text[TEXT_SIZE] = "";
    assert_true(consumer_assignment_read(LITERAL("\0\3" PARTITIONS NO_USER_DATA), print_topic, text));
    assert_string_equal(text, " x/0/7 yz/3");
}

TEST(test_truncated_or_malformed_bytes_are_rejected)
{
    static const char subscription[] = "\0\0" TOPICS "\0\0\0\1u",
                      assignment[] = "\0\0" PARTITIONS NO_USER_DATA;
    for (size_t size = 0; size < sizeof(subscription) - 1; size++)
        assert_false(consumer_subscription_read(subscription, size, ignore_topic, NULL));
    for (size_t size = 0; size < sizeof(assignment) - 1; size++)
        assert_false(consumer_assignment_read(assignment, size, ignore_topic, NULL));
    assert_false(consumer_subscription_read(NULL, 0, ignore_topic, NULL));
    assert_false(consumer_subscription_read(LITERAL("\xff\xff" TOPICS NO_USER_DATA), ignore_topic, NULL));
    assert_false(
        consumer_subscription_read(LITERAL("\0\0\xff\xff\xff\xff" NO_USER_DATA), ignore_topic, NULL));
    assert_false(
        consumer_assignment_read(LITERAL("\0\0\0\0\0\1\0\1x\x40\0\0\0" NO_USER_DATA), ignore_topic, NULL));
}

static void assert_written(struct bytes *out, const void *expected, size_t size)
{
    assert_int_equal(out->size, size);
    assert_memory_equal(out->data, expected, size);
    bytes_clear(out);
}

TEST(test_writers_produce_version_0)
{
    static const char *const topics[] = {"x", "yz"};
    static const struct consumer_partition partitions[] = {{"x", 0}, {"x", 7}, {"yz", 3}};
    struct bytes out;
    bytes_init(&out);
    consumer_subscription_write(&out, topics, 2);
    assert_written(&out, LITERAL("\0\0" TOPICS NO_USER_DATA));
    consumer_assignment_write(&out, partitions, 3);
    assert_written(&out, LITERAL("\0\0" PARTITIONS NO_USER_DATA));
    consumer_assignment_write(&out, NULL, 0);
    assert_written(&out, LITERAL("\0\0\0\0\0\0" NO_USER_DATA));
    bytes_close(&out);
}
