/* Tests streams where they meet topics, elections and definitions. tests/differential/amqp/features.py
 * compares the rest with RabbitMQ. */
#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "tests/unit/support/protocols/amqp_node.h"
#include "tests/unit/support/transaction_producer.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define STREAM "x-queue-type=stream "

enum { QUIET_MS = 3000 };

static struct amqp_node node;
static struct amqp_client *const c = &node.client, *const other = &node.other;
static struct client native;

static void open_nodes(unsigned count)
{
    amqp_node_open(&node, count, NULL);
    local_nodes_connect(&node.cluster, 0, &native);
}

static int set_up(void **)
{
    open_nodes(1);
    return 0;
}

static int tear_down(void **)
{
    client_close(&native);
    amqp_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void consume(struct amqp_client *a, const char *stream, uint16_t prefetch, const char *arguments)
{
    amqp_client_call(a, METHOD(BASIC_QOS, .prefetch_count = prefetch));
    amqp_client_call(a, METHOD(BASIC_CONSUME, .queue = amqp_text_of(stream),
                               .arguments = amqp_client_table(a, arguments)));
}

/* Returns the offset of the last delivery. */
static int64_t offset_of(const struct amqp_client *a)
{
    struct amqp_value value;
    int64_t offset = -1;
    assert_true(amqp_table_find(a->content.properties[AMQP_HEADERS], "x-stream-offset", &value));
    assert_true(amqp_value_integer(value, &offset));
    return offset;
}

static int64_t next_offset(struct amqp_client *a)
{
    amqp_client_expect(a, AMQP_BASIC_DELIVER);
    return offset_of(a);
}

static int declare(const char *name, const char *arguments)
{
    return amqp_client_try(c, METHOD(QUEUE_DECLARE, .queue = amqp_text_of(name), .durable = true,
                                     .arguments = amqp_client_table(c, arguments)));
}

static void assert_topic_setting(const char *topic, const char *name, const char *expected)
{
    json_t *result;
    assert_int_equal(client_run(&native, &result, "getTopic", "{'topic': '%s'}", topic), 0);
    assert_string_equal(json_string_value(json_object_get(json_object_get(result, "settings"), name)),
                        expected);
    json_decref(result);
}

static int alter_topic(const char *change)
{
    return client_run(&native, NULL, "alterTopic", "{'topic': 's', %s}", change);
}

/* ---- the topic ---- */

TEST(test_stream_and_topic_have_the_same_records)
{
    uint8_t id[16];
    create_configured_topic(&native, "s", 1, 1, "'compression.type': 'zstd'", id);
    assert_int_equal(produce(&native, id, 0, "m", 3, -1, NULL), 0);
    amqp_client_declare(c, "s", STREAM);
    amqp_client_declare(c, "attached", "x-topic=s");
    amqp_client_publish(c, "", "s", "m-3");
    assert_int_equal(amqp_client_count(c, "s"), 4);
    amqp_client_get(c, "attached", "m-3");
    consume(other, "s", 10, "x-stream-offset=1");
    amqp_client_delivery(other, "m-1");
    amqp_client_delivery(other, "m-2");
    amqp_client_delivery(other, "m-3");
    assert_int_equal(offset_of(other), 3);

    assert_int_equal(client_run(&native, NULL, "deleteTopic", "{'topic': 's', 'discard_messages': true}"), 0);
    amqp_client_expect(other, AMQP_BASIC_CANCEL);
}

TEST(test_limits_of_stream_are_the_retention_of_its_topic)
{
    amqp_client_declare(c, "s", STREAM "x-max-age=2h x-stream-max-segment-size-bytes=500");
    assert_topic_setting("s", "retention.ms", "7200000");
    assert_topic_setting("s", "retention.bytes", "-1");
    assert_topic_setting("s", "segment.bytes", "65536");
    assert_int_equal(alter_topic("'settings': {'retention.ms': '5'}"), ERR_INVALID_CONFIG);
    assert_int_equal(alter_topic("'settings': {'cleanup.policy': 'compact'}"), ERR_INVALID_CONFIG);
    assert_int_equal(alter_topic("'partitions': 2"), ERR_INVALID_CONFIG);
    assert_int_equal(alter_topic("'settings': {'retention.bytes': '5000000'}"), 0);
    assert_int_equal(client_run(&native, NULL, "alterQueue", "{'queue': 's', 'settings': {'max-age': null}}"),
                     0);
    assert_topic_setting("s", "retention.ms", "-1");
    assert_topic_setting("s", "retention.bytes", "5000000");
    assert_int_equal(client_run(&native, NULL, "alterQueue", "{'queue': 's', 'settings': {'ttl': '1s'}}"),
                     ERR_INVALID_CONFIG);

    amqp_client_call(c, METHOD(QUEUE_DELETE, .queue = TEXT("s")));
    assert_int_equal(client_run(&native, NULL, "getTopic", "{'topic': 's'}"), ERR_UNKNOWN_TOPIC);
}

TEST(test_policy_sets_the_retention_of_a_stream)
{
    amqp_client_declare(c, "s", STREAM);
    assert_int_equal(
        client_run(&native, NULL, "putPolicy",
                   "{'policy': 'p', 'pattern': '', 'settings': {'max-age': '1h'}, 'apply_to': 'streams'}"),
        0);
    amqp_client_declare(c, "later", STREAM);
    assert_topic_setting("s", "retention.ms", "3600000");
    assert_topic_setting("later", "retention.ms", "3600000");
    assert_int_equal(client_run(&native, NULL, "deletePolicy", "{'policy': 'p'}"), 0);
    assert_topic_setting("s", "retention.ms", "-1");
}

TEST(test_slow_consumer_continues_at_the_oldest_message_that_is_kept)
{
    enum { BODY_SIZE = 100 * 1024, MESSAGES = 40 };
    char *body = memset(calloc(1, BODY_SIZE), 'b', BODY_SIZE - 1);
    amqp_client_declare(c, "s", STREAM "x-max-length-bytes=300000 x-stream-max-segment-size-bytes=65536");
    consume(other, "s", 1, "");
    for (unsigned i = 0; i < MESSAGES; i++) {
        amqp_client_publish(c, "", "s", body);
        amqp_client_count(c, "s");
    }
    free(body);
    assert_int_equal(next_offset(other), 0);
    uint32_t kept;
    while ((kept = amqp_client_count(c, "s")) == MESSAGES)
        amqp_client_expect_nothing(c, 10000);
    assert_in_range(kept, 2, 6);
    amqp_client_send(other, METHOD(BASIC_ACK, .multiple = true));
    assert_int_equal(next_offset(other), MESSAGES - kept);
}

TEST(test_stream_with_named_topic_leaves_it_when_deleted)
{
    uint8_t id[16];
    create_topic(&native, "wide", 2, 1, id);
    create_topic(&native, "t", 1, 1, id);
    assert_int_equal(declare("wide", STREAM), 406);
    assert_int_equal(declare("s", STREAM "x-topic=missing"), 404);
    assert_int_equal(declare("s", STREAM "x-topic=t"), 0);
    assert_int_equal(declare("t", STREAM), 406);
    amqp_client_publish(c, "", "s", "m-0");
    assert_int_equal(amqp_client_call(c, METHOD(QUEUE_DELETE, .queue = TEXT("s")))->message_count, 1);
    assert_int_equal(read_back(&native, id, 0, 0, "m"), 1);
}

TEST(test_streams_of_virtual_hosts_have_separate_topics)
{
    assert_int_equal(client_run(&native, NULL, "putVhost", "{'vhost': 'v.1'}"), 0);
    amqp_node_reconnect(&node, other, &(struct amqp_client_options){.vhost = "v.1"});
    amqp_client_declare(c, "s", STREAM);
    amqp_client_declare(c, "a b", STREAM);
    amqp_client_declare(other, "s", STREAM);
    amqp_client_publish(c, "", "s", "m");
    assert_int_equal(amqp_client_count(c, "s"), 1);
    assert_int_equal(amqp_client_count(other, "s"), 0);
    assert_topic_setting("amq.stream.v_2E1.s", "retention.ms", "-1");
    assert_topic_setting("amq.stream..a_20b", "retention.ms", "-1");
}

TEST(test_default_queue_type_applies_only_to_new_lasting_queues_without_a_type)
{
    const struct amqp_text brief = amqp_text_of("brief"), own = amqp_text_of("own");
    assert_int_equal(declare("old", ""), 0);
    assert_int_equal(client_run(&native, NULL, "putVhost", "{'vhost': '/', 'default_queue_type': 'stream'}"),
                     0);
    assert_int_equal(declare("a b", ""), 0);
    assert_topic_setting("amq.stream..a_20b", "retention.ms", "-1");
    assert_int_equal(declare("a b", ""), 0);
    assert_int_equal(declare("a b", STREAM), 0);
    assert_int_equal(declare("old", ""), 0);
    assert_int_equal(declare("old", "x-queue-type=classic "), 0);
    assert_int_equal(declare("typed", "x-queue-type=classic x-overflow=drop-head "), 0);
    /* A stream rejects each of these three. */
    assert_int_equal(amqp_client_try(c, METHOD(QUEUE_DECLARE, .queue = amqp_text_of("not durable"))), 0);
    assert_int_equal(
        amqp_client_try(c, METHOD(QUEUE_DECLARE, .queue = brief, .durable = true, .auto_delete = true)), 0);
    assert_int_equal(
        amqp_client_try(c, METHOD(QUEUE_DECLARE, .queue = own, .durable = true, .exclusive = true)), 0);
    assert_int_equal(declare("old", STREAM), AMQP_PRECONDITION_FAILED);
}

TEST(test_consumer_gets_only_committed_transactions)
{
    struct test_producer p;
    amqp_client_declare(c, "s", STREAM);
    consume(c, "s", 10, "");
    test_producer_open(&p, &node.cluster, "id", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&p, 60000), 0);
    for (unsigned round = 0; round < 3; round++) {
        assert_int_equal(test_producer_add(&p, "s", 0), 0);
        assert_int_equal(test_producer_send(&p, "s", 0), 0);
        amqp_client_expect_nothing(c, QUIET_MS);
        assert_int_equal(test_producer_end(&p, round == 1), 0);
        if (round == 1)
            assert_int_equal(next_offset(c), 2);
        amqp_client_expect_nothing(c, QUIET_MS);
    }
    consume(other, "s", 10, "x-stream-offset=last");
    assert_int_equal(next_offset(other), 2);
    amqp_client_publish(c, "", "s", "m");
    assert_int_equal(next_offset(other), 6);
}

