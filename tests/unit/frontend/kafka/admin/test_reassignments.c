/* Tests what Kafka clients see of a move. Its new node is down, so that it stays pending. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"

#include "tests/runner/c_test.h"

enum { NODES = 3, TIMEOUT_MS = 20000, CANCEL = -1 };

#define IDS(...)              (int32_t[]){__VA_ARGS__}, sizeof((int32_t[]){__VA_ARGS__}) / sizeof(int32_t)
#define ASSERT_IDS(list, ...) assert_ids((list).items, (list).count, IDS(__VA_ARGS__))

static struct local_nodes cluster;
static struct kafka_client client;

static void assert_ids(const int32_t *ids, int32_t count, const int32_t *expected, int32_t expected_count)
{
    assert_int_equal(count, expected_count);
    assert_memory_equal(ids, expected, (size_t)count * sizeof(*ids));
}

/* Creates a topic with one partition on these nodes. Only the native protocol leaves it at two. */
static void create_assigned(const char *nodes)
{
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(
        client_run(&c, NULL, "createTopic", "{'name': 't', 'assignment': [{'replicas': [%s]}]}", nodes), 0);
    client_close(&c);
}

static void set_factor(const char *topic, int replicas)
{
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(
        client_run(&c, NULL, "setReplicationFactor", "{'topic': '%s', 'replicas': %d}", topic, replicas), 0);
    client_close(&c);
}

/* `declared` is 0 if it is the real number. */
static void assert_factors(const char *topic, json_int_t real, json_int_t declared)
{
    struct client c;
    json_t *result;
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(client_run(&c, &result, "getTopic", "{'topic': '%s'}", topic), 0);
    assert_int_equal(json_integer_value(json_object_get(result, "replicas")), real);
    assert_int_equal(json_integer_value(json_object_get(result, "declared_replicas")), declared);
    json_decref(result);
    client_close(&c);
}

TEST(test_assignment_of_two_nodes_gets_a_third)
{
    struct kafka_create_topics_request_assignment assignments[] = {{0, {IDS(2, 1)}}, {1, {IDS(3, 2)}}};
    struct kafka_create_topics_request_topic topic = {
        .name = kafka_string_of("pair"), .num_partitions = -1, .replication_factor = -1};
    struct kafka_create_topics_request request = kafka_create_topics_request_default;
    struct kafka_create_topics_response response;
    struct kafka_metadata_request_topic name = {{{0}}, topic.name};
    struct kafka_metadata_request lookup = kafka_metadata_request_default;
    struct kafka_metadata_response found;

    SET_ITEMS(topic.assignments, assignments, 2);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&client, KAFKA_API_CREATE_TOPICS, 7, &request, &response);
    assert_int_equal(response.topics.items[0].error_code, 0);
    assert_int_equal(response.topics.items[0].replication_factor, 2);
    SET_ITEMS(lookup.topics, &name, 1);
    kafka_client_call(&client, KAFKA_API_METADATA, 12, &lookup, &found);
    ASSERT_IDS(found.topics.items[0].partitions.items[0].replica_nodes, 2, 1);
    ASSERT_IDS(found.topics.items[0].partitions.items[1].replica_nodes, 3, 2);
    assert_factors("pair", 3, 2);
    set_factor("pair", 2);
    assert_factors("pair", 3, 2);
    set_factor("pair", 3);
    assert_factors("pair", 3, 0);
}

/* Returns the partition's error. */
static int16_t alter(bool allows_factor_change, int32_t *replicas, int32_t count)
{
    struct kafka_alter_reassignments_request_partition partition = {0, {replicas, count}};
    struct kafka_alter_reassignments_request_topic topic = {kafka_string_of("t"), {&partition, 1}};
    struct kafka_alter_reassignments_request request = {TIMEOUT_MS, allows_factor_change, {&topic, 1}};
    struct kafka_alter_reassignments_response response;

    kafka_client_call(&client, KAFKA_API_ALTER_REASSIGNMENTS, 1, &request, &response);
    assert_int_equal(response.error_code, 0);
    assert_int_equal(response.allow_replication_factor_change, allows_factor_change);
    return response.responses.items[0].partitions.items[0].error_code;
}

/* Stores the moves of all topics. Returns false while the node is not sure of them. */
static bool list_moves(void *data)
{
    struct kafka_list_reassignments_response *response = data;
    kafka_client_call(&client, KAFKA_API_LIST_REASSIGNMENTS, 0, &kafka_list_reassignments_request_default,
                      response);
    return response->error_code == 0;
}

static bool has_no_move(void *data)
{
    return list_moves(data) && ((struct kafka_list_reassignments_response *)data)->topics.count == 0;
}

static bool shows_new_replica_offline(void *data)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of("t")};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;

    (void)data;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&client, KAFKA_API_METADATA, 12, &request, &response);
    const struct kafka_metadata_response_partition *p = &response.topics.items[0].partitions.items[0];
    ASSERT_IDS(p->replica_nodes, 1, 2, 3);
    if (p->isr_nodes.count != 2 || p->offline_replicas.count == 0)
        return false;
    ASSERT_IDS(p->isr_nodes, 1, 2);
    ASSERT_IDS(p->offline_replicas, 3);
    return true;
}

