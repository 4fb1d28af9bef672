/* Tests the behavior that depends on the topics that group members subscribe to: restarts of static members,
 * deletion and expiry of offsets, and descriptions across the two protocols. The clock is simulated. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define BYTES(text)   ((struct kafka_bytes){(const unsigned char *)(text), sizeof(text) - 1})
#define NO_USER_DATA  "\xff\xff\xff\xff"
#define ONLY_X        "\0\0\0\0\0\1\0\1x" NO_USER_DATA
#define X_ASSIGNED    "\0\0\0\0\0\1\0\1x\0\0\0\1\0\0\0\0" NO_USER_DATA
#define BOTH_ASSIGNED "\0\0\0\0\0\2\0\1x\0\0\0\1\0\0\0\0\0\1y\0\0\0\1\0\0\0\0" NO_USER_DATA

enum { RETENTION_MS = 2000, SESSION_MS = 60000, OFFSET = 7 };

static const char *const topic_names[] = {"x", "y"};

static struct local_nodes cluster;
static struct kafka_client client;
static struct client native;
static struct kafka_bytes next_assignment; /* The assignment that start_member sends. */

static void adjust(struct node_config *config)
{
    config->group_initial_delay_ms = 0;
    config->group_session_timeout_ms = SESSION_MS;
    config->offsets_partitions = 1;
    config->offsets_retention_ms = RETENTION_MS;
    config->retention_check_ms = 100;
}

/* Creates group "g" with no members and one committed offset for each of the topics x and y. */
static int set_up(void **state)
{
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_request_topic topics[2];
    struct kafka_offset_commit_request request = kafka_offset_commit_request_default;
    struct kafka_offset_commit_response response;
    *state = &cluster;
    next_assignment = BYTES(BOTH_ASSIGNED);
    local_nodes_open_simulated(&cluster, 1, 1, adjust);
    kafka_client_open(&client, cluster.env, node_kafka_port(cluster.nodes[0]));
    local_nodes_connect(&cluster, 0, &native);
    kafka_client_ensure_topic(&client, "__consumer_offsets");
    partition.committed_offset = OFFSET;
    for (unsigned i = 0; i < 2; i++) {
        kafka_client_create_topic(&client, topic_names[i], 1, 1);
        topics[i] = (struct kafka_offset_commit_request_topic){.name = kafka_string_of(topic_names[i]),
                                                               .partitions = {&partition, 1}};
    }
    request.group_id = kafka_string_of("g");
    SET_ITEMS(request.topics, topics, 2);
    kafka_client_call(&client, KAFKA_API_OFFSET_COMMIT, 8, &request, &response);
    assert_int_equal(response.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);
    return 0;
}

