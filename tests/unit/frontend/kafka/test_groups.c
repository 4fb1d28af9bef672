/* Groups through the Kafka door: what real clients do not do, or not reliably; and what native tools see of
 * them. */
#include "node/base/memory.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/kafka_node.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static void commits_round_trip(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct kafka_offset_commit_request commit = kafka_offset_commit_request_default;
    struct kafka_offset_commit_request_topic topic = kafka_offset_commit_request_topic_default;
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_response committed;
    kafka_client_need_topic(c, "commits");
    partition.committed_offset = 42;
    partition.committed_leader_epoch = 3;
    partition.committed_metadata = kafka_string_of("note");
    topic.name = kafka_string_of("commits");
    commit.group_id = kafka_string_of("g");
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(commit.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 8, &commit, &committed);
    assert_int_equal(committed.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);
    commit.generation_id = 5; /* of a group without members */
    commit.member_id = kafka_string_of("nobody");
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 8, &commit, &committed);
    assert_int_not_equal(committed.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);

    struct kafka_offset_fetch_request fetch = kafka_offset_fetch_request_default;
    struct kafka_offset_fetch_response fetched;
    fetch.group_id = kafka_string_of("g");
    fetch.topics.count = KAFKA_NULL;
    kafka_client_call(c, KAFKA_API_OFFSET_FETCH, 6, &fetch, &fetched);
    const struct kafka_offset_fetch_response_partition *p = &fetched.topics.items[0].partitions.items[0];
    assert_int_equal(p->committed_offset, 42);
    assert_int_equal(p->committed_leader_epoch, 3);
    assert_true(kafka_string_is(p->metadata, "note"));

    int32_t indexes[] = {7, 0};
    struct kafka_offset_fetch_request_topic asked[] = {{kafka_string_of("commits"), {indexes, 2}},
                                                       {kafka_string_of("nowhere"), {indexes, 1}}};
    SET_ITEMS(fetch.topics, asked, 2);
    kafka_client_call(c, KAFKA_API_OFFSET_FETCH, 6, &fetch, &fetched);
    p = fetched.topics.items[0].partitions.items;
    assert_int_equal(p[0].partition_index, 7);
    assert_int_equal(p[0].committed_offset, -1);
    assert_int_equal(p[1].committed_offset, 42);
    assert_true(kafka_string_is(p[1].metadata, "note"));
    assert_int_equal(fetched.topics.items[1].partitions.items[0].committed_offset, -1);
}

static void assert_commit_round_trips(struct kafka_client *c, const char *group, int64_t offset,
                                      struct kafka_string metadata)
{
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_request_topic topic = {kafka_string_of("commits"), {&partition, 1}};
    struct kafka_offset_commit_request commit = kafka_offset_commit_request_default;
    struct kafka_offset_commit_response committed;
    partition.committed_offset = offset;
    partition.committed_metadata = metadata;
    commit.group_id = kafka_string_of(group);
    SET_ITEMS(commit.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 8, &commit, &committed);
    assert_int_equal(committed.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);

    struct kafka_offset_fetch_request fetch = kafka_offset_fetch_request_default;
    struct kafka_offset_fetch_response fetched;
    fetch.group_id = commit.group_id;
    fetch.topics.count = KAFKA_NULL;
    kafka_client_call(c, KAFKA_API_OFFSET_FETCH, 6, &fetch, &fetched);
    assert_int_equal(fetched.topics.count, 1);
    assert_int_equal(fetched.topics.items[0].partitions.items[0].committed_offset, offset);
    assert_true(kafka_string_equal(fetched.topics.items[0].partitions.items[0].metadata, metadata));
}

static void test_offset_commit_unusual_values_are_stored(void **state)
{
    struct kafka_client *c = &((struct kafka_node *)*state)->client;
    kafka_client_need_topic(c, "commits");
    assert_commit_round_trips(c, "unusual", -1, kafka_string_of(""));
    assert_commit_round_trips(c, "unusual", -2, kafka_string_of(""));
    assert_commit_round_trips(c, "unusual", INT64_MIN, kafka_string_of(""));
    assert_commit_round_trips(c, "unusual", 1, (struct kafka_string){"a\0\xff", 3});
    assert_commit_round_trips(c, "", 2, kafka_string_of(""));
}

