/* Tests that the CPU time of a Kafka request with a long list is dominated by parsing, however many topics,
 * groups or offsets the node has. */
#include "node/coordinator/offsets.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <stdio.h>
#include <time.h>

#include "tests/runner/c_test.h"

enum { LONG_LIST = KAFKA_REQUEST_MAX_COUNT - 1, MANY = 300 };

static double cpu_time_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

/* Returns the CPU time of a request, including the client's share, as the minimum of ten runs. The
 * process also pays for the background work on new partitions, which can span several runs. */
static double cost_ms(struct kafka_node *n, int16_t key, const void *request)
{
    double least = 0;
    for (int i = 0; i < 10; i++) {
        _Alignas(max_align_t) unsigned char response[512];
        double from_ms = cpu_time_ms();
        kafka_client_call(&n->client, key, newest_version(key), request, response);
        double ms = cpu_time_ms() - from_ms;
        least = i == 0 || ms < least ? ms : least;
    }
    return least;
}

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_metadata_lists_repeated_topic_once)
{
    struct kafka_node *n = *state;
    enum { TIMES = 50 };
    static struct kafka_metadata_request_topic topics[TIMES];
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;

    kafka_client_create_topic(&n->client, "repeated", MANY, 1);
    for (int i = 0; i < TIMES; i++)
        topics[i].name = kafka_string_of("repeated");
    SET_ITEMS(request.topics, topics, TIMES);
    kafka_client_call(&n->client, KAFKA_API_METADATA, newest_version(KAFKA_API_METADATA), &request,
                      &response);
    assert_int_equal(response.topics.count, 1);
    assert_int_equal(response.topics.items[0].partitions.count, MANY);
    assert_int_equal(kafka_client_delete_topic(&n->client, "repeated"), 0);
}

/* The node must not compare each list entry with every partition. */
TEST(test_describe_log_dirs_cost_is_independent_of_partition_count)
{
    struct kafka_node *n = *state;
    static int32_t indexes[LONG_LIST];
    struct kafka_describe_log_dirs_request_topic topic = {kafka_string_of("nowhere"), {0}};
    struct kafka_describe_log_dirs_request request = kafka_describe_log_dirs_request_default;

    kafka_client_create_topic(&n->client, "wide", MANY, 1);
    for (int i = 0; i < LONG_LIST; i++)
        indexes[i] = MANY;
    SET_ITEMS(topic.partitions, indexes, LONG_LIST);
    SET_ITEMS(request.topics, &topic, 1);
    double baseline_ms = cost_ms(n, KAFKA_API_DESCRIBE_LOG_DIRS, &request);
    topic.topic = kafka_string_of("wide");
    assert_true(cost_ms(n, KAFKA_API_DESCRIBE_LOG_DIRS, &request) < 5 * baseline_ms);
    assert_int_equal(kafka_client_delete_topic(&n->client, "wide"), 0);
}

static void commit_offset(struct kafka_node *n, const char *group)
{
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_request_topic topic = {kafka_string_of("watched"), {&partition, 1}};
    struct kafka_offset_commit_request request = kafka_offset_commit_request_default;
    struct kafka_offset_commit_response response;

    request.group_id = kafka_string_of(group);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_OFFSET_COMMIT, 8, &request, &response);
    assert_int_equal(response.topics.items[0].partitions.items[0].error_code, 0);
}

static int32_t count_groups(struct kafka_node *n, const char *state, const char *type)
{
    struct kafka_string states = kafka_string_of(state), types = kafka_string_of(type);
    struct kafka_list_groups_request request = kafka_list_groups_request_default;
    struct kafka_list_groups_response response;

    SET_ITEMS(request.states_filter, &states, state != NULL);
    SET_ITEMS(request.types_filter, &types, type != NULL);
    kafka_client_call(&n->client, KAFKA_API_LIST_GROUPS, 5, &request, &response);
    return response.groups.count;
}

TEST(test_list_groups_filter_cost_is_independent_of_group_count)
{
    struct kafka_node *n = *state;
    static struct kafka_string states[LONG_LIST];
    struct kafka_list_groups_request request = kafka_list_groups_request_default;
    char name[16];

    for (int i = 0; i < LONG_LIST; i++)
        states[i] = kafka_string_of("empti");
    SET_ITEMS(request.states_filter, states, LONG_LIST);
    double baseline_ms = cost_ms(n, KAFKA_API_LIST_GROUPS, &request);
    kafka_client_create_topic(&n->client, "watched", 1, 1);
    for (int i = 0; i < MANY; i++) {
        snprintf(name, sizeof(name), "group-%d", i);
        commit_offset(n, name);
    }
    assert_int_equal(count_groups(n, NULL, NULL), MANY);
    assert_int_equal(count_groups(n, "empty", "Classic"), MANY);
    assert_int_equal(count_groups(n, "Stable", NULL), 0);
    assert_int_equal(count_groups(n, NULL, "consumer"), 0);
    assert_true(cost_ms(n, KAFKA_API_LIST_GROUPS, &request) < 5 * baseline_ms);
}