static int tear_down(void **state)
{
    client_close(&native);
    kafka_client_close(&client);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

/* ---- members ---- */

struct joined {
    int32_t generation, member_count;
    bool skip_assignment;
};

/* Joins group "g" as its only member, like a newly started process with a static instance id. The member
 * offers two assignors: `first`, and then "range". */
static struct joined start_member(const char *type, const char *first, struct kafka_bytes subscription)
{
    struct kafka_join_group_request_protocol protocols[] = {{kafka_string_of(first), subscription},
                                                            {kafka_string_of("range"), subscription}};
    struct kafka_join_group_request join = kafka_join_group_request_default;
    struct kafka_join_group_response response;
    struct kafka_sync_group_request sync = kafka_sync_group_request_default;
    struct kafka_sync_group_response synced;
    char id[128];
    join.group_id = sync.group_id = kafka_string_of("g");
    join.group_instance_id = kafka_string_of("i");
    join.protocol_type = kafka_string_of(type);
    join.session_timeout_ms = join.rebalance_timeout_ms = SESSION_MS;
    SET_ITEMS(join.protocols, protocols, 2);
    kafka_client_call(&client, KAFKA_API_JOIN_GROUP, 9, &join, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
    struct joined joined = {response.generation_id, response.members.count, response.skip_assignment};

    snprintf(id, sizeof(id), "%.*s", response.member_id.size, response.member_id.data);
    struct kafka_sync_group_request_assignment assignment = {kafka_string_of(id), next_assignment};
    sync.member_id = assignment.member_id;
    sync.generation_id = joined.generation;
    SET_ITEMS(sync.assignments, &assignment, 1);
    kafka_client_call(&client, KAFKA_API_SYNC_GROUP, 5, &sync, &synced);
    assert_int_equal(synced.error_code, KAFKA_ERR_NONE);
    return joined;
}

static struct joined start_consumer(struct kafka_bytes subscription)
{
    return start_member("consumer", "sticky", subscription);
}

static void stop_consumer(void)
{
    struct kafka_leave_group_request_member member = kafka_leave_group_request_member_default;
    struct kafka_leave_group_request request = kafka_leave_group_request_default;
    struct kafka_leave_group_response response;
    member.group_instance_id = kafka_string_of("i");
    request.group_id = kafka_string_of("g");
    SET_ITEMS(request.members, &member, 1);
    kafka_client_call(&client, KAFKA_API_LEAVE_GROUP, 4, &request, &response);
    assert_int_equal(response.members.items[0].error_code, KAFKA_ERR_NONE);
}

/* Joins a native member that subscribes to topic x, by name or by pattern. */
static void start_native_member(bool by_pattern)
{
    Flotilla__JoinGroupRequest request = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    char group[] = "g", id[] = "m", instance_id[] = "native", pattern[] = "x*", x[] = "x", *topics[] = {x};
    request.group = group;
    request.member_id = id;
    request.instance_id = instance_id;
    request.topics = topics;
    request.n_topics = by_pattern ? 0 : 1;
    if (by_pattern)
        request.pattern = pattern;
    assert_int_equal(client_call_status(&native, FRAME_JOIN_GROUP, &request.base), 0);
    received_free(client_wait_type(&native, FRAME_GROUP_ASSIGNMENT));
}

/* ---- offsets ---- */

static bool has_offset(const char *name)
{
    int32_t index = 0;
    struct kafka_offset_fetch_request_topic topic = {kafka_string_of(name), {&index, 1}};
    struct kafka_offset_fetch_request request = kafka_offset_fetch_request_default;
    struct kafka_offset_fetch_response response;
    request.group_id = kafka_string_of("g");
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&client, KAFKA_API_OFFSET_FETCH, 6, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
    return response.topics.items[0].partitions.items[0].committed_offset == OFFSET;
}

/* Deletes the offsets of topics x and y. The returned response is valid until the client's next call. */
static struct kafka_offset_delete_response delete_offsets(void)
{
    struct kafka_offset_delete_request_partition partition = {0};
    struct kafka_offset_delete_request_topic topics[] = {{kafka_string_of("x"), {&partition, 1}},
                                                         {kafka_string_of("y"), {&partition, 1}}};
    struct kafka_offset_delete_request request = kafka_offset_delete_request_default;
    struct kafka_offset_delete_response response;
    request.group_id = kafka_string_of("g");
    SET_ITEMS(request.topics, topics, 2);
    kafka_client_call(&client, KAFKA_API_OFFSET_DELETE, 0, &request, &response);
    return response;
}

static void assert_delete_keeps_x(int16_t error_of_y)
{
    struct kafka_offset_delete_response response = delete_offsets();
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
    assert_int_equal(response.topics.items[0].partitions.items[0].error_code,
                     KAFKA_ERR_GROUP_SUBSCRIBED_TO_TOPIC);
    assert_int_equal(response.topics.items[1].partitions.items[0].error_code, error_of_y);
    assert_true(has_offset("x"));
    assert_int_equal(has_offset("y"), error_of_y != KAFKA_ERR_NONE);
}

static void pass_ms(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * 1000000);
}

static void assert_expiry_keeps_x(bool keeps_y)
{
    pass_ms(RETENTION_MS / 2);
    assert_true(has_offset("y"));
    pass_ms(RETENTION_MS);
    assert_true(has_offset("x"));
    assert_int_equal(has_offset("y"), keeps_y);
}

/* ---- tests ---- */

TEST(test_static_member_keeps_generation_when_it_restarts_with_same_topics)
{
    /* The subscription has version 2, with user data, an owned partition and a generation. */
    struct joined first =
        start_consumer(BYTES("\0\2\0\0\0\2\0\1x\0\1y\0\0\0\1u\0\0\0\1\0\1x\0\0\0\1\0\0\0\0\0\0\0\5"));
    struct joined again = start_consumer(BYTES("\0\0\0\0\0\2\0\1y\0\1x" NO_USER_DATA));
    assert_int_equal(again.generation, first.generation);
    assert_true(again.skip_assignment);
    assert_int_equal(again.member_count, 1);
}

TEST(test_group_rebalances_when_static_member_changes_topics_or_assignor)
{
    int32_t generation = start_consumer(BYTES("\0\0\0\0\0\2\0\1x\0\1y" NO_USER_DATA)).generation;
    assert_int_equal(start_consumer(BYTES("\0\0\0\0\0\1\0\1y" NO_USER_DATA)).generation, ++generation);
    assert_int_equal(start_consumer(BYTES(ONLY_X)).generation, ++generation);
    assert_int_equal(start_member("consumer", "range", BYTES(ONLY_X)).generation, ++generation);
    assert_int_equal(start_member("consumer", "sticky", BYTES(ONLY_X)).generation, ++generation);
}

/* The rebalance revoked partition y/0 from the member, which crashed before it rejoined. Another rebalance is
 * needed to give y/0 a new owner. */
TEST(test_group_rebalances_when_static_member_restarts_mid_cooperative_rebalance)
{
    next_assignment = BYTES(X_ASSIGNED);
    struct joined first =
        start_consumer(BYTES("\0\1\0\0\0\2\0\1x\0\1y" NO_USER_DATA "\0\0\0\1\0\1y\0\0\0\1\0\0\0\0"));
    struct joined again = start_consumer(BYTES("\0\1\0\0\0\2\0\1x\0\1y" NO_USER_DATA "\0\0\0\0"));
    assert_int_equal(again.generation, first.generation + 1);
}

TEST(test_group_rebalances_once_when_static_member_restarts_after_topic_grows)
{
    struct kafka_create_partitions_request_topic topic = kafka_create_partitions_request_topic_default;
    struct kafka_create_partitions_request request = kafka_create_partitions_request_default;
    struct kafka_create_partitions_response response;
    next_assignment = BYTES(X_ASSIGNED);
    int32_t generation = start_consumer(BYTES(ONLY_X)).generation;
    /* Topic y has no subscriber. */
    assert_int_equal(start_consumer(BYTES(ONLY_X)).generation, generation);

    topic.name = kafka_string_of("x");
    topic.count = 2;
    topic.assignments.count = KAFKA_NULL;
    request.timeout_ms = SESSION_MS;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&client, KAFKA_API_CREATE_PARTITIONS, 2, &request, &response);
    assert_int_equal(response.results.items[0].error_code, KAFKA_ERR_NONE);

    next_assignment = BYTES("\0\0\0\0\0\1\0\1x\0\0\0\2\0\0\0\1\0\0\0\0" NO_USER_DATA);
    assert_int_equal(start_consumer(BYTES(ONLY_X)).generation, generation + 1);
    assert_int_equal(start_consumer(BYTES(ONLY_X)).generation, generation + 1);
}

