/* Tests that DeleteRecords advances the log start offset, and that the new offset survives a restart. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"

#include "tests/runner/c_test.h"

enum { TIMEOUT_MS = 10000, RECORDS = 5 };

struct deleted {
    int16_t error;
    int64_t low_watermark;
};

static struct deleted delete_records(struct kafka_node *n, int16_t version, const char *name,
                                     int32_t partition, int64_t offset)
{
    struct kafka_delete_records_request_partition p = {partition, offset};
    struct kafka_delete_records_request_topic topic = {kafka_string_of(name), {&p, 1}};
    struct kafka_delete_records_request request = kafka_delete_records_request_default;
    struct kafka_delete_records_response response;

    request.timeout_ms = TIMEOUT_MS;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_DELETE_RECORDS, version, &request, &response);
    assert_int_equal(response.topics.count, 1);
    assert_int_equal(response.topics.items[0].partitions.items[0].partition_index, partition);
    return (struct deleted){response.topics.items[0].partitions.items[0].error_code,
                            response.topics.items[0].partitions.items[0].low_watermark};
}

static int64_t list_offset(struct kafka_node *n, const char *name, int64_t timestamp)
{
    struct kafka_list_offsets_request_partition p = {0, -1, timestamp};
    struct kafka_list_offsets_request_topic topic = {kafka_string_of(name), {&p, 1}};
    struct kafka_list_offsets_request request = kafka_list_offsets_request_default;
    struct kafka_list_offsets_response response;

    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_LIST_OFFSETS, 7, &request, &response);
    assert_int_equal(response.topics.items[0].partitions.items[0].error_code, 0);
    return response.topics.items[0].partitions.items[0].offset;
}

static int16_t fetch_error(struct kafka_node *n, const char *name, int64_t offset)
{
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = {.topic = kafka_string_of(name), .partitions = {&p, 1}};
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_response response;

    p.fetch_offset = offset;
    p.partition_max_bytes = 1 << 20;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_FETCH, 11, &request, &response);
    return response.responses.items[0].partitions.items[0].error_code;
}

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_delete_records_advances_log_start_offset_durably)
{
    struct kafka_node *n = *state;
    const char *name = "shortened";

    kafka_client_create_topic(&n->client, name, 1, 1);
    for (int i = 0; i < 3; i++)
        kafka_node_produce(n, name, RECORDS);
    struct deleted d = delete_records(n, 0, name, 0, 7); /* Offset 7 is inside a batch. */
    assert_int_equal(d.error, 0);
    assert_int_equal(d.low_watermark, 7);
    assert_int_equal(list_offset(n, name, -2), 7);
    assert_int_equal(list_offset(n, name, 0), 7); /* This is a lookup by timestamp. */
    assert_int_equal(list_offset(n, name, -1), 3 * RECORDS);
    assert_int_equal(fetch_error(n, name, 6), KAFKA_ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(fetch_error(n, name, 7), 0);
    d = delete_records(n, 2, name, 0, 3); /* The log start offset never decreases. */
    assert_int_equal(d.error, 0);
    assert_int_equal(d.low_watermark, 7);
    assert_int_equal(delete_records(n, 2, name, 0, 3 * RECORDS + 1).error, KAFKA_ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(delete_records(n, 2, name, 0, -2).error, KAFKA_ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(delete_records(n, 2, name, 4, 0).error, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(delete_records(n, 2, "__consumer_offsets", 0, 0).error,
                     KAFKA_ERR_INVALID_TOPIC_EXCEPTION);

    kafka_node_restart(n);
    kafka_node_produce(n, name, RECORDS);
    assert_int_equal(list_offset(n, name, -2), 7);
    assert_int_equal(fetch_error(n, name, 6), KAFKA_ERR_OFFSET_OUT_OF_RANGE);
    d = delete_records(n, 1, name, 0, -1); /* Offset -1 deletes all records. */
    assert_int_equal(d.low_watermark, 4 * RECORDS);
    assert_int_equal(list_offset(n, name, -2), 4 * RECORDS);
    assert_int_equal(kafka_node_produce(n, name, RECORDS), 4 * RECORDS);
    assert_int_equal(fetch_error(n, name, 4 * RECORDS), 0);
}

static void set_policy(struct kafka_node *n, const char *name, const char *policy)
{
    struct kafka_incremental_alter_configs_request_config config = {kafka_string_of("cleanup.policy"), 0,
                                                                    kafka_string_of(policy)};
    struct kafka_incremental_alter_configs_request_resource resource = {
        2, kafka_string_of(name), {&config, 1}};
    struct kafka_incremental_alter_configs_request request = kafka_incremental_alter_configs_request_default;
    struct kafka_incremental_alter_configs_response response;

    SET_ITEMS(request.resources, &resource, 1);
    kafka_client_call(&n->client, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, 1, &request, &response);
    assert_int_equal(response.responses.items[0].error_code, 0);
}

TEST(test_delete_records_on_topic_that_only_compacts_violates_policy)
{
    struct kafka_node *n = *state;
    const char *name = "table";

    kafka_client_create_topic(&n->client, name, 1, 1);
    kafka_node_produce(n, name, RECORDS);
    set_policy(n, name, "compact");
    assert_int_equal(delete_records(n, 1, name, 0, 1).error, KAFKA_ERR_POLICY_VIOLATION);
    set_policy(n, name, "compact,delete");
    assert_int_equal(delete_records(n, 1, name, 0, 1).low_watermark, 1);
    set_policy(n, name, "");
    assert_int_equal(delete_records(n, 1, name, 0, 2).low_watermark, 2);
}
