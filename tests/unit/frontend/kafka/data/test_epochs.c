/* Tests OffsetForLeaderEpoch, which Kafka clients use to detect log truncation after a leader change. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <sys/resource.h>

#include "tests/runner/c_test.h"

enum { RECORDS = 5 };

struct epoch_end {
    int16_t error;
    int32_t epoch;
    int64_t offset;
};

static struct epoch_end end_of_epoch(struct kafka_node *n, int16_t version, int32_t partition,
                                     int32_t current, int32_t epoch)
{
    struct kafka_offset_for_leader_epoch_request_partition p = {partition, current, epoch};
    struct kafka_offset_for_leader_epoch_request_topic topic = {kafka_string_of("epochs"), {&p, 1}};
    struct kafka_offset_for_leader_epoch_request request = kafka_offset_for_leader_epoch_request_default;
    struct kafka_offset_for_leader_epoch_response response;

    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_OFFSET_FOR_LEADER_EPOCH, version, &request, &response);
    const struct kafka_offset_for_leader_epoch_response_partition *got =
        &response.topics.items[0].partitions.items[0];
    return (struct epoch_end){got->error_code, got->leader_epoch, got->end_offset};
}

static int32_t current_epoch(struct kafka_node *n)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of("epochs")};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;

    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_METADATA, 12, &request, &response);
    return response.topics.items[0].partitions.items[0].leader_epoch;
}

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

/* Each start of the node begins a new leader epoch. */
TEST(test_offset_for_leader_epoch_returns_end_of_each_epoch)
{
    struct kafka_node *n = *state;
    int32_t epochs[3];
    struct epoch_end end;

    kafka_client_create_topic(&n->client, "epochs", 1, 1);
    for (int i = 0; i < 3; i++) {
        if (i > 0)
            kafka_node_restart(n);
        assert_int_equal(kafka_node_produce(n, "epochs", RECORDS), i * RECORDS);
        epochs[i] = current_epoch(n);
        assert_true(i == 0 || epochs[i] > epochs[i - 1]);
    }
    for (int i = 0; i < 3; i++) {
        end = end_of_epoch(n, i == 0 ? 2 : 4, 0, -1, epochs[i]);
        assert_int_equal(end.error, 0);
        assert_int_equal(end.epoch, epochs[i]);
        assert_int_equal(end.offset, (i + 1) * RECORDS);
    }
    end = end_of_epoch(n, 4, 0, epochs[2], 0); /* Epoch 0 precedes all records. */
    assert_int_equal(end.epoch, 0);
    assert_int_equal(end.offset, 0);
    end = end_of_epoch(n, 4, 0, -1, epochs[2] + 1); /* This epoch has not begun yet. */
    assert_int_equal(end.epoch, -1);
    assert_int_equal(end.offset, -1);
    assert_int_equal(end_of_epoch(n, 4, 0, epochs[2] - 1, 0).error, KAFKA_ERR_FENCED_LEADER_EPOCH);
    assert_int_equal(end_of_epoch(n, 4, 0, epochs[2] + 1, 0).error, KAFKA_ERR_UNKNOWN_LEADER_EPOCH);
    assert_int_equal(end_of_epoch(n, 4, 8, -1, 0).error, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
}

/* The lookup completes synchronously for an empty partition. The handler must iterate over such partitions,
 * because recursion would overflow the stack. */
TEST(test_epoch_lookup_does_not_overflow_stack_on_many_empty_partitions)
{
    struct kafka_node *n = *state;
    enum { TIMES = 30000, STACK_BYTES = 512 * 1024 };
    static struct kafka_offset_for_leader_epoch_request_partition partitions[TIMES];
    struct kafka_offset_for_leader_epoch_request_topic topic = {kafka_string_of("empty"), {0}};
    struct kafka_offset_for_leader_epoch_request request = kafka_offset_for_leader_epoch_request_default;
    struct kafka_offset_for_leader_epoch_response response;
    struct rlimit before, small;

    kafka_client_create_topic(&n->client, "empty", 1, 1);
    assert_int_equal(getrlimit(RLIMIT_STACK, &before), 0);
    small = (struct rlimit){STACK_BYTES, before.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_STACK, &small), 0);
    for (int i = 0; i < TIMES; i++)
        partitions[i].current_leader_epoch = -1;
    SET_ITEMS(topic.partitions, partitions, TIMES);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_OFFSET_FOR_LEADER_EPOCH, 4, &request, &response);
    assert_int_equal(setrlimit(RLIMIT_STACK, &before), 0);
    assert_int_equal(response.topics.items[0].partitions.count, TIMES);
    for (int i = 0; i < TIMES; i++)
        assert_int_equal(response.topics.items[0].partitions.items[i].end_offset, 0);
}