TEST(test_compacted_stream_needs_keys_and_dead_letter_waits)
{
    amqp_client_declare(c, "s", STREAM);
    amqp_client_declare(c, "jobs", "x-message-ttl=1 x-dead-letter-exchange=amq.fanout");
    amqp_client_bind(c, "s", "amq.fanout", "");
    assert_int_equal(alter_topic("'settings': {'cleanup.policy': 'compact'}"), 0);
    amqp_client_publish(c, "", "s", "keyless");
    assert_int_equal(amqp_client_result(c), 406);
    consume(other, "s", 10, "");
    amqp_client_publish(c, "", "jobs", "dead");
    amqp_client_expect_nothing(other, QUIET_MS);
    assert_int_equal(alter_topic("'settings': {'cleanup.policy': 'delete'}"), 0);
    amqp_client_delivery(other, "dead");
}

TEST(test_dead_letter_waits_for_the_cutover_of_the_topic)
{
    uint8_t id[16];
    create_configured_topic(&native, "s", 1, 1, "'" MIGRATION_SETTING "': 'true'", id);
    amqp_client_declare(c, "s", STREAM);
    amqp_client_declare(c, "jobs", "x-message-ttl=1 x-dead-letter-exchange=amq.fanout");
    amqp_client_bind(c, "s", "amq.fanout", "");
    consume(other, "s", 10, "");
    amqp_client_publish(c, "", "jobs", "dead");
    amqp_client_expect_nothing(other, QUIET_MS);
    assert_int_equal(alter_topic("'settings': {'" MIGRATION_SETTING "': null}"), 0);
    amqp_client_delivery(other, "dead");
    amqp_client_expect_nothing(other, QUIET_MS);
}