static void test_describe_authorized_operations_requested_lists_all(void **state)
{
    enum {
        TOPIC_OPERATIONS = 3576,
        GROUP_OPERATIONS = 3400,
        CLUSTER_OPERATIONS = 8096
    }; /* as in Kafka 4.3 */
    struct kafka_client *c = &((struct kafka_node *)*state)->client;
    kafka_client_need_topic(c, "commits");

    struct kafka_metadata_request metadata = kafka_metadata_request_default;
    struct kafka_metadata_response topics;
    metadata.topics.count = KAFKA_NULL;
    kafka_client_call(c, KAFKA_API_METADATA, 10, &metadata, &topics);
    assert_int_equal(topics.topics.items[0].topic_authorized_operations, INT32_MIN);
    metadata.include_cluster_authorized_operations = metadata.include_topic_authorized_operations = true;
    kafka_client_call(c, KAFKA_API_METADATA, 10, &metadata, &topics);
    assert_int_equal(topics.topics.items[0].topic_authorized_operations, TOPIC_OPERATIONS);
    assert_int_equal(topics.cluster_authorized_operations, CLUSTER_OPERATIONS);

    struct kafka_describe_topic_partitions_response partitions;
    kafka_client_call(c, KAFKA_API_DESCRIBE_TOPIC_PARTITIONS, 0,
                      &kafka_describe_topic_partitions_request_default, &partitions);
    assert_int_equal(partitions.topics.items[0].topic_authorized_operations, TOPIC_OPERATIONS);

    struct kafka_describe_cluster_request describe_cluster = kafka_describe_cluster_request_default;
    struct kafka_describe_cluster_response cluster;
    describe_cluster.include_cluster_authorized_operations = true;
    kafka_client_call(c, KAFKA_API_DESCRIBE_CLUSTER, 1, &describe_cluster, &cluster);
    assert_int_equal(cluster.cluster_authorized_operations, CLUSTER_OPERATIONS);

    struct kafka_string group_id = kafka_string_of("g");
    struct kafka_describe_groups_request describe_groups = {{&group_id, 1}, true};
    struct kafka_describe_groups_response groups;
    kafka_client_call(c, KAFKA_API_DESCRIBE_GROUPS, 5, &describe_groups, &groups);
    assert_int_equal(groups.groups.items[0].authorized_operations, GROUP_OPERATIONS);
}

struct member {
    char id[128];
    int32_t generation;
};

static void join_alone(struct kafka_client *c, struct member *m, const char *group)
{
    struct kafka_join_group_request join = kafka_join_group_request_default;
    struct kafka_join_group_request_protocol protocol = kafka_join_group_request_protocol_default;
    struct kafka_join_group_response joined;
    protocol.name = kafka_string_of("range");
    join.group_id = kafka_string_of(group);
    join.protocol_type = kafka_string_of("consumer");
    join.session_timeout_ms = 6000;
    join.rebalance_timeout_ms = 6000;
    SET_ITEMS(join.protocols, &protocol, 1);
    kafka_client_call(c, KAFKA_API_JOIN_GROUP, 7, &join, &joined);
    assert_int_equal(joined.error_code, KAFKA_ERR_MEMBER_ID_REQUIRED);
    snprintf(m->id, sizeof(m->id), "%.*s", joined.member_id.size, joined.member_id.data);
    join.member_id = kafka_string_of(m->id);
    kafka_client_call(c, KAFKA_API_JOIN_GROUP, 7, &join, &joined);
    assert_int_equal(joined.error_code, KAFKA_ERR_NONE);
    assert_int_equal(joined.members.count, 1);
    m->generation = joined.generation_id;
}

/* The only member gives itself `assigned`. */
static int32_t send_sync(struct kafka_client *c, const struct member *m, const char *group,
                         const void *assigned, int32_t size)
{
    struct kafka_sync_group_request sync = kafka_sync_group_request_default;
    struct kafka_sync_group_request_assignment assignment = kafka_sync_group_request_assignment_default;
    assignment.member_id = kafka_string_of(m->id);
    assignment.assignment = (struct kafka_bytes){assigned, size};
    sync.group_id = kafka_string_of(group);
    sync.member_id = kafka_string_of(m->id);
    sync.generation_id = m->generation;
    SET_ITEMS(sync.assignments, &assignment, 1);
    return kafka_client_send(c, KAFKA_API_SYNC_GROUP, 5, &sync);
}

static void wait_for_assignment(struct kafka_client *c, int32_t correlation, const void *assigned,
                                int32_t size)
{
    struct kafka_sync_group_response synced;
    kafka_client_wait(c, correlation, KAFKA_API_SYNC_GROUP, 5, &synced);
    assert_int_equal(synced.error_code, KAFKA_ERR_NONE);
    assert_memory_equal(synced.assignment.data, assigned, (size_t)size);
}

static void join_and_assign(struct kafka_client *c, struct member *m, const char *group, const void *assigned,
                            int32_t size)
{
    join_alone(c, m, group);
    wait_for_assignment(c, send_sync(c, m, group, assigned, size), assigned, size);
}

