/* Tests how groups of Kafka's consumer protocol (KIP-848) interact with the other requests about groups. The
 * engine's tests cover reconciliation. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static struct kafka_client *client_of(void **state)
{
    return &((struct kafka_node *)*state)->client;
}

#define ERROR_OF(c, api, version, ...)                                                                       \
    kafka_response_first_error(KAFKA_API_##api,                                                              \
                               kafka_client_call_text(c, KAFKA_API_##api, version, __VA_ARGS__))

/* Joins, and subscribes to the topics that the regular expression selects. */
static struct kafka_consumer_heartbeat_response join_as(struct kafka_client *c, const char *group,
                                                        const char *member, const char *regex)
{
    struct kafka_consumer_heartbeat_request request = kafka_consumer_heartbeat_request_default;
    struct kafka_consumer_heartbeat_response response;
    request.group_id = kafka_string_of(group);
    request.member_id = kafka_string_of(member);
    request.rebalance_timeout_ms = 60000;
    request.subscribed_topic_regex = kafka_string_of(regex);
    request.topic_partitions.count = 0;
    kafka_client_call(c, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1, &request, &response);
    return response;
}

static struct kafka_consumer_heartbeat_response join(struct kafka_client *c, const char *group,
                                                     const char *regex)
{
    return join_as(c, group, "m", regex);
}

static void leave(struct kafka_client *c, const char *group)
{
    assert_int_equal(
        ERROR_OF(c, CONSUMER_GROUP_HEARTBEAT, 1, "group_id=%s member_id=m member_epoch=-1", group), 0);
}

static int16_t commit(struct kafka_client *c, const char *group, const char *member, int32_t epoch)
{
    return ERROR_OF(
        c, OFFSET_COMMIT, 9,
        "group_id=%s member_id=%s generation_id=%d topics.name=orders topics.partitions.committed_offset=7",
        group, member, epoch);
}

static bool is_listed(struct kafka_client *c, const char *group, const char *filter)
{
    const struct kafka_list_groups_response *r =
        kafka_client_call_text(c, KAFKA_API_LIST_GROUPS, 5, "%s", filter);
    for (int32_t i = 0; i < r->groups.count; i++)
        if (kafka_string_is(r->groups.items[i].group_id, group))
            return true;
    return false;
}