TEST(test_stream_declines_delayed_message)
{
    amqp_client_declare(c, "s", STREAM);
    amqp_client_call(c, METHOD(EXCHANGE_DECLARE, .exchange = TEXT("later"), .type = TEXT("x-delayed-message"),
                               .arguments = amqp_client_table(c, "x-delayed-type=fanout")));
    amqp_client_bind(c, "s", "later", "");
    amqp_client_publish(c, "later", "", "now");
    assert_int_equal(amqp_client_count(c, "s"), 1);
    const struct amqp_content content = {.properties[AMQP_HEADERS] = amqp_client_table(c, "x-delay=5000")};
    amqp_client_send_message(c, METHOD(BASIC_PUBLISH, .exchange = TEXT("later")), &content,
                             amqp_text_of("m"));
    assert_int_equal(amqp_client_count(c, "s"), 1);
    amqp_client_get(c, "s.dead", "m");
}

TEST(test_largest_message_passes_through_a_stream)
{
    char *body = memset(calloc(1, MESSAGE_BODY_MAX + 1), 'b', MESSAGE_BODY_MAX);
    amqp_client_declare(c, "s", STREAM);
    amqp_client_publish(c, "", "s", body);
    consume(c, "s", 1, "x-stream-offset=last");
    amqp_client_delivery(c, body);
    free(body);
}

/* ---- elections ---- */