/* Each deletion writes one record per offset of the group, so duplicates would be expensive. */
TEST(test_delete_groups_deletes_repeated_group_once)
{
    struct kafka_node *n = *state;
    struct kafka_string names[] = {kafka_string_of("again"), kafka_string_of("agai"),
                                   kafka_string_of("again")};
    struct kafka_delete_groups_request request = kafka_delete_groups_request_default;
    struct kafka_delete_groups_response response;

    kafka_client_ensure_topic(&n->client, "watched");
    commit_offset(n, "again");
    SET_ITEMS(request.groups_names, names, 3);
    kafka_client_call(&n->client, KAFKA_API_DELETE_GROUPS, 2, &request, &response);
    assert_int_equal(response.results.count, 2);
    assert_kafka_string(response.results.items[0].group_id, "again");
    assert_int_equal(response.results.items[0].error_code, KAFKA_ERR_NONE);
    assert_int_equal(response.results.items[1].error_code, KAFKA_ERR_GROUP_ID_NOT_FOUND);
}

/* Commits the maximum number of offsets per request, starting at partition `first`. */
static void commit_many(struct kafka_node *n, const char *group, uint32_t first)
{
    static Flotilla__CommitOffset offsets[OFFSETS_COMMIT_MAX], *list[OFFSETS_COMMIT_MAX];
    static uint8_t topic_id[16] = "another topic";
    Flotilla__CommitOffsetsRequest commit = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    struct client native;

    for (uint32_t i = 0; i < OFFSETS_COMMIT_MAX; i++) {
        flotilla__commit_offset__init(&offsets[i]);
        offsets[i].topic_id = topic_id_field(topic_id);
        offsets[i].partition = first + i;
        list[i] = &offsets[i];
    }
    commit.group = (char *)(uintptr_t)group;
    commit.offsets = list;
    commit.n_offsets = OFFSETS_COMMIT_MAX;
    local_nodes_connect(&n->cluster, 0, &native);
    assert_int_equal(client_call_status(&native, FRAME_COMMIT_OFFSETS, &commit.base), 0);
    client_close(&native);
}

/* In a group of a thousand consumers, fetching one offset must not scan the offsets of all the others. */
TEST(test_offset_fetch_cost_is_independent_of_group_size)
{
    struct kafka_node *n = *state;
    int32_t index = 0;
    struct kafka_offset_fetch_request_topic topic = {kafka_string_of("any"), {&index, 1}};
    struct kafka_offset_fetch_request_group group = kafka_offset_fetch_request_group_default;
    struct kafka_offset_fetch_request request = kafka_offset_fetch_request_default;

    group.group_id = kafka_string_of("small");
    SET_ITEMS(group.topics, &topic, 1);
    SET_ITEMS(request.groups, &group, 1);
    double baseline_ms = cost_ms(n, KAFKA_API_OFFSET_FETCH, &request);
    commit_many(n, "large", 0);
    group.group_id = kafka_string_of("large");
    assert_true(cost_ms(n, KAFKA_API_OFFSET_FETCH, &request) < 5 * baseline_ms);
}

static double rejection_cost_ms(struct kafka_node *n, int16_t key, const void *request)
{
    struct kafka_client greedy;
    kafka_client_open(&greedy, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    double from_ms = cpu_time_ms();
    kafka_client_send(&greedy, key, newest_version(key), request);
    kafka_client_wait_end(&greedy);
    double ms = cpu_time_ms() - from_ms;
    kafka_client_close(&greedy);
    return ms;
}

TEST(test_offset_fetch_stops_once_response_is_too_large)
{
    struct kafka_node *n = *state;
    enum { TOO_MANY = 20, MOST = 1000, COMMITS = 5 };
    static struct kafka_offset_fetch_request_group groups[MOST];
    struct kafka_offset_fetch_request request = kafka_offset_fetch_request_default;

    for (uint32_t i = 0; i < COMMITS; i++)
        commit_many(n, "huge", i * OFFSETS_COMMIT_MAX);
    for (int i = 0; i < MOST; i++) {
        groups[i] = kafka_offset_fetch_request_group_default;
        groups[i].group_id = kafka_string_of("huge");
        groups[i].topics.count = KAFKA_NULL;
    }
    SET_ITEMS(request.groups, groups, TOO_MANY);
    double baseline_ms = rejection_cost_ms(n, KAFKA_API_OFFSET_FETCH, &request);
    SET_ITEMS(request.groups, groups, MOST);
    assert_in_range(rejection_cost_ms(n, KAFKA_API_OFFSET_FETCH, &request), 0, 4 * baseline_ms);
}