static int16_t join_classic(struct kafka_client *c, const char *group)
{
    return ERROR_OF(c, JOIN_GROUP, 5,
                    "group_id=%s group_instance_id=old session_timeout_ms=60000 rebalance_timeout_ms=1000 "
                    "protocol_type=consumer protocols.name=range",
                    group);
}

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_offset_requests_check_member_and_epoch)
{
    struct kafka_client *c = client_of(state);
    kafka_client_ensure_topic(c, "orders");
    int32_t epoch = join(c, "offsets", "orders").member_epoch;
    assert_int_equal(commit(c, "offsets", "m", epoch), 0);
    assert_int_equal(commit(c, "offsets", "m", epoch + 1), KAFKA_ERR_STALE_MEMBER_EPOCH);
    assert_int_equal(commit(c, "offsets", "other", epoch), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(commit(c, "offsets", "", -1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
#define FETCH "groups.group_id=offsets groups.member_id=%s groups.member_epoch=%d"
    assert_int_equal(ERROR_OF(c, OFFSET_FETCH, 9, FETCH, "m", epoch), 0);
    assert_int_equal(ERROR_OF(c, OFFSET_FETCH, 9, FETCH, "m", epoch + 1), KAFKA_ERR_STALE_MEMBER_EPOCH);
    assert_int_equal(ERROR_OF(c, OFFSET_FETCH, 9, FETCH, "other", epoch), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    leave(c, "offsets");
    assert_int_equal(commit(c, "offsets", "m", epoch), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(commit(c, "offsets", "", -1), 0);
}

/* librdkafka uses the interval as a timeout, so a short one keeps it from committing to a slow node. */
TEST(test_short_heartbeat_interval_is_only_for_clients_that_wait_longer)
{
    static const struct {
        const char *software;
        int32_t settled_ms, reconciling_ms;
    } clients[] = {
        {"librdkafka", 5000, 5000},
        {"any-binding", 5000, 5000},
        {"kgo", 250, 50},
        {"apache-kafka-java", 250, 50},
    };
    struct kafka_client *c = client_of(state);
    kafka_client_create_topic(c, "halves", 2, 1);
    for (size_t i = 0; i < sizeof(clients) / sizeof(clients[0]); i++) {
        const char *name = clients[i].software;
        assert_int_equal(
            ERROR_OF(c, API_VERSIONS, 3, "client_software_name=%s client_software_version=1", name), 0);
        assert_int_equal(join(c, name, "halves").heartbeat_interval_ms, clients[i].settled_ms);
        assert_int_equal(join_as(c, name, "second", "halves").heartbeat_interval_ms,
                         clients[i].reconciling_ms);
    }
}

TEST(test_empty_group_converts_and_keeps_offsets)
{
    struct kafka_client *c = client_of(state);
    kafka_client_ensure_topic(c, "orders");
    assert_int_equal(commit(c, "converts", "", -1), 0);
    assert_int_equal(join_classic(c, "converts"), 0);
    assert_int_equal(join(c, "converts", "orders").error_code, KAFKA_ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(ERROR_OF(c, CONSUMER_GROUP_DESCRIBE, 1, "group_ids=converts"),
                     KAFKA_ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(ERROR_OF(c, LEAVE_GROUP, 5, "group_id=converts members.group_instance_id=old"), 0);
    assert_true(is_listed(c, "converts", "types_filter=classic"));

    assert_int_equal(join(c, "converts", "orders").error_code, 0);
    assert_int_equal(join_classic(c, "converts"), KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL);
    assert_true(is_listed(c, "converts", "types_filter=consumer states_filter=stable"));
    const struct kafka_describe_groups_response *described =
        kafka_client_call_text(c, KAFKA_API_DESCRIBE_GROUPS, 5, "groups=converts");
    assert_true(kafka_string_is(described->groups.items[0].protocol_data, "uniform"));
    leave(c, "converts");
    assert_true(is_listed(c, "converts", "types_filter=consumer states_filter=empty"));
    assert_false(is_listed(c, "converts", "types_filter=classic"));

    assert_int_equal(join_classic(c, "converts"), 0);
    assert_false(is_listed(c, "converts", "types_filter=consumer"));
    const struct kafka_offset_fetch_response *r = kafka_client_call_text(
        c, KAFKA_API_OFFSET_FETCH, 7, "group_id=converts topics.name=orders topics.partition_indexes=0");
    assert_int_equal(r->topics.items[0].partitions.items[0].committed_offset, 7);
}

TEST(test_deletions_respect_members_and_their_regex)
{
    struct kafka_client *c = client_of(state);
    kafka_client_ensure_topic(c, "orders");
    kafka_client_ensure_topic(c, "other");
    assert_int_equal(join(c, "deletes", "ord.*").error_code, 0);
#define DELETE "group_id=deletes topics.name=%s topics.partitions.partition_index=0"
    assert_int_equal(ERROR_OF(c, OFFSET_DELETE, 0, DELETE, "orders"), KAFKA_ERR_GROUP_SUBSCRIBED_TO_TOPIC);
    assert_int_equal(ERROR_OF(c, OFFSET_DELETE, 0, DELETE, "other"), 0);
    assert_int_equal(ERROR_OF(c, DELETE_GROUPS, 2, "groups_names=deletes"), KAFKA_ERR_NON_EMPTY_GROUP);
    assert_int_equal(ERROR_OF(c, LEAVE_GROUP, 5, "group_id=deletes members.member_id=x"),
                     KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(ERROR_OF(c, LEAVE_GROUP, 5, "group_id=deletes members.member_id=m"), 0);
    assert_int_equal(ERROR_OF(c, DELETE_GROUPS, 2, "groups_names=deletes"), 0);
    assert_false(is_listed(c, "deletes", ""));
}

TEST(test_membership_survives_restart_and_deleted_topic_is_revoked)
{
    struct kafka_client *c = client_of(state);
    kafka_client_create_topic(c, "brief", 3, 1);
    struct kafka_consumer_heartbeat_response joined = join(c, "restarts", "brief");
    assert_int_equal(joined.assignment->topic_partitions.items[0].partitions.count, 3);
    kafka_node_restart(*state);
    assert_int_equal(kafka_client_delete_topic(c, "brief"), 0);
    const struct kafka_consumer_heartbeat_response *r;
    do /* The coordinator must load, and notice the deletion. */
        r = kafka_client_call_text(c, KAFKA_API_CONSUMER_GROUP_HEARTBEAT, 1,
                                   "group_id=restarts member_id=m member_epoch=%d", joined.member_epoch);
    while (r->error_code == KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS ||
           (r->error_code == 0 && r->assignment == NULL));
    assert_int_equal(r->error_code, 0);
    assert_int_equal(r->assignment->topic_partitions.count, 0);
}

TEST(test_join_with_invalid_regex_explains_why)
{
    struct kafka_consumer_heartbeat_response r = join(client_of(state), "invalid", "a(?=b)");
    assert_int_equal(r.error_code, KAFKA_ERR_INVALID_REGULAR_EXPRESSION);
    assert_kafka_string(
        r.error_message,
        "the regular expression is invalid: the construct at offset 1 is not part of RE2's syntax");
}
