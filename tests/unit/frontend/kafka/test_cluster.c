/* What Kafka's tools are told of a cluster: nodes, partitions, directories, leaders; and every version of an
 * administrative API is spoken. */
#include "node/app/node_internal.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/kafka_node.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void the_cluster_is_described(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_describe_cluster_request request = kafka_describe_cluster_request_default;
    struct kafka_describe_cluster_response response;

    for (int16_t version = 0; version <= newest_version(KAFKA_API_DESCRIBE_CLUSTER); version++) {
        kafka_client_call(&n->client, KAFKA_API_DESCRIBE_CLUSTER, version, &request, &response);
        assert_int_equal(response.error_code, 0);
        assert_int_equal(response.brokers.count, 1);
        assert_int_equal(response.controller_id, 1);
        assert_int_equal(response.brokers.items[0].port, node_kafka_port(n->fleet.nodes[0]));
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

static void partitions_are_described_piece_by_piece(void **state)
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

static void log_directories_are_described(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_describe_log_dirs_request_topic topic = {kafka_string_of("dirs"), {(int32_t[]){1, 7}, 2}};
    struct kafka_describe_log_dirs_request request = kafka_describe_log_dirs_request_default;
    struct kafka_describe_log_dirs_response response;

    kafka_client_create_topic(&n->client, "dirs", 2, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_DESCRIBE_LOG_DIRS, 4, &request, &response);
    assert_int_equal(response.results.count, 1);
    assert_kafka_string(response.results.items[0].log_dir, n->fleet.configs[0].data_dir);
    assert_true(response.results.items[0].usable_bytes > 0);
    assert_int_equal(response.results.items[0].topics.count, 1);
    assert_int_equal(response.results.items[0].topics.items[0].partitions.count, 1);
    assert_int_equal(response.results.items[0].topics.items[0].partitions.items[0].partition_index, 1);
    request.topics.count = KAFKA_NULL; /* all, the internal one too */
    kafka_client_call(&n->client, KAFKA_API_DESCRIBE_LOG_DIRS, 1, &request, &response);
    assert_int_equal(response.results.items[0].topics.count, 2);
    assert_kafka_string(response.results.items[0].topics.items[1].name, "dirs");
    assert_int_equal(response.results.items[0].topics.items[1].partitions.count, 2);
    assert_int_equal(kafka_client_delete_topic(&n->client, "dirs"), 0);
}

static void who_leads_where_he_should_is_not_elected(void **state)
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
    request.topic_partitions.count = KAFKA_NULL; /* all of which nothing is to be said */
    kafka_client_call(&n->client, KAFKA_API_ELECT_LEADERS, 2, &request, &response);
    for (int32_t i = 0; i < response.replica_election_results.count; i++)
        assert_int_equal(response.replica_election_results.items[i].partition_result.count, 0);
    assert_int_equal(kafka_client_delete_topic(&n->client, "elect"), 0);
}

/* Empty requests, as the golden files have them, are answered at every version. */
static void every_version_is_answered(void **state)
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

/* ---- tables that may be behind ---- */

enum { SEED = 42, WAIT_MS = 20000 };

static void connect_to_first(struct fleet *fleet, struct kafka_client *c)
{
    kafka_client_open(c, fleet->env, node_kafka_port(fleet->nodes[0]));
}

static void open_with_a_topic(struct kafka_node *n, unsigned nodes)
{
    fleet_open_simulated(&n->fleet, SEED, nodes, NULL);
    connect_to_first(&n->fleet, &n->client);
    kafka_client_need_topic(&n->client, "known");
}

static void fail_first_metadata_replica(struct fleet *fleet)
{
    raft_group_fail(consensus_group(fleet->nodes[0]->consensus, METADATA_GROUP_ID), ERR_IO, "a test");
    sim_run_for(fleet->sim, 1000000);
}

static bool has_answer_or_ended(void *data)
{
    struct kafka_client *c = data;
    return c->input.size > 0 || c->wire.ended;
}

static bool is_answered(struct fleet *fleet, int16_t key, const void *request)
{
    struct kafka_client c;
    connect_to_first(fleet, &c);
    kafka_client_send(&c, key, newest_version(key), request);
    wire_wait(&c.wire, has_answer_or_ended, &c);
    bool answered = c.input.size > 0;
    kafka_client_close(&c);
    return answered;
}

static void assert_all_topics_are_told(struct fleet *fleet, bool told)
{
    struct kafka_metadata_request metadata = kafka_metadata_request_default;
    struct kafka_describe_topic_partitions_request describe = kafka_describe_topic_partitions_request_default;

    metadata.topics.count = KAFKA_NULL;
    assert_int_equal(is_answered(fleet, KAFKA_API_METADATA, &metadata), told);
    assert_int_equal(is_answered(fleet, KAFKA_API_DESCRIBE_TOPIC_PARTITIONS, &describe), told);
}