TEST(test_pending_move_is_listed_until_cancelled)
{
    struct kafka_list_reassignments_response listed;

    create_assigned("1, 2");
    local_nodes_stop_node(&cluster, 2, true);
    assert_int_equal(alter(false, IDS(1, 2, 3)), KAFKA_ERR_INVALID_REPLICATION_FACTOR);
    assert_int_equal(alter(true, IDS(1, 2, 4)), KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT);
    assert_int_equal(alter(true, IDS(1, 2, 3)), 0);

    run_until(cluster.env, list_moves, &listed, TIMEOUT_MS);
    assert_int_equal(listed.topics.count, 1);
    const struct kafka_list_reassignments_response_partition *p = &listed.topics.items[0].partitions.items[0];
    ASSERT_IDS(p->replicas, 1, 2, 3);
    ASSERT_IDS(p->adding_replicas, 3);
    assert_int_equal(p->removing_replicas.count, 0);
    run_until(cluster.env, shows_new_replica_offline, NULL, TIMEOUT_MS);

    assert_int_equal(alter(true, NULL, CANCEL), 0);
    run_until(cluster.env, has_no_move, &listed, TIMEOUT_MS);
    assert_int_equal(alter(true, NULL, CANCEL), KAFKA_ERR_NO_REASSIGNMENT_IN_PROGRESS);
}

static bool shows_one_and_two(void *in_sync)
{
    const struct kafka_metadata_response *r =
        kafka_client_call_text(&client, KAFKA_API_METADATA, 12, "topics.name=t");
    const struct kafka_metadata_response_partition *p = &r->topics.items[0].partitions.items[0];
    ASSERT_IDS(p->replica_nodes, 1, 2);
    return p->leader_id == 1 && p->isr_nodes.count == *(int32_t *)in_sync;
}

TEST(test_reassignment_to_two_nodes_keeps_a_spare_and_shows_its_failure)
{
    struct kafka_list_reassignments_response listed;
    create_assigned("1, 2, 3");
    assert_int_equal(alter(true, IDS(1, 2)), 0);
    assert_int_equal(alter(false, IDS(1, 2)), 0);
    run_until(cluster.env, has_no_move, &listed, TIMEOUT_MS);
    assert_factors("t", 3, 2);
    assert_int_equal(alter(false, IDS(1, 2, 3)), KAFKA_ERR_INVALID_REPLICATION_FACTOR);
    run_until(cluster.env, shows_one_and_two, &(int32_t){2}, TIMEOUT_MS);
    local_nodes_stop_node(&cluster, 2, true);
    run_until(cluster.env, shows_one_and_two, &(int32_t){1}, TIMEOUT_MS);

    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(
        client_run(&c, NULL, "alterTopic", "{'topic': 't', 'settings': {'min.insync.replicas': '3'}}"), 0);
    assert_int_equal(client_run(&c, NULL, "produceRecord", "{'topic': 't', 'value': 'x'}"), 0);
    client_close(&c);
    assert_int_equal(alter(true, IDS(1, 2, 3)), 0);
    assert_factors("t", 3, 0);
}

static bool shows_two_and_three(void *data)
{
    const struct kafka_metadata_response *r =
        kafka_client_call_text(&client, KAFKA_API_METADATA, 12, "topics.name=t");
    const struct kafka_metadata_response_partition *p = &r->topics.items[0].partitions.items[0];
    (void)data;
    return p->isr_nodes.count == 2 && p->replica_nodes.items[0] == 2 && p->replica_nodes.items[1] == 3;
}

TEST(test_spare_gives_up_its_leadership_to_an_assigned_node)
{
    create_assigned("1");
    assert_int_equal(alter(true, IDS(2, 3)), 0);
    run_until(cluster.env, shows_two_and_three, NULL, TIMEOUT_MS);
    assert_factors("t", 3, 2);
}

static int16_t change_throttle(int8_t operation)
{
    struct kafka_incremental_alter_configs_request_config config = {
        kafka_string_of("leader.replication.throttled.rate"), operation, kafka_string_of("1000")};
    struct kafka_incremental_alter_configs_request_resource broker = {4, kafka_string_of("1"), {&config, 1}};
    struct kafka_incremental_alter_configs_request request = {{&broker, 1}, false};
    struct kafka_incremental_alter_configs_response response;

    kafka_client_call(&client, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, 1, &request, &response);
    return response.responses.items[0].error_code;
}

TEST(test_broker_throttle_can_be_set_and_deleted)
{
    enum { SET = 0, DELETE = 1, APPEND = 2 };
    assert_int_equal(change_throttle(SET), 0);
    assert_int_equal(change_throttle(APPEND), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change_throttle(DELETE), 0);
}

static int setup(void **)
{
    local_nodes_open(&cluster, NODES, NULL);
    kafka_client_open(&client, cluster.env, node_kafka_port(cluster.nodes[0]));
    return 0;
}

static int teardown(void **)
{
    kafka_client_close(&client);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(setup, teardown);
