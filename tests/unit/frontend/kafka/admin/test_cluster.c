/* Tests the Kafka APIs that describe a cluster (nodes, partitions, log directories and leaders), including
 * their behavior with stale cluster metadata. */
#include "node/app/node_internal.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"

#include "tests/runner/c_test.h"

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_describe_cluster_returns_brokers_and_controller)
{
    struct kafka_node *n = *state;
    struct kafka_describe_cluster_request request = kafka_describe_cluster_request_default;
    struct kafka_describe_cluster_response response;

    for (int16_t version = 0; version <= newest_version(KAFKA_API_DESCRIBE_CLUSTER); version++) {
        kafka_client_call(&n->client, KAFKA_API_DESCRIBE_CLUSTER, version, &request, &response);
        assert_int_equal(response.error_code, 0);
        assert_int_equal(response.brokers.count, 1);
        assert_int_equal(response.controller_id, 1);
        assert_int_equal(response.brokers.items[0].port, node_kafka_port(n->cluster.nodes[0]));
    }
    request.endpoint_type = 2;
    kafka_client_call(&n->client, KAFKA_API_DESCRIBE_CLUSTER, 1, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_MISMATCHED_ENDPOINT_TYPE);
}

static struct kafka_describe_topic_partitions_response
describe_partitions(struct kafka_node *n, int32_t limit,
                    struct kafka_describe_topic_partitions_request_cursor *cursor)
{
    static struct kafka_describe_topic_partitions_request_topic topics[3];
    struct kafka_describe_topic_partitions_request request = kafka_describe_topic_partitions_request_default;
    struct kafka_describe_topic_partitions_response response;

    topics[0].name = kafka_string_of("b");
    topics[1].name = kafka_string_of("missing");
    topics[2].name = kafka_string_of("a");
    request.response_partition_limit = limit;
    request.cursor = cursor;
    SET_ITEMS(request.topics, topics, 3);
    kafka_client_call(&n->client, KAFKA_API_DESCRIBE_TOPIC_PARTITIONS, 0, &request, &response);
    return response;
}