static void a_group_of_one(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct member m;
    join_and_assign(c, &m, "alone", "all", 3);

    struct kafka_heartbeat_request heartbeat = kafka_heartbeat_request_default;
    struct kafka_heartbeat_response beaten;
    heartbeat.group_id = kafka_string_of("alone");
    heartbeat.member_id = kafka_string_of(m.id);
    heartbeat.generation_id = m.generation;
    kafka_client_call(c, KAFKA_API_HEARTBEAT, 4, &heartbeat, &beaten);
    assert_int_equal(beaten.error_code, KAFKA_ERR_NONE);

    struct kafka_string name = kafka_string_of("alone");
    struct kafka_delete_groups_request forget = kafka_delete_groups_request_default;
    struct kafka_delete_groups_response forgotten;
    SET_ITEMS(forget.groups_names, &name, 1);
    kafka_client_call(c, KAFKA_API_DELETE_GROUPS, 2, &forget, &forgotten);
    assert_int_equal(forgotten.results.items[0].error_code, KAFKA_ERR_NON_EMPTY_GROUP);
}

/* An answer without the assignments for which there was no room would say that nothing is assigned. */
static void a_description_is_whole_or_refused(void **state)
{
    struct kafka_node *n = *state;
    enum { ASSIGNED_BYTES = 500000, TIMES = 40 };
    static char assigned[ASSIGNED_BYTES];
    struct kafka_string names[TIMES];
    struct kafka_describe_groups_request request = kafka_describe_groups_request_default;
    struct kafka_client greedy;
    struct member m;
    join_and_assign(&n->client, &m, "large", assigned, ASSIGNED_BYTES);
    for (int i = 0; i < TIMES; i++)
        names[i] = kafka_string_of("large");
    SET_ITEMS(request.groups, names, TIMES);
    kafka_client_open(&greedy, n->fleet.env, node_kafka_port(n->fleet.nodes[0]));
    kafka_client_send(&greedy, KAFKA_API_DESCRIBE_GROUPS, 5, &request);
    kafka_client_wait_end(&greedy);
    kafka_client_close(&greedy);
}

/* The group would keep it when its members are gone, on every replica. */
static void a_long_protocol_type_is_refused(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_join_group_request join = kafka_join_group_request_default;
    struct kafka_join_group_request_protocol protocol = {.name = kafka_string_of("range")};
    struct kafka_join_group_response joined;
    char type[300];
    snprintf(type, sizeof(type), "%0256d", 0);
    join.group_id = kafka_string_of("wordy");
    join.protocol_type = kafka_string_of(type);
    join.session_timeout_ms = join.rebalance_timeout_ms = 6000;
    SET_ITEMS(join.protocols, &protocol, 1);
    kafka_client_call(&n->client, KAFKA_API_JOIN_GROUP, 7, &join, &joined);
    assert_int_equal(joined.error_code, KAFKA_ERR_INVALID_REQUEST);
}

/* Its next request may remove it while the group still goes through those that wait for an answer. */
static void a_member_may_leave_right_behind_its_sync(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct member m;
    struct kafka_leave_group_request leave = kafka_leave_group_request_default;
    struct kafka_leave_group_request_member who = kafka_leave_group_request_member_default;
    struct kafka_leave_group_response left;
    join_alone(c, &m, "hasty");
    int32_t sync = send_sync(c, &m, "hasty", "all", 3);
    who.member_id = kafka_string_of(m.id);
    leave.group_id = kafka_string_of("hasty");
    SET_ITEMS(leave.members, &who, 1);
    int32_t leaving = kafka_client_send(c, KAFKA_API_LEAVE_GROUP, 4, &leave);
    wait_for_assignment(c, sync, "all", 3);
    kafka_client_wait(c, leaving, KAFKA_API_LEAVE_GROUP, 4, &left);
    assert_int_equal(left.members.items[0].error_code, KAFKA_ERR_NONE);
}

static Flotilla__DescribeGroupResponse *describe_natively(const struct kafka_node *n, const char *group)
{
    struct client native;
    Flotilla__DescribeGroupRequest request = FLOTILLA__DESCRIBE_GROUP_REQUEST__INIT;
    request.group = (char *)(uintptr_t)group;
    fleet_connect(&n->fleet, 0, &native);
    Flotilla__DescribeGroupResponse *response =
        client_call(&native, FRAME_DESCRIBE_GROUP, &request.base, NULL, 0,
                    &flotilla__describe_group_response__descriptor);
    client_close(&native);
    assert_int_equal(response->status->error, 0);
    assert_int_equal(response->n_members, 1);
    return response;
}

