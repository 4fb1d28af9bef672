/* Tests Produce, Fetch and ListOffsets over the Kafka protocol, with cases that real clients do not trigger
 * reliably. */
#include "proto/batch.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

static void build_batch(struct bytes *out, unsigned count, int64_t timestamp_ms,
                        const struct batch_options *options)
{
    struct batch_builder builder;
    batch_builder_init(&builder);
    for (unsigned i = 0; i < count; i++)
        batch_builder_add(&builder, timestamp_ms + i, NULL, 0, "value", 5, NULL, 0);
    bytes_init(out);
    assert_int_equal(batch_builder_finish(&builder, options, out), 0);
    batch_builder_close(&builder);
}

static const struct batch_options plain = {BATCH_NONE, 0, -1, -1, -1, 0};

struct produced {
    int16_t error;
    int64_t offset;
};

static struct produced produce_bytes(struct kafka_client *c, const char *name, const struct bytes *batch,
                                     int16_t acks, int16_t version)
{
    struct kafka_produce_response response;
    kafka_client_wait(c, kafka_client_send_batch(c, version, name, batch, acks), KAFKA_API_PRODUCE, version,
                      &response);
    const struct kafka_produce_response_partition *p =
        &response.responses.items[0].partition_responses.items[0];
    return (struct produced){p->error_code, p->base_offset};
}

static struct produced produce_some(struct kafka_client *c, const char *name, unsigned count)
{
    struct bytes batch;
    build_batch(&batch, count, 1000, &plain);
    struct produced result = produce_bytes(c, name, &batch, -1, 9);
    bytes_close(&batch);
    return result;
}

static int32_t send_fetch(struct kafka_client *c, const char *name, int64_t offset, int32_t min_bytes,
                          int32_t wait_ms, int16_t version)
{
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_request_topic topic = kafka_fetch_request_topic_default;
    struct kafka_fetch_request_partition partition = kafka_fetch_request_partition_default;
    partition.fetch_offset = offset;
    partition.partition_max_bytes = 1;
    topic.topic = kafka_string_of(name);
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    request.min_bytes = min_bytes;
    request.max_wait_ms = wait_ms;
    return kafka_client_send(c, KAFKA_API_FETCH, version, &request);
}

static const struct kafka_fetch_response_partition *wait_fetch(struct kafka_client *c, int32_t correlation,
                                                               int16_t version,
                                                               struct kafka_fetch_response *response)
{
    kafka_client_wait(c, correlation, KAFKA_API_FETCH, version, response);
    assert_int_equal(response->error_code, 0);
    assert_int_equal(response->session_id, 0);
    return &response->responses.items[0].partitions.items[0];
}

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_fetch_returns_produced_batches)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct kafka_fetch_response response;
    struct batch_header header;
    kafka_client_ensure_topic(c, "records");
    assert_int_equal(produce_some(c, "records", 10).offset, 0);
    assert_int_equal(produce_some(c, "records", 5).offset, 10);
    /* A fetch from the middle of a batch returns the complete batch, even if it exceeds the size limit. */
    const struct kafka_fetch_response_partition *p =
        wait_fetch(c, send_fetch(c, "records", 7, 1, 1000, 11), 11, &response);
    assert_int_equal(p->error_code, KAFKA_ERR_NONE);
    assert_int_equal(p->high_watermark, 15);
    assert_int_equal(p->last_stable_offset, 15);
    assert_int_equal(batch_header_decode(p->records.data, (size_t)p->records.size, 1 << 20, &header), 0);
    assert_int_equal(header.base_offset, 0);
    assert_int_equal(header.size, p->records.size);
    p = wait_fetch(c, send_fetch(c, "records", 16, 1, 1000, 4), 4, &response);
    assert_int_equal(p->error_code, KAFKA_ERR_OFFSET_OUT_OF_RANGE);
}

enum { MANY = 6, MANY_RECORDS = 5000 };

/* Fetches all topics in reverse order, followed by one topic that does not exist. */
static void fetch_many(struct kafka_client *c, char names[][16], int32_t max_bytes,
                       struct kafka_fetch_response *response)
{
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_request_topic topics[MANY + 1];
    struct kafka_fetch_request_partition partition = kafka_fetch_request_partition_default;
    partition.partition_max_bytes = 1 << 20;
    for (unsigned i = 0; i <= MANY; i++) {
        topics[i] = kafka_fetch_request_topic_default;
        topics[i].topic = kafka_string_of(i == MANY ? "nowhere" : names[MANY - 1 - i]);
        SET_ITEMS(topics[i].partitions, &partition, 1);
    }
    SET_ITEMS(request.topics, topics, MANY + 1);
    request.min_bytes = 1;
    request.max_bytes = max_bytes;
    request.max_wait_ms = 10000;
    wait_fetch(c, kafka_client_send(c, KAFKA_API_FETCH, 11, &request), 11, response);
    assert_int_equal(response->responses.count, MANY + 1);
}