static void a_node_that_hears_of_no_new_topics_does_not_list_all(void **state)
{
    (void)state;
    struct kafka_node n;
    open_with_a_topic(&n, 3);
    fail_first_metadata_replica(&n.fleet);
    assert_all_topics_are_told(&n.fleet, false);
    kafka_client_need_topic(&n.client, "known");
    kafka_client_close(&n.client);
    fleet_close(&n.fleet);
}

static bool has_no_controller(void *data)
{
    return cluster_controller(data) == 0;
}

static void all_topics_are_listed_without_a_controller(void **state)
{
    (void)state;
    struct kafka_node n;
    open_with_a_topic(&n, 3);
    fleet_stop_node(&n.fleet, 1, false);
    fleet_stop_node(&n.fleet, 2, false);
    run_until(n.fleet.env, has_no_controller, n.fleet.nodes[0]->cluster, WAIT_MS);
    assert_all_topics_are_told(&n.fleet, true);
    kafka_client_close(&n.client);
    fleet_close(&n.fleet);
}

/* The topic may have grown without this node. LEADER_NOT_AVAILABLE would be fatal to Java's consumer. */
static void test_fetch_of_unknown_partition_without_controller_is_retriable(void **state)
{
    (void)state;
    struct kafka_node n;
    struct kafka_fetch_request_partition partition = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = kafka_fetch_request_topic_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_response response;
    open_with_a_topic(&n, 3);
    fleet_stop_node(&n.fleet, 1, false);
    fleet_stop_node(&n.fleet, 2, false);
    run_until(n.fleet.env, has_no_controller, n.fleet.nodes[0]->cluster, WAIT_MS);
    partition.partition = 100;
    topic.topic = kafka_string_of("known");
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n.client, KAFKA_API_FETCH, 11, &request, &response);
    assert_int_equal(response.responses.items[0].partitions.items[0].error_code,
                     KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    kafka_client_close(&n.client);
    fleet_close(&n.fleet);
}

static void the_only_node_misses_no_topic(void **state)
{
    (void)state;
    struct kafka_node n;
    open_with_a_topic(&n, 1);
    fail_first_metadata_replica(&n.fleet);
    assert_all_topics_are_told(&n.fleet, true);
    kafka_client_close(&n.client);
    fleet_close(&n.fleet);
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

static void no_offset_is_deleted_while_a_topic_may_yet_come(void **state)
{
    (void)state;
    struct kafka_node n;
    struct kafka_offset_delete_request_partition first = {0};
    struct kafka_offset_delete_request_topic topics[] = {{kafka_string_of("known"), {&first, 1}},
                                                         {kafka_string_of("unknown"), {&first, 1}}};
    struct kafka_offset_delete_request request = kafka_offset_delete_request_default;
    struct kafka_offset_delete_response response;

    request.group_id = kafka_string_of("g");
    SET_ITEMS(request.topics, topics, 2);
    open_with_a_topic(&n, 1);
    run_until(n.fleet.env, try_commit, &n.client, WAIT_MS);
    kafka_client_call(&n.client, KAFKA_API_OFFSET_DELETE, 0, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
    assert_int_equal(response.topics.items[1].partitions.items[0].error_code,
                     KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(committed_offset(&n.client), -1);

    assert_true(try_commit(&n.client));
    fail_first_metadata_replica(&n.fleet);
    kafka_client_call(&n.client, KAFKA_API_OFFSET_DELETE, 0, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS);
    assert_int_equal(committed_offset(&n.client), 7);

    request.topics.count = 1;
    kafka_client_call(&n.client, KAFKA_API_OFFSET_DELETE, 0, &request, &response);
    assert_int_equal(committed_offset(&n.client), -1);
    kafka_client_close(&n.client);
    fleet_close(&n.fleet);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_cluster_is_described),
        cmocka_unit_test(partitions_are_described_piece_by_piece),
        cmocka_unit_test(log_directories_are_described),
        cmocka_unit_test(who_leads_where_he_should_is_not_elected),
        cmocka_unit_test(every_version_is_answered),
        cmocka_unit_test(a_node_that_hears_of_no_new_topics_does_not_list_all),
        cmocka_unit_test(all_topics_are_listed_without_a_controller),
        cmocka_unit_test(test_fetch_of_unknown_partition_without_controller_is_retriable),
        cmocka_unit_test(the_only_node_misses_no_topic),
        cmocka_unit_test(no_offset_is_deleted_while_a_topic_may_yet_come),
    };
    return cmocka_run_group_tests(tests, kafka_node_set_up, kafka_node_tear_down);
}
