/* Tests the Kafka APIs that create, grow and delete topics. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"

#include "tests/runner/c_test.h"

enum { TIMEOUT_MS = 10000 };

static struct kafka_create_topics_response_topic
create_at(struct kafka_node *n, int16_t version, const char *name, int32_t partitions, bool is_dry_run)
{
    struct kafka_create_topics_request_topic topic = kafka_create_topics_request_topic_default;
    struct kafka_create_topics_request request = kafka_create_topics_request_default;
    struct kafka_create_topics_response response;

    topic.name = kafka_string_of(name);
    topic.num_partitions = partitions;
    topic.replication_factor = 1;
    request.timeout_ms = TIMEOUT_MS;
    request.validate_only = is_dry_run;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_CREATE_TOPICS, version, &request, &response);
    assert_int_equal(response.topics.count, 1);
    assert_kafka_string(response.topics.items[0].name, name);
    return response.topics.items[0];
}

static int16_t create(struct kafka_node *n, const char *name, int32_t partitions)
{
    return create_at(n, 7, name, partitions, false).error_code;
}

/* Deletes a topic with DeleteTopics version 1, which predates topic ids. Returns the error code. */
static int16_t delete_topic_v1(struct kafka_node *n, const char *name)
{
    struct kafka_string text = kafka_string_of(name);
    struct kafka_delete_topics_request request = kafka_delete_topics_request_default;
    struct kafka_delete_topics_response response;

    SET_ITEMS(request.topic_names, &text, 1);
    request.timeout_ms = TIMEOUT_MS;
    kafka_client_call(&n->client, KAFKA_API_DELETE_TOPICS, 1, &request, &response);
    assert_int_equal(response.responses.count, 1);
    assert_kafka_string(response.responses.items[0].name, name);
    return response.responses.items[0].error_code;
}

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_topics_are_created_and_deleted_with_old_and_new_versions)
{
    struct kafka_node *n = *state;
    struct kafka_create_topics_response_topic made = create_at(n, 2, "old", 3, false);
    assert_int_equal(made.error_code, 0);
    made = create_at(n, 7, "new", -1, false);
    assert_int_equal(made.error_code, 0);
    assert_int_equal(made.num_partitions, 1);
    assert_int_equal(made.replication_factor, 1);
    assert_false(kafka_uuid_is_zero(made.topic_id));
    assert_true(made.configs.count > 0);
    assert_int_equal(create(n, "new", 1), KAFKA_ERR_TOPIC_ALREADY_EXISTS);
    assert_int_equal(create(n, "no/slash", 1), KAFKA_ERR_INVALID_TOPIC_EXCEPTION);
    assert_int_equal(create(n, "none", 0), KAFKA_ERR_INVALID_PARTITIONS);
    assert_int_equal(delete_topic_v1(n, "old"), 0);
    assert_int_equal(kafka_client_delete_topic(&n->client, "new"), 0);
    assert_int_equal(kafka_client_delete_topic(&n->client, "new"), KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
}

TEST(test_create_topics_with_validate_only_creates_nothing)
{
    struct kafka_node *n = *state;
    struct kafka_create_topics_response_topic validated = create_at(n, 7, "maybe", 4, true);
    assert_int_equal(validated.error_code, 0);
    assert_int_equal(validated.num_partitions, 4);
    assert_true(validated.configs.count > 0); /* The Java client cannot handle a null list here. */
    assert_int_equal(kafka_client_delete_topic(&n->client, "maybe"), KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
}

TEST(test_create_topics_with_duplicate_name_is_rejected)
{
    struct kafka_node *n = *state;
    struct kafka_create_topics_request_topic topics[3];
    struct kafka_create_topics_request request = kafka_create_topics_request_default;
    struct kafka_create_topics_response response;
    const char *names[] = {"twice", "once", "twice"};

    for (size_t i = 0; i < 3; i++) {
        topics[i] = kafka_create_topics_request_topic_default;
        topics[i].name = kafka_string_of(names[i]);
        topics[i].num_partitions = 1;
        topics[i].replication_factor = 1;
    }
    SET_ITEMS(request.topics, topics, 3);
    kafka_client_call(&n->client, KAFKA_API_CREATE_TOPICS, 5, &request, &response);
    assert_int_equal(response.topics.items[0].error_code, KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(response.topics.items[1].error_code, 0);
    assert_int_equal(response.topics.count, 2); /* librdkafka rejects a response that repeats a name. */
    assert_int_equal(kafka_client_delete_topic(&n->client, "once"), 0);
}

TEST(test_delete_topics_by_id_succeeds)
{
    struct kafka_node *n = *state;
    struct kafka_delete_topics_request_topic topics[2] = {{kafka_string_null(), {{0}}},
                                                          {kafka_string_null(), {{1}}}};
    struct kafka_delete_topics_request request = kafka_delete_topics_request_default;
    struct kafka_delete_topics_response response;

    topics[0].topic_id = create_at(n, 7, "by-id", 1, false).topic_id;
    SET_ITEMS(request.topics, topics, 2);
    kafka_client_call(&n->client, KAFKA_API_DELETE_TOPICS, 6, &request, &response);
    assert_int_equal(response.responses.items[0].error_code, 0);
    assert_kafka_string(response.responses.items[0].name, "by-id");
    assert_int_equal(response.responses.items[1].error_code, KAFKA_ERR_UNKNOWN_TOPIC_ID);
    assert_true(kafka_string_is_null(response.responses.items[1].name));
}

static int16_t grow(struct kafka_node *n, int16_t version, const char *name, int32_t count, bool is_dry_run)
{
    struct kafka_create_partitions_request_topic topic = kafka_create_partitions_request_topic_default;
    struct kafka_create_partitions_request request = kafka_create_partitions_request_default;
    struct kafka_create_partitions_response response;

    topic.name = kafka_string_of(name);
    topic.count = count;
    topic.assignments.count = KAFKA_NULL;
    request.timeout_ms = TIMEOUT_MS;
    request.validate_only = is_dry_run;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_CREATE_PARTITIONS, version, &request, &response);
    assert_int_equal(response.results.count, 1);
    assert_kafka_string(response.results.items[0].name, name);
    return response.results.items[0].error_code;
}

TEST(test_create_partitions_only_increases_partition_count)
{
    struct kafka_node *n = *state;
    kafka_client_create_topic(&n->client, "growing", 2, 1);
    assert_int_equal(grow(n, 3, "growing", 4, true), 0);
    /* This succeeds only if validate_only changed nothing. */
    assert_int_equal(grow(n, 0, "growing", 3, false), 0);
    assert_int_equal(grow(n, 3, "growing", 4, false), 0);
    assert_int_equal(grow(n, 3, "growing", 4, false), KAFKA_ERR_INVALID_PARTITIONS);
    assert_int_equal(grow(n, 3, "growing", -1, false), KAFKA_ERR_INVALID_PARTITIONS);
    assert_int_equal(grow(n, 3, "nowhere", 4, false), KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(kafka_client_delete_topic(&n->client, "growing"), 0);
}

TEST(test_create_topics_reports_existing_topic_before_invalid_parameters)
{
    struct kafka_node *n = *state;
    kafka_client_create_topic(&n->client, "orders", 1, 1);
    assert_int_equal(create(n, "orders", 0), KAFKA_ERR_TOPIC_ALREADY_EXISTS);
    assert_int_equal(create(n, "__consumer_offsets", 1), KAFKA_ERR_TOPIC_ALREADY_EXISTS);
    assert_int_equal(kafka_client_delete_topic(&n->client, "orders"), 0);
}

TEST(test_delete_topics_rejects_entry_with_both_name_and_id)
{
    struct kafka_node *n = *state;
    struct kafka_delete_topics_request_topic topic = {.name = kafka_string_of("orders"), .topic_id = {{1}}};
    struct kafka_delete_topics_request request = kafka_delete_topics_request_default;
    struct kafka_delete_topics_response response;

    kafka_client_create_topic(&n->client, "orders", 1, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_DELETE_TOPICS, 6, &request, &response);
    assert_int_equal(response.responses.items[0].error_code, KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(kafka_client_delete_topic(&n->client, "orders"), 0);
}

TEST(test_metadata_auto_creates_missing_topic_late_in_long_list)
{
    enum { COUNT = 200 };
    struct kafka_node *n = *state;
    static struct kafka_metadata_request_topic topics[COUNT];
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;

    for (size_t i = 0; i < COUNT; i++)
        topics[i].name = kafka_string_of(i < COUNT - 1 ? "__consumer_offsets" : "late");
    SET_ITEMS(request.topics, topics, COUNT);
    kafka_client_call(&n->client, KAFKA_API_METADATA, 12, &request, &response);
    assert_int_equal(kafka_client_delete_topic(&n->client, "late"), 0);
}

TEST(test_topic_name_with_zero_byte_is_invalid)
{
    struct kafka_node *n = *state;
    struct kafka_metadata_request_topic topic = {{{0}}, {"orders\0x", 8}};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;

    kafka_client_create_topic(&n->client, "orders", 1, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_METADATA, 12, &request, &response);
    assert_int_equal(response.topics.items[0].error_code, KAFKA_ERR_INVALID_TOPIC_EXCEPTION);
    assert_int_equal(kafka_client_delete_topic(&n->client, "orders"), 0);
}