TEST(test_describe_topic_partitions_paginates_long_results)
{
    struct kafka_node *n = *state;
    struct kafka_describe_topic_partitions_request_cursor cursor = {kafka_string_of("b"), 1};
    struct kafka_describe_topic_partitions_response response;

    kafka_client_create_topic(&n->client, "a", 2, 1);
    kafka_client_create_topic(&n->client, "b", 3, 1);
    response = describe_partitions(n, 3, NULL);
    assert_int_equal(response.topics.count, 2);
    assert_kafka_string(response.topics.items[0].name, "a");
    assert_int_equal(response.topics.items[0].partitions.count, 2);
    assert_int_equal(response.topics.items[0].partitions.items[1].leader_id, 1);
    assert_kafka_string(response.topics.items[1].name, "b");
    assert_int_equal(response.topics.items[1].partitions.count, 1);
    assert_kafka_string(response.next_cursor->topic_name, "b");
    assert_int_equal(response.next_cursor->partition_index, 1);
    response = describe_partitions(n, 2000, &cursor);
    assert_int_equal(response.topics.count, 2);
    assert_int_equal(response.topics.items[0].partitions.count, 2);
    assert_int_equal(response.topics.items[0].partitions.items[0].partition_index, 1);
    assert_kafka_string(response.topics.items[1].name, "missing");
    assert_int_equal(response.topics.items[1].error_code, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_null(response.next_cursor);
    assert_int_equal(kafka_client_delete_topic(&n->client, "a"), 0);
    assert_int_equal(kafka_client_delete_topic(&n->client, "b"), 0);
}

TEST(test_describe_log_dirs_lists_existing_partitions)
{
    struct kafka_node *n = *state;
    struct kafka_describe_log_dirs_request_topic topic = {kafka_string_of("dirs"), {(int32_t[]){1, 7}, 2}};
    struct kafka_describe_log_dirs_request request = kafka_describe_log_dirs_request_default;
    struct kafka_describe_log_dirs_response response;

    kafka_client_create_topic(&n->client, "dirs", 2, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_DESCRIBE_LOG_DIRS, 4, &request, &response);
    assert_int_equal(response.results.count, 1);
    assert_kafka_string(response.results.items[0].log_dir, n->cluster.configs[0].data_dir);
    assert_true(response.results.items[0].usable_bytes > 0);
    assert_int_equal(response.results.items[0].topics.count, 1);
    assert_int_equal(response.results.items[0].topics.items[0].partitions.count, 1);
    assert_int_equal(response.results.items[0].topics.items[0].partitions.items[0].partition_index, 1);
    request.topics.count = KAFKA_NULL; /* Null selects all topics, including the internal one. */
    kafka_client_call(&n->client, KAFKA_API_DESCRIBE_LOG_DIRS, 1, &request, &response);
    assert_int_equal(response.results.items[0].topics.count, 2);
    assert_kafka_string(response.results.items[0].topics.items[1].name, "dirs");
    assert_int_equal(response.results.items[0].topics.items[1].partitions.count, 2);
    assert_int_equal(kafka_client_delete_topic(&n->client, "dirs"), 0);
}

TEST(test_elect_leaders_reports_not_needed_when_preferred_replica_leads)
{
    struct kafka_node *n = *state;
    struct kafka_elect_leaders_request_topic topic = {kafka_string_of("elect"), {(int32_t[]){0, 9}, 2}};
    struct kafka_elect_leaders_request request = kafka_elect_leaders_request_default;
    struct kafka_elect_leaders_response response;

    kafka_client_create_topic(&n->client, "elect", 1, 1);
    SET_ITEMS(request.topic_partitions, &topic, 1);
    for (int16_t version = 0; version <= newest_version(KAFKA_API_ELECT_LEADERS); version++) {
        request.election_type = version == 0 ? 0 : 1;
        kafka_client_call(&n->client, KAFKA_API_ELECT_LEADERS, version, &request, &response);
        assert_int_equal(response.replica_election_results.count, 1);
        const struct kafka_elect_leaders_response_topic *t = &response.replica_election_results.items[0];
        assert_int_equal(t->partition_result.items[0].error_code, KAFKA_ERR_ELECTION_NOT_NEEDED);
        assert_int_equal(t->partition_result.items[1].error_code, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    }
    request.election_type = 0;
    /* Null selects all partitions and omits those that need no election. */
    request.topic_partitions.count = KAFKA_NULL;
    kafka_client_call(&n->client, KAFKA_API_ELECT_LEADERS, 2, &request, &response);
    for (int32_t i = 0; i < response.replica_election_results.count; i++)
        assert_int_equal(response.replica_election_results.items[i].partition_result.count, 0);
    assert_int_equal(kafka_client_delete_topic(&n->client, "elect"), 0);
}

/* Every supported version of each administrative API responds to an empty request. */
TEST(test_admin_apis_respond_at_every_version)
{
    struct kafka_node *n = *state;
    static const int16_t keys[] = {
        KAFKA_API_CREATE_TOPICS,     KAFKA_API_DELETE_TOPICS,    KAFKA_API_OFFSET_FOR_LEADER_EPOCH,
        KAFKA_API_DESCRIBE_CONFIGS,  KAFKA_API_ALTER_CONFIGS,    KAFKA_API_DESCRIBE_LOG_DIRS,
        KAFKA_API_CREATE_PARTITIONS, KAFKA_API_ELECT_LEADERS,    KAFKA_API_INCREMENTAL_ALTER_CONFIGS,
        KAFKA_API_DELETE_RECORDS,    KAFKA_API_DESCRIBE_CLUSTER, KAFKA_API_DESCRIBE_TOPIC_PARTITIONS};

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        for (int16_t version = kafka_api_find(keys[i])->oldest_version; version <= newest_version(keys[i]);
             version++) {
            _Alignas(max_align_t) unsigned char request[512] = {0}, response[512];
            assert_true(kafka_message_size(KAFKA_REQUEST, keys[i]) <= sizeof(request));
            assert_true(kafka_message_size(KAFKA_RESPONSE, keys[i]) <= sizeof(response));
            kafka_client_call(&n->client, keys[i], version, request, response);
        }
}

/* ---- stale cluster metadata ---- */

enum { SEED = 42, WAIT_MS = 20000 };

static void connect_to_first(struct local_nodes *cluster, struct kafka_client *c)
{
    kafka_client_open(c, cluster->env, node_kafka_port(cluster->nodes[0]));
}

static void open_with_a_topic(struct kafka_node *n, unsigned nodes)
{
    local_nodes_open_simulated(&n->cluster, SEED, nodes, NULL);
    connect_to_first(&n->cluster, &n->client);
    kafka_client_ensure_topic(&n->client, "known");
}

static void fail_first_metadata_replica(struct local_nodes *cluster)
{
    raft_group_fail(consensus_group(cluster->nodes[0]->consensus, METADATA_GROUP_ID), ERR_IO, "a test");
    sim_run_for(cluster->sim, 1000000);
}

static bool has_response_or_ended(void *data)
{
    struct kafka_client *c = data;
    return c->input.size > 0 || c->wire.ended;
}

static bool gets_response(struct local_nodes *cluster, int16_t key, const void *request)
{
    struct kafka_client c;
    connect_to_first(cluster, &c);
    kafka_client_send(&c, key, newest_version(key), request);
    wire_wait(&c.wire, has_response_or_ended, &c);
    bool responded = c.input.size > 0;
    kafka_client_close(&c);
    return responded;
}

static void assert_lists_all_topics(struct local_nodes *cluster, bool expected)
{
    struct kafka_metadata_request metadata = kafka_metadata_request_default;
    struct kafka_describe_topic_partitions_request describe = kafka_describe_topic_partitions_request_default;

    metadata.topics.count = KAFKA_NULL;
    assert_int_equal(gets_response(cluster, KAFKA_API_METADATA, &metadata), expected);
    assert_int_equal(gets_response(cluster, KAFKA_API_DESCRIBE_TOPIC_PARTITIONS, &describe), expected);
}

TEST(test_listing_all_topics_closes_connection_when_metadata_replica_has_failed)
{
    struct kafka_node n;
    open_with_a_topic(&n, 3);
    fail_first_metadata_replica(&n.cluster);
    assert_lists_all_topics(&n.cluster, false);
    kafka_client_ensure_topic(&n.client, "known");
    kafka_client_close(&n.client);
    local_nodes_close(&n.cluster);
}

static bool has_no_controller(void *data)
{
    return cluster_controller(data) == 0;
}

TEST(test_listing_all_topics_succeeds_without_controller)
{
    struct kafka_node n;
    open_with_a_topic(&n, 3);
    local_nodes_stop_node(&n.cluster, 1, false);
    local_nodes_stop_node(&n.cluster, 2, false);
    run_until(n.cluster.env, has_no_controller, n.cluster.nodes[0]->cluster, WAIT_MS);
    assert_lists_all_topics(&n.cluster, true);
    kafka_client_close(&n.client);
    local_nodes_close(&n.cluster);
}

/* The topic may have new partitions that this node has not seen, so the error must be retriable. It must not
 * be LEADER_NOT_AVAILABLE, which is fatal to the Java consumer. */
TEST(test_fetch_of_unknown_partition_is_retriable_while_there_is_no_controller)
{
    struct kafka_node n;
    struct kafka_fetch_request_partition partition = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = kafka_fetch_request_topic_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_response response;
    open_with_a_topic(&n, 3);
    local_nodes_stop_node(&n.cluster, 1, false);
    local_nodes_stop_node(&n.cluster, 2, false);
    run_until(n.cluster.env, has_no_controller, n.cluster.nodes[0]->cluster, WAIT_MS);
    partition.partition = 100;
    topic.topic = kafka_string_of("known");
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n.client, KAFKA_API_FETCH, 11, &request, &response);
    assert_int_equal(response.responses.items[0].partitions.items[0].error_code,
                     KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    kafka_client_close(&n.client);
    local_nodes_close(&n.cluster);
}

TEST(test_single_node_lists_all_topics_even_if_metadata_replica_has_failed)
{
    struct kafka_node n;
    open_with_a_topic(&n, 1);
    fail_first_metadata_replica(&n.cluster);
    assert_lists_all_topics(&n.cluster, true);
    kafka_client_close(&n.client);
    local_nodes_close(&n.cluster);
}

static bool try_commit(void *data)
{
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_request_topic topic = {kafka_string_of("known"), {&partition, 1}};
    struct kafka_offset_commit_request request = kafka_offset_commit_request_default;
    struct kafka_offset_commit_response response;

    partition.committed_offset = 7;
    request.group_id = kafka_string_of("g");
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(data, KAFKA_API_OFFSET_COMMIT, 8, &request, &response);
    return response.topics.items[0].partitions.items[0].error_code == KAFKA_ERR_NONE;
}

static int64_t committed_offset(struct kafka_client *c)
{
    struct kafka_offset_fetch_request_topic topic = {kafka_string_of("known"), {(int32_t[]){0}, 1}};
    struct kafka_offset_fetch_request request = kafka_offset_fetch_request_default;
    struct kafka_offset_fetch_response response;

    request.group_id = kafka_string_of("g");
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_OFFSET_FETCH, 6, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
    return response.topics.items[0].partitions.items[0].committed_offset;
}

TEST(test_offset_delete_deletes_nothing_when_stale_metadata_lacks_a_topic)
{
    struct kafka_node n;
    struct kafka_offset_delete_request_partition first = {0};
    struct kafka_offset_delete_request_topic topics[] = {{kafka_string_of("known"), {&first, 1}},
                                                         {kafka_string_of("unknown"), {&first, 1}}};
    struct kafka_offset_delete_request request = kafka_offset_delete_request_default;
    struct kafka_offset_delete_response response;

    request.group_id = kafka_string_of("g");
    SET_ITEMS(request.topics, topics, 2);
    open_with_a_topic(&n, 1);
    run_until(n.cluster.env, try_commit, &n.client, WAIT_MS);
    kafka_client_call(&n.client, KAFKA_API_OFFSET_DELETE, 0, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
    assert_int_equal(response.topics.items[1].partitions.items[0].error_code,
                     KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(committed_offset(&n.client), -1);

    assert_true(try_commit(&n.client));
    fail_first_metadata_replica(&n.cluster);
    kafka_client_call(&n.client, KAFKA_API_OFFSET_DELETE, 0, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS);
    assert_int_equal(committed_offset(&n.client), 7);

    request.topics.count = 1;
    kafka_client_call(&n.client, KAFKA_API_OFFSET_DELETE, 0, &request, &response);
    assert_int_equal(committed_offset(&n.client), -1);
    kafka_client_close(&n.client);
    local_nodes_close(&n.cluster);
}