/* Returns the number of records, and checks that the batches are contiguous and have valid CRCs. */
static int64_t count_records(const struct kafka_fetch_response_partition *p)
{
    struct batch_header header;
    int64_t count = 0;
    for (int32_t at = 0; at < p->records.size; at += (int32_t)header.size) {
        const unsigned char *data = p->records.data + at;
        assert_int_equal(batch_header_decode(data, (size_t)(p->records.size - at), 1 << 20, &header), 0);
        assert_int_equal(header.base_offset, count);
        assert_true(batch_crc_ok(data, &header));
        count = batch_next_offset(&header);
    }
    return count;
}

/* The partitions are read concurrently, from files and from the cache. The response must have the right
 * records for each partition, in the order of the request. */
TEST(test_fetch_of_many_partitions_keeps_request_order)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    char names[MANY][16];
    struct kafka_fetch_response response;
    for (unsigned i = 0; i < MANY; i++) {
        snprintf(names[i], sizeof(names[i]), "many-%u", i);
        kafka_client_ensure_topic(c, names[i]);
        assert_int_equal(produce_some(c, names[i], MANY_RECORDS + i).error, KAFKA_ERR_NONE);
        assert_int_equal(produce_some(c, names[i], MANY_RECORDS).error, KAFKA_ERR_NONE);
    }
    fetch_many(c, names, 8 << 20, &response);
    for (unsigned i = 0; i < MANY; i++)
        assert_int_equal(count_records(&response.responses.items[i].partitions.items[0]),
                         2 * MANY_RECORDS + MANY - 1 - i);
    assert_int_equal(response.responses.items[MANY].partitions.items[0].error_code,
                     KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    /* Only the first batch is returned, although it exceeds the limit. */
    fetch_many(c, names, 1, &response);
    assert_int_equal(count_records(&response.responses.items[0].partitions.items[0]),
                     MANY_RECORDS + MANY - 1);
    for (unsigned i = 1; i < MANY; i++)
        assert_int_equal(response.responses.items[i].partitions.items[0].records.size, 0);
}

TEST(test_long_poll_fetch_returns_new_records)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct kafka_client reader;
    struct kafka_fetch_response response;
    kafka_client_ensure_topic(c, "long-poll");
    kafka_client_open(&reader, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    int32_t waits = send_fetch(&reader, "long-poll", 0, 1, 60000, 11);
    assert_int_equal(produce_some(c, "long-poll", 3).error, KAFKA_ERR_NONE);
    assert_true(wait_fetch(&reader, waits, 11, &response)->records.size > 0);
    kafka_client_close(&reader);
}

/* A waiting fetch delays later responses on the same connection. */
TEST(test_responses_follow_request_order)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct kafka_api_versions_request request = kafka_api_versions_request_default;
    struct kafka_api_versions_response versions;
    struct kafka_fetch_response response;
    kafka_client_ensure_topic(c, "order");
    int32_t first = send_fetch(c, "order", 0, 1, 100, 4);
    int32_t second = kafka_client_send(c, KAFKA_API_API_VERSIONS, 0, &request);
    const struct kafka_fetch_response_partition *p = wait_fetch(c, first, 4, &response);
    assert_int_equal(p->records.size, 0);
    kafka_client_wait(c, second, KAFKA_API_API_VERSIONS, 0, &versions);
}

TEST(test_produce_with_invalid_batch_is_rejected)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct bytes batch;
    kafka_client_ensure_topic(c, "bad");
    build_batch(&batch, 3, 1000, &plain);
    assert_int_equal(produce_bytes(c, "bad", &batch, 2, 9).error, KAFKA_ERR_INVALID_REQUIRED_ACKS);
    assert_int_equal(produce_bytes(c, "bad", &batch, -1, 2).error, KAFKA_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT);
    assert_int_equal(produce_bytes(c, "nowhere", &batch, -1, 9).error, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    kafka_client_ensure_topic(c, "__consumer_offsets");
    assert_int_equal(produce_bytes(c, "__consumer_offsets", &batch, -1, 9).error,
                     KAFKA_ERR_INVALID_TOPIC_EXCEPTION);
    batch.data[batch.size - 1] ^= 1;
    assert_int_equal(produce_bytes(c, "bad", &batch, -1, 9).error, KAFKA_ERR_CORRUPT_MESSAGE);
    batch.data[16] = 1; /* Byte 16 is the magic (format version). */
    assert_int_equal(produce_bytes(c, "bad", &batch, -1, 9).error, KAFKA_ERR_INVALID_RECORD);
    bytes_close(&batch);
    build_batch(&batch, 3, 1000, &plain);
    struct bytes two;
    bytes_init(&two);
    bytes_append(&two, batch.data, batch.size);
    bytes_append(&two, batch.data, batch.size);
    assert_int_equal(produce_bytes(c, "bad", &two, -1, 9).error, KAFKA_ERR_INVALID_RECORD);
    bytes_close(&two);
    bytes_close(&batch);
    assert_int_equal(produce_some(c, "bad", 1).offset, 0);
}