TEST(test_offset_delete_skips_topic_that_kafka_consumer_subscribes_to)
{
    start_consumer(BYTES(ONLY_X));
    assert_delete_keeps_x(KAFKA_ERR_NONE);
}

TEST(test_offset_delete_skips_topic_that_native_member_subscribes_to)
{
    start_native_member(false);
    assert_delete_keeps_x(KAFKA_ERR_NONE);
}

TEST(test_offsets_are_kept_when_subscription_is_malformed)
{
    start_consumer(BYTES("\0\0\0\0\0\2\0\1x"));
    assert_delete_keeps_x(KAFKA_ERR_GROUP_SUBSCRIBED_TO_TOPIC);
    assert_expiry_keeps_x(true);
}

TEST(test_offsets_are_kept_when_protocol_type_is_not_consumer)
{
    start_member("connect", "sticky", BYTES(ONLY_X));
    assert_int_equal(delete_offsets().error_code, KAFKA_ERR_NON_EMPTY_GROUP);
    assert_expiry_keeps_x(true);
}

TEST(test_offsets_do_not_expire_while_kafka_consumer_subscribes_to_topic)
{
    start_consumer(BYTES(ONLY_X));
    assert_expiry_keeps_x(false);
    /* The retention period restarts when the consumer leaves, although the offset is old. */
    stop_consumer();
    pass_ms(RETENTION_MS / 2);
    assert_true(has_offset("x"));
}

