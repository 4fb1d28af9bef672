/* Tests the members, settings and offsets of share groups on a simulated node. */
#include "node/app/node_internal.h"
#include "node/service/groups/coordinators.h"
#include "node/service/groups/inspect.h"
#include "node/service/groups/share_members.h"
#include "node/service/groups/share_queues.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

static struct kafka_node node;

#define CALL(api, ...)                                                                                       \
    kafka_client_call_text(&node.client, KAFKA_API_##api, newest_version(KAFKA_API_##api), __VA_ARGS__)
#define ERROR_OF(api, ...) kafka_response_first_error(KAFKA_API_##api, CALL(api, __VA_ARGS__))
#define SUBSCRIBE          "subscribed_topic_names=t"
#define RESOURCE           "resources.resource_type=32 resources.resource_name=g"

static void wait_ms(uint64_t ms)
{
    sim_run_for(node.cluster.sim, ms * NS_PER_MS);
}

static int set_up(void **)
{
    local_nodes_open_simulated(&node.cluster, unit_seed(), 1, NULL);
    kafka_client_open(&node.client, node.cluster.env, node_kafka_port(node.cluster.nodes[0]));
    kafka_client_create_topic(&node.client, "t", 1, 1);
    return 0;
}

static int tear_down(void **)
{
    kafka_client_close(&node.client);
    local_nodes_close(&node.cluster);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static const struct kafka_share_heartbeat_response *heartbeat(int member, int32_t epoch, const char *fields)
{
    return CALL(SHARE_GROUP_HEARTBEAT, "group_id=g member_id=%d member_epoch=%d %s", member, epoch, fields);
}

static int32_t partitions_of(const struct kafka_share_heartbeat_response *r)
{
    assert_int_equal(r->error_code, 0);
    assert_non_null(r->assignment);
    return r->assignment->topic_partitions.count > 0
               ? r->assignment->topic_partitions.items[0].partitions.count
               : 0;
}

static int16_t configure(const char *name, const char *value)
{
    return ERROR_OF(INCREMENTAL_ALTER_CONFIGS,
                    RESOURCE " resources.configs.name=%s resources.configs.value=%s", name, value);
}

static const struct queue_meta *queue(void)
{
    return share_queue(&node.cluster.nodes[0]->service, "g", "t");
}

static int32_t count_listed(const char *filter)
{
    const struct kafka_list_groups_response *r = CALL(LIST_GROUPS, "%s", filter);
    assert_int_equal(r->error_code, 0);
    return r->groups.count;
}

static void note_offset(void *data, const struct offset_commit *commit)
{
    *(int64_t *)data = commit->offset;
}

static void on_described(struct group_req *req, int status)
{
    assert_int_equal(status, 0);
    group_each_offset((struct group_read_req *)req, note_offset, req->data);
}

/* Returns the offset that the native protocol and the HTTP API show. */
static int64_t described_offset(void)
{
    int64_t offset = -1;
    struct session session;
    struct group_read_req req = {.base = {.data = &offset, .group = "g"}};
    session_init_internal(&session, &node.cluster.nodes[0]->service.sessions);
    group_describe(&session, &req, on_described);
    wait_ms(1000);
    return offset;
}

static void assert_position(int64_t start_offset, int64_t lag)
{
    const struct kafka_describe_share_offsets_response *r = CALL(DESCRIBE_SHARE_OFFSETS, "groups.group_id=g");
    assert_int_equal(r->groups.items[0].topics.count, 1);
    assert_int_equal(r->groups.items[0].topics.items[0].partitions.items[0].start_offset, start_offset);
    assert_int_equal(r->groups.items[0].topics.items[0].partitions.items[0].lag, lag);
    assert_int_equal(described_offset(), start_offset);
}

static int16_t seek(int partition, int offset)
{
    return ERROR_OF(ALTER_SHARE_OFFSETS,
                    "group_id=g topics.topic_name=t topics.partitions.partition_index=%d "
                    "topics.partitions.start_offset=%d",
                    partition, offset);
}

TEST(test_assignment_follows_a_topic_that_appears_grows_and_is_deleted)
{
    assert_int_equal(partitions_of(heartbeat(1, 0, "subscribed_topic_names=late")), 0);
    kafka_client_create_topic(&node.client, "late", 2, 1);
    assert_int_equal(partitions_of(heartbeat(1, 1, "")), 2);
    assert_int_equal(partitions_of(heartbeat(1, 1, "")), 2); /* As after a lost response. */
    assert_null(heartbeat(1, 2, "")->assignment);
    assert_int_equal(ERROR_OF(CREATE_PARTITIONS,
                              "topics.name=late topics.count=3 topics.assignments=null timeout_ms=9000"),
                     0);
    assert_int_equal(partitions_of(heartbeat(1, 2, "")), 3);
    assert_int_equal(kafka_client_delete_topic(&node.client, "late"), 0);
    assert_int_equal(partitions_of(heartbeat(1, 3, "")), 0);
}

TEST(test_large_topic_is_divided_and_each_partition_has_two_members)
{
    enum { PARTITIONS = 70, MEMBERS = 3 };
    int readers[PARTITIONS] = {0};
    kafka_client_create_topic(&node.client, "wide", PARTITIONS, 1);
    for (int m = 0; m < MEMBERS; m++)
        assert_int_equal(partitions_of(heartbeat(m, 0, "subscribed_topic_names=wide")),
                         m < 2 ? PARTITIONS : 64);
    for (int m = 0; m < MEMBERS; m++) {
        const struct kafka_share_heartbeat_response *r = heartbeat(m, 1, "subscribed_topic_names=wide");
        for (int i = 0; i < partitions_of(r); i++)
            readers[r->assignment->topic_partitions.items[0].partitions.items[i]]++;
    }
    for (int i = 0; i < PARTITIONS; i++)
        assert_true(readers[i] >= 2);
}

TEST(test_restart_keeps_group_and_settings_and_a_silent_member_expires)
{
    assert_int_equal(configure("share.session.timeout.ms", "3000"), 0);
    assert_int_equal(partitions_of(heartbeat(1, 0, SUBSCRIBE)), 1);
    kafka_node_restart(&node);
    wait_ms(1000);
    assert_int_equal(count_listed("types_filter=share states_filter=empty"), 1);
    assert_int_equal(heartbeat(1, 1, "")->error_code, KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(heartbeat(1, 1, SUBSCRIBE)->heartbeat_interval_ms, 1000);
    wait_ms(2000);
    const struct kafka_share_describe_response *r = CALL(SHARE_GROUP_DESCRIBE, "group_ids=g");
    assert_int_equal(r->groups.items[0].members.count, 1);
    assert_kafka_string(r->groups.items[0].members.items[0].assignment->topic_partitions.items[0].topic_name,
                        "t");
    wait_ms(2500);
    assert_int_equal(count_listed("states_filter=stable"), 0);
    assert_true(local_nodes_metric(&node.cluster, 0, "flotilla_share_group_timeouts_total") == 1);
}

TEST(test_group_id_has_one_type_until_the_group_is_deleted)
{
    static const char commit[] =
        "group_id=g generation_id=-1 topics.name=t topics.partitions.committed_offset=7";
    assert_int_equal(partitions_of(heartbeat(1, 0, SUBSCRIBE)), 1);
    assert_int_equal(ERROR_OF(DELETE_GROUPS, "groups_names=g"), KAFKA_ERR_NON_EMPTY_GROUP);
    assert_int_equal(heartbeat(1, -1, "")->member_epoch, -1);
    assert_int_equal(ERROR_OF(OFFSET_COMMIT, commit), KAFKA_ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(
        ERROR_OF(JOIN_GROUP,
                 "group_id=g session_timeout_ms=60000 protocol_type=consumer protocols.name=range"),
        KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL);
    assert_int_equal(ERROR_OF(SHARE_GROUP_HEARTBEAT, "group_id=g@t member_id=1 " SUBSCRIBE), 0);
    assert_int_equal(ERROR_OF(DELETE_GROUPS, "groups_names=g"), 0);
    assert_null(queue());
    assert_non_null(share_queue(&node.cluster.nodes[0]->service, "g@t", "t"));
    assert_int_equal(ERROR_OF(OFFSET_COMMIT, commit), 0);
    assert_int_equal(heartbeat(1, 0, SUBSCRIBE)->error_code, KAFKA_ERR_GROUP_ID_NOT_FOUND);
    assert_int_equal(seek(0, 0), KAFKA_ERR_GROUP_ID_NOT_FOUND);
}

TEST(test_offsets_change_only_without_members_and_keep_the_queue)
{
    kafka_node_produce(&node, "t", 10);
    assert_int_equal(partitions_of(heartbeat(1, 0, SUBSCRIBE)), 1);
    kafka_node_produce(&node, "t", 3);
    assert_position(10, 3);
    uint64_t id = queue()->id;
    assert_int_equal(seek(0, 4), KAFKA_ERR_NON_EMPTY_GROUP);
    heartbeat(1, -1, "");
    assert_int_equal(seek(0, 4), 0);
    assert_int_equal(seek(1, 4), KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_position(4, 9);
    assert_int_equal(queue()->id, id);
    assert_int_equal(ERROR_OF(DELETE_SHARE_OFFSETS, "group_id=g topics.topic_name=t"), 0);
    assert_null(queue());
    assert_int_equal(count_listed("types_filter=share"), 1);
    assert_int_equal(ERROR_OF(DELETE_GROUPS, "groups_names=g"), 0);
    assert_int_equal(count_listed(""), 0);
    assert_int_equal(seek(0, 2), 0);
    assert_position(2, 11);
}

TEST(test_settings_reach_new_and_existing_queues)
{
    assert_int_equal(configure("share.auto.offset.reset", "by_duration:P1DT2H3M4.5S"), 0);
    assert_int_equal(configure("share.delivery.count.limit", "7"), 0);
    int64_t before_ms = env_wall_ms(local_nodes_env(&node.cluster, 0));
    assert_int_equal(partitions_of(heartbeat(1, 0, SUBSCRIBE)), 1);
    assert_in_range(queue()->settings.start_time_ms + 93784500, before_ms,
                    env_wall_ms(local_nodes_env(&node.cluster, 0)));
    assert_int_equal(configure("share.record.lock.duration.ms", "1500"), 0);
    assert_int_equal(ERROR_OF(ALTER_CONFIGS, RESOURCE " validate_only=1"), 0);
    assert_int_equal(queue()->settings.lease_ms, 1500);
    assert_int_equal(queue()->settings.max_attempts, 7);
    const struct kafka_describe_configs_response *r =
        CALL(DESCRIBE_CONFIGS, RESOURCE " resources.configuration_keys=share.delivery.count.limit");
    assert_kafka_string(r->results.items[0].configs.items[0].value, "7");
    assert_int_equal(ERROR_OF(ALTER_CONFIGS, RESOURCE), 0);
    assert_int_equal(queue()->settings.max_attempts, 5);

    assert_int_equal(configure("share.isolation.level", "read_uncommitted"), 0);
    assert_true(queue()->settings.reads_uncommitted);
    assert_int_equal(configure("share.isolation.level", "read_committed"), 0);
    assert_false(queue()->settings.reads_uncommitted);

    static const char *const invalid[][2] = {
        {"share.auto.offset.reset", "by_duration:PT"}, {"share.auto.offset.reset", "none"},
        {"share.delivery.count.limit", "0"},           {"share.delivery.count.limit", "5x"},
        {"share.isolation.level", "serializable"},     {"streams.num.standby.replicas", "1"}};
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        assert_int_equal(configure(invalid[i][0], invalid[i][1]), KAFKA_ERR_INVALID_CONFIG);
}

TEST(test_rejected_join_leaves_no_member)
{
    /* The name is valid for a group, but too long for its queue. */
    assert_int_equal(ERROR_OF(SHARE_GROUP_HEARTBEAT, "group_id=%0254d member_id=1 " SUBSCRIBE, 0),
                     KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(count_listed(""), 0);
}

static void ignore_result(struct async *a)
{
    (void)a;
}

static void fill_member_table(void)
{
    static char topic[1 << 20];
    char id[16];
    struct session session;
    struct share_member *member;
    struct share_heartbeat_req req = {.base = {.session = &session, .group = "large"},
                                      .member_id = id,
                                      .has_topics = true,
                                      .topics = (char *[]){topic},
                                      .topic_count = 1};
    session_init_internal(&session, &node.cluster.nodes[0]->service.sessions);
    memset(topic, 'x', sizeof(topic) - 1);
    async_begin(&req.base.async, &(const struct async_type){.deliver = ignore_result}, NULL);
    async_submitted(&req.base.async);

    unsigned count = 0;
    do
        snprintf(id, sizeof(id), "%u", count++);
    while (share_members_renew(coordinators_share_members(session.service->coordinators), &req, &member) ==
           0);
    async_complete(&req.base.async, ERR_GROUP_FULL);
}

TEST(test_full_member_table_rejects_only_growth)
{
    assert_int_equal(partitions_of(heartbeat(1, 0, SUBSCRIBE)), 1);
    assert_int_equal(partitions_of(heartbeat(2, 0, "subscribed_topic_names=late")), 0);
    kafka_client_create_topic(&node.client, "late", 1, 1);
    fill_member_table();
    assert_int_equal(heartbeat(2, 1, "")->error_code, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(heartbeat(3, 0, SUBSCRIBE)->error_code, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    const struct kafka_string text = heartbeat(3, 0, SUBSCRIBE)->error_message;
    assert_true(text.size > 0 && memmem(text.data, (size_t)text.size, "share_member_bytes", 18) != NULL);
    assert_int_equal(heartbeat(1, 1, "subscribed_topic_names=other")->error_code,
                     KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(partitions_of(heartbeat(1, 1, SUBSCRIBE)), 1);
}

/* librdkafka uses the interval as the next heartbeat's timeout. */
TEST(test_missing_topic_does_not_shorten_the_interval_of_librdkafka)
{
    CALL(API_VERSIONS, "client_software_name=%s client_software_version=1", "apache-kafka-java");
    assert_int_equal(heartbeat(1, 0, "subscribed_topic_names=missing")->heartbeat_interval_ms, 500);
    CALL(API_VERSIONS, "client_software_name=%s client_software_version=1", "librdkafka");
    assert_int_equal(heartbeat(2, 0, "subscribed_topic_names=missing")->heartbeat_interval_ms, 5000);
}