/* A retried batch gets the offset of the original. */
TEST(test_idempotent_retry_returns_original_offset)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct kafka_init_producer_id_request request = kafka_init_producer_id_request_default;
    struct kafka_init_producer_id_response response;
    struct bytes batch;
    kafka_client_ensure_topic(c, "once");
    request.transactional_id = kafka_string_null();
    kafka_client_call(c, KAFKA_API_INIT_PRODUCER_ID, 4, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
    struct batch_options options = {BATCH_NONE, 0, response.producer_id, 0, 0, 0};
    build_batch(&batch, 4, 1000, &options);
    assert_int_equal(produce_bytes(c, "once", &batch, -1, 9).offset, 0);
    assert_int_equal(produce_bytes(c, "once", &batch, -1, 9).offset, 0);
    bytes_close(&batch);
    options.base_sequence = 9;
    build_batch(&batch, 1, 1000, &options);
    assert_int_equal(produce_bytes(c, "once", &batch, -1, 9).error, KAFKA_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    bytes_close(&batch);
}

TEST(test_list_offsets_finds_offset_by_timestamp)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct kafka_list_offsets_request request = kafka_list_offsets_request_default;
    struct kafka_list_offsets_request_topic topic = kafka_list_offsets_request_topic_default;
    struct kafka_list_offsets_request_partition partition = kafka_list_offsets_request_partition_default;
    struct kafka_list_offsets_response response;
    /* Each row holds the requested timestamp, the expected offset and the expected timestamp. */
    static const int64_t cases[][3] = {
        {-1, 10, -1}, {-2, 0, -1}, {-3, 9, 1009}, {1004, 4, 1004}, {5000, -1, -1}};
    kafka_client_ensure_topic(c, "times");
    produce_some(c, "times", 10);
    topic.name = kafka_string_of("times");
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        partition.timestamp = cases[i][0];
        kafka_client_call(c, KAFKA_API_LIST_OFFSETS, 7, &request, &response);
        const struct kafka_list_offsets_response_partition *p = &response.topics.items[0].partitions.items[0];
        assert_int_equal(p->error_code, KAFKA_ERR_NONE);
        assert_int_equal(p->offset, cases[i][1]);
        assert_int_equal(p->timestamp, cases[i][2]);
    }
    partition.current_leader_epoch = 99;
    kafka_client_call(c, KAFKA_API_LIST_OFFSETS, 7, &request, &response);
    assert_int_equal(response.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_UNKNOWN_LEADER_EPOCH);
}

TEST(test_list_offsets_uses_record_timestamps_when_max_timestamp_is_unset)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    const struct batch_options gzip = {BATCH_GZIP, 0, -1, -1, -1, 0};
    struct batch_header header;
    struct bytes batch;
    kafka_client_ensure_topic(c, "unset");
    /* The batch is large enough to be validated on a worker thread. */
    build_batch(&batch, 50000, 1000, &gzip);
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    header.max_timestamp_ms = BATCH_NO_TIMESTAMP;
    batch_seal(batch.data, &header);
    assert_int_equal(produce_bytes(c, "unset", &batch, -1, 9).error, KAFKA_ERR_NONE);
    bytes_close(&batch);

    struct kafka_list_offsets_request request = kafka_list_offsets_request_default;
    struct kafka_list_offsets_request_topic topic = kafka_list_offsets_request_topic_default;
    struct kafka_list_offsets_request_partition partition = kafka_list_offsets_request_partition_default;
    struct kafka_list_offsets_response response;
    topic.name = kafka_string_of("unset");
    partition.timestamp = 1777;
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_LIST_OFFSETS, 7, &request, &response);
    assert_int_equal(response.topics.items[0].partitions.items[0].offset, 777);
    assert_int_equal(response.topics.items[0].partitions.items[0].timestamp, 1777);
}
