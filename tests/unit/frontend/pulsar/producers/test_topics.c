/* Tests the names of Pulsar topics, and their creation on demand. */
#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "tests/unit/frontend/pulsar/producers/fixture.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>

TEST_FIXTURE(NULL, tear_down);

TEST_WITH(test_names_map_both_ways_or_are_rejected, NULL, NULL)
{
    static const char *const pairs[][2] = {
        {"persistent://public/default/a__b", "a__b"},
        {"persistent://shop/eu/x__y", "shop__eu__x__y"},
        {"persistent://public/default/t-billing:v1-DLQ", "t-billing..3A.v1-DLQ"},
        {"persistent://a=b/eu_/\xc3\xbc x", "a..3D.b__eu..5F.__..C3BC20.x"},
        {"persistent://public/default/a__b__c", "a__b..5F._c"},
        {"persistent://public/default/a-partition-x", "a-partition-x"}};
    static const char *const rejected[] = {"non-persistent://public/default/a", "a/b", "a//c", "\xff", "",
                                           "a-partition-1-partition-2"};
    static const char *const unreachable[] = {"a..41.", "a..00.", "a..3A", "public__default__a",
                                              "a-partition-1"};
    struct pulsar_topic topic;
    char name[PULSAR_NAME_SIZE];
    for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++) {
        assert_null(pulsar_topic_parse(pairs[i][0], &topic));
        assert_string_equal(topic.name, pairs[i][1]);
        assert_true(pulsar_topic_format(topic.name, name));
        assert_string_equal(name, pairs[i][0]);
    }
    for (size_t i = 0; i < sizeof rejected / sizeof rejected[0]; i++)
        assert_non_null(pulsar_topic_parse(rejected[i], &topic));
    for (size_t i = 0; i < sizeof unreachable / sizeof unreachable[0]; i++)
        assert_false(pulsar_topic_format(unreachable[i], name));
    assert_null(pulsar_topic_parse("a-partition-12", &topic));
    assert_true(topic.has_suffix && topic.partition == 12 && strcmp(topic.name, "a") == 0);
}

TEST_WITH(test_all_short_names_map_back_and_stay_in_their_namespace, NULL, NULL)
{
    static const char *const places[][2] = {
        {"", "/A/A"}, {"A/", "/A"}, {"A/A/", ""}, {"public/default/", ""}};
    for (unsigned number = 1; number < 4 * 4 * 4 * 4 * 4 * 4 * 4; number++) {
        char part[16] = "", name[PULSAR_NAME_SIZE], again[PULSAR_NAME_SIZE];
        for (unsigned rest = number; rest > 0; rest = (rest - 1) / 4)
            part[strlen(part)] = "A_.:"[(rest - 1) % 4];
        for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
            struct pulsar_topic topic;
            snprintf(name, sizeof name, "persistent://%s%s%s", places[i][0], part, places[i][1]);
            assert_null(pulsar_topic_parse(name, &topic));
            assert_true(pulsar_topic_format(topic.name, again));
            assert_string_equal(again, name);
            assert_int_equal(strncmp(topic.name, "A__A__", 6) == 0, strstr(name, "://A/A/") != NULL);
        }
    }
}

TEST(test_missing_topic_is_created_without_partitions)
{
    Pulsar__Partitions request = PULSAR__PARTITIONS__INIT;
    open_cluster("");
    request.topic = PULSAR_TEXT("persistent://shop/eu/orders-s-DLQ");
    request.has_may_create = true;
    request.may_create = false;
    assert_int_equal(
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__PARTITIONS, &request)->partitions_response->code,
        PULSAR__CODE__TOPIC_NOT_FOUND);
    request.may_create = true;
    const Pulsar__PartitionsResponse *response =
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__PARTITIONS, &request)->partitions_response;
    assert_true(!response->has_failed && response->count == 0);
    Pulsar__ListTopics list = PULSAR__LIST_TOPICS__INIT;
    list.namespace_name = PULSAR_TEXT("shop/eu");
    const Pulsar__ListTopicsResponse *topics =
        pulsar_client_call(&second, PULSAR__COMMAND__TYPE__LIST_TOPICS, &list)->list_topics_response;
    assert_int_equal(topics->n_topics, 1);
    assert_string_equal(topics->topics[0], request.topic);
}

TEST(test_created_topic_accepts_the_announced_size)
{
    enum { SIZE = 2 << 20 };
    struct bytes payload = {0}, frame = {0};
    struct visitor visitor;
    Pulsar__Producer producer = producer_of(0);
    open_cluster("");
    producer.topic = PULSAR_TEXT("t-billing:v1-DLQ");
    assert_non_null(pulsar_client_call(&first, PULSAR__COMMAND__TYPE__PRODUCER, &producer)->producer_success);
    char *value = memset(test_calloc(1, SIZE + 1), 'v', SIZE);
    pulsar_put_batch_item(&payload, value);
    test_free(value);
    pulsar_put_send(&frame, 0, 0, 1, &payload);
    pulsar_client_write(&first, &frame);
    bytes_close(&payload);
    expect_receipt(&first, 0, 0);
    visitor_init(&visitor, &cluster, 0, NULL);
    const struct metadata *m = cluster_metadata(visitor.session.service->cluster);
    assert_true(metadata_topic(m, "t-billing..3A.v1-DLQ")->config.max_message_bytes > PULSAR_FRAME_MAX_BYTES);
}

TEST(test_subscription_without_a_dead_letter_name_is_rejected)
{
    char name[200] = "";
    open_cluster("");
    assert_non_null(subscribe("billing/eu:v1", NULL)->success);
    expect_error(subscribe(memset(name, ':', sizeof name - 1), NULL), PULSAR__CODE__NOT_ALLOWED);
}