/* `flotilla group describe` tells who reads what, whichever client it is. */
static void native_tools_see_what_a_consumer_is_given(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    static const char assigned[] = "\0\3"      /* version */
                                   "\0\0\0\2"  /* topics */
                                   "\0\5given" /* one with */
                                   "\0\0\0\2"  /* two partitions */
                                   "\0\0\0\0"  /* the first */
                                   "\0\0\0\2"  /* the third */
                                   "\0\4gone"  /* and one that was deleted */
                                   "\0\0\0\1\0\0\0\0"
                                   "\377\377\377\377"; /* no user data */
    struct member m;
    kafka_client_create_topic(c, "given", 3, 1);
    join_and_assign(c, &m, "readers", assigned, sizeof(assigned) - 1);
    Flotilla__DescribeGroupResponse *told = describe_natively(n, "readers");
    const Flotilla__GroupMember *member = told->members[0];
    assert_string_equal(member->member_id, m.id);
    assert_string_equal(member->host, "127.0.0.1");
    assert_in_range(member->heartbeat_age_ms, 0, 5000);
    assert_int_equal(member->n_assigned, 1);
    assert_int_equal(member->assigned[0]->n_partitions, 2);
    assert_int_equal(member->assigned[0]->partitions[0], 0);
    assert_int_equal(member->assigned[0]->partitions[1], 2);
    flotilla__describe_group_response__free_unpacked(told, NULL);

    join_and_assign(c, &m, "cut", assigned, 20); /* which is all that can be said of it */
    told = describe_natively(n, "cut");
    assert_int_equal(told->members[0]->n_assigned, 0);
    flotilla__describe_group_response__free_unpacked(told, NULL);

    enum { NAMELESS = 6, ENDLESS = 500000 }; /* the loop has other things to do than to read all of it */
    unsigned char *endless = calloc(1, sizeof(assigned) + NAMELESS * ENDLESS);
    store_be32(endless + 2, ENDLESS + 1);
    memcpy(endless + 6 + NAMELESS * ENDLESS, assigned + 6, sizeof(assigned) - 7);
    join_and_assign(c, &m, "endless", endless, (int32_t)sizeof(assigned) - 1 + NAMELESS * ENDLESS);
    told = describe_natively(n, "endless");
    assert_int_equal(told->members[0]->n_assigned, 0);
    flotilla__describe_group_response__free_unpacked(told, NULL);
    free(endless);
}

/* ---- after their time ---- */

static void forget_soon(struct node_config *config)
{
    config->group_initial_delay_ms = 0;
    config->offsets_retention_ms = 500;
    config->retention_check_ms = 50;
    config->offsets_partitions = 1;
    config->max_groups = 1;
}

static bool no_group_is_left(void *data)
{
    struct kafka_list_groups_request request = kafka_list_groups_request_default;
    struct kafka_list_groups_response response;
    kafka_client_call(data, KAFKA_API_LIST_GROUPS, 2, &request, &response);
    return response.groups.count == 0;
}

/* Tools make up a name each time; without this the coordinator would be full of them one day. */
static void a_group_that_nobody_uses_is_forgotten(void **state)
{
    (void)state;
    struct fleet fleet;
    struct kafka_client c;
    fleet_open(&fleet, 1, forget_soon);
    kafka_client_open(&c, fleet.env, node_kafka_port(fleet.nodes[0]));
    kafka_client_need_topic(&c, "__consumer_offsets");
    for (unsigned i = 0; i < 2; i++) {
        char group[32];
        struct member m;
        struct kafka_leave_group_request leave = kafka_leave_group_request_default;
        struct kafka_leave_group_response left;
        snprintf(group, sizeof(group), "console-consumer-%u", i);
        join_and_assign(&c, &m, group, "all", 3);
        assert_false(no_group_is_left(&c));
        leave.group_id = kafka_string_of(group);
        leave.member_id = kafka_string_of(m.id);
        kafka_client_call(&c, KAFKA_API_LEAVE_GROUP, 2, &leave, &left);
        assert_int_equal(left.error_code, KAFKA_ERR_NONE);
        run_until(fleet.env, no_group_is_left, &c, 20000);
    }
    kafka_client_close(&c);
    fleet_close(&fleet);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commits_round_trip),
        cmocka_unit_test(test_offset_commit_unusual_values_are_stored),
        cmocka_unit_test(test_describe_authorized_operations_requested_lists_all),
        cmocka_unit_test(a_group_of_one),
        cmocka_unit_test(a_description_is_whole_or_refused),
        cmocka_unit_test(a_long_protocol_type_is_refused),
        cmocka_unit_test(a_member_may_leave_right_behind_its_sync),
        cmocka_unit_test(a_group_that_nobody_uses_is_forgotten),
        cmocka_unit_test(native_tools_see_what_a_consumer_is_given),
    };
    return cmocka_run_group_tests(tests, kafka_node_set_up, kafka_node_tear_down);
}