TEST(test_offsets_do_not_expire_while_native_pattern_matches_topic)
{
    start_native_member(true);
    assert_expiry_keeps_x(false);
}

static void assert_bytes(struct kafka_bytes actual, struct kafka_bytes expected)
{
    assert_int_equal(actual.size, expected.size);
    assert_memory_equal(actual.data, expected.data, (size_t)expected.size);
}

TEST(test_native_group_is_shown_as_consumer_group_after_replacing_classic_group)
{
    struct kafka_string name = kafka_string_of("g");
    struct kafka_describe_groups_request request = kafka_describe_groups_request_default;
    struct kafka_describe_groups_response described;
    struct kafka_list_groups_response listed;
    start_member("connect", "sticky", BYTES(ONLY_X));
    stop_consumer();
    start_native_member(false);

    kafka_client_call(&client, KAFKA_API_LIST_GROUPS, 4, &kafka_list_groups_request_default, &listed);
    assert_int_equal(listed.groups.count, 1);
    assert_kafka_string(listed.groups.items[0].protocol_type, "consumer");
    assert_kafka_string(listed.groups.items[0].group_state, "Stable");

    SET_ITEMS(request.groups, &name, 1);
    kafka_client_call(&client, KAFKA_API_DESCRIBE_GROUPS, 5, &request, &described);
    const struct kafka_describe_groups_response_group *g = &described.groups.items[0];
    assert_kafka_string(g->protocol_type, "consumer");
    assert_kafka_string(g->protocol_data, "sticky");
    assert_int_equal(g->members.count, 1);
    assert_kafka_string(g->members.items[0].group_instance_id, "native");
    assert_bytes(g->members.items[0].member_metadata, BYTES(ONLY_X));
    assert_bytes(g->members.items[0].member_assignment, BYTES(X_ASSIGNED));
}

static void assert_native_list_has_one_group(bool classic)
{
    json_t *list;
    const char *protocol;
    assert_int_equal(client_run(&native, &list, "listGroups", "{}"), 0);
    assert_int_equal(json_unpack(list, "{s[{ss}!]}", "items", "protocol", &protocol), 0);
    assert_int_equal(strcmp(protocol, "classic") == 0, classic);
    json_decref(list);
}

TEST(test_group_is_listed_once_when_both_protocols_have_used_its_name)
{
    start_consumer(BYTES(ONLY_X));
    assert_native_list_has_one_group(true);
    stop_consumer();
    start_native_member(false);
    assert_native_list_has_one_group(false);
}

TEST(test_native_describe_group_shows_topics_of_kafka_consumer)
{
    json_t *group;
    const char *topics[2];
    start_consumer(BYTES("\0\0\0\0\0\3\0\1x\0\4gone\0\1y" NO_USER_DATA));
    assert_int_equal(client_run(&native, &group, "getGroup", "{'group': 'g'}"), 0);
    assert_int_equal(json_unpack(group, "{s[{s[ss!]}]}", "members", "topics", &topics[0], &topics[1]), 0);
    assert_string_equal(topics[0], "x");
    assert_string_equal(topics[1], "y");
    json_decref(group);
}