TEST(test_messages_and_dead_letters_have_no_gap_at_an_election)
{
    enum { STREAMS = 3, ROUNDS = 20 };
    const char *const streams[STREAMS] = {"s0", "s1", "s2"}; /* Their leaders are on different nodes. */
    int64_t expected[STREAMS] = {0};
    tear_down(state);
    open_nodes(3);
    amqp_client_declare(c, "jobs", "x-message-ttl=1 x-dead-letter-exchange=amq.fanout");
    amqp_client_call(other, METHOD(BASIC_QOS, .prefetch_count = 100));
    for (unsigned i = 0; i < STREAMS; i++) {
        amqp_client_declare(c, streams[i], STREAM);
        amqp_client_bind(c, streams[i], "amq.fanout", "");
        amqp_client_consume(other, streams[i], streams[i]);
    }
    for (unsigned round = 0; round < ROUNDS; round++) {
        amqp_client_publish(c, "amq.fanout", "", "direct");
        amqp_client_publish(c, "", "jobs", "dead");
        amqp_client_expect_nothing(c, round % 5);
        if (round == ROUNDS / 2)
            local_nodes_kill_node(&node.cluster, 1);
    }
    for (unsigned i = 0; i < STREAMS * 2 * ROUNDS; i++) {
        int64_t offset = next_offset(other);
        assert_int_equal(offset, expected[other->method.consumer_tag.data[1] - '0']++);
    }
    amqp_client_expect_nothing(other, 20000);
}

/* ---- the API and definitions ---- */

TEST(test_api_describes_stream_and_rejects_leases)
{
    json_t *result;
    assert_int_equal(client_run(&native, NULL, "putQueue", "{'queue': 's', 'settings': {'stream': 'true'}}"),
                     0);
    assert_int_equal(declare("s", STREAM), 0);
    assert_int_equal(declare("s", ""), 406);
    amqp_client_publish(c, "", "s", "m");
    consume(c, "s", 1, "");
    assert_int_equal(client_run(&native, &result, "getQueue", "{'queue': 's'}"), 0);
    assert_true(json_is_true(json_object_get(result, "stream")));
    assert_string_equal(json_string_value(json_object_get(result, "topic")), "s");
    assert_int_equal(json_integer_value(json_object_get(result, "ready")), 1);
    assert_int_equal(json_integer_value(json_object_get(result, "leader")), 1);
    assert_null(json_object_get(result, "consumers"));
    json_decref(result);
    assert_int_equal(client_run(&native, &result, "listConsumers", "{'queue': 's'}"), 0);
    assert_int_equal(json_array_size(json_object_get(result, "items")), 1);
    json_decref(result);
    assert_int_equal(client_run(&native, NULL, "purgeQueue", "{'queue': 's'}"), ERR_UNSUPPORTED);
}

TEST(test_api_renews_queue_only_on_request)
{
    amqp_client_declare(c, "renewed", "x-expires=4000");
    amqp_client_declare(c, "described", "x-expires=4000");
    amqp_client_expect_nothing(c, QUIET_MS);
    assert_int_equal(client_run(&native, NULL, "getQueue", "{'queue': 'renewed', 'renew': true}"), 0);
    assert_int_equal(client_run(&native, NULL, "getQueue", "{'queue': 'described'}"), 0);
    amqp_client_expect_nothing(c, QUIET_MS);
    assert_int_equal(client_run(&native, NULL, "getQueue", "{'queue': 'renewed'}"), 0);
    assert_int_equal(client_run(&native, NULL, "getQueue", "{'queue': 'described'}"), ERR_UNKNOWN_QUEUE);
}

static void apply(const char *document)
{
    assert_int_equal(
        client_run(&native, NULL, "applyDefinitions", "{'document': '%s', 'prune': true}", document), 0);
}

static void assert_export_has(const char *text, bool expected)
{
    json_t *result;
    assert_int_equal(client_run(&native, &result, "exportDefinitions", "{}"), 0);
    const char *document = json_string_value(json_object_get(result, "document"));
    if ((strstr(document, text) != NULL) != expected)
        fail_msg("\"%s\" is %s in:\n%s", text, expected ? "missing" : "unexpected", document);
    json_decref(result);
}

TEST(test_topic_is_exported_and_pruned_with_its_stream)
{
    apply("{topics: {}, queues: {s: {stream: true, max-age: 1d}}, exchanges: {x: {type: x-consistent-hash, "
          "hash-header: h, bindings: [{queue: s, routing-key: 2}]}}}");
    assert_export_has("max-age: 1d", true);
    assert_export_has("hash-header: h", true);
    assert_export_has("retention.ms", false);
    apply("{topics: {}, queues: {s: {stream: true, max-age: 2d}}, exchanges: {}}");
    assert_topic_setting("s", "retention.ms", "172800000");
    assert_int_equal(alter_topic("'settings': {'compression.type': 'lz4'}"), 0);
    assert_export_has("lz4", true);

    apply("{topics: {}, queues: {reader: {topic: s}}}");
    assert_export_has("stream: true", true);
    apply("{topics: {}, queues: {}}");
    assert_int_equal(client_run(&native, NULL, "getTopic", "{'topic': 's'}"), ERR_UNKNOWN_TOPIC);
}
