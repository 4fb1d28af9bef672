/* Tests the records of a host's cores in the metadata. */
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata.h"
#include "proto/error.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { GROUP = 1 };

static int apply(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    uint8_t packed[512];
    return metadata_apply(m, packed, flotilla__metadata_entry__pack(METADATA_ENTRY(command), packed));
}

#define APPLY(m, NAME, field, body) apply(m, METADATA_COMMAND(NAME, .field = body))

static int register_node(struct metadata *m, uint32_t id, uint32_t cores)
{
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    Flotilla__RegisterNode body = FLOTILLA__REGISTER_NODE__INIT;
    node.id = id;
    node.cores = cores;
    Flotilla__ListenerRecord listener = FLOTILLA__LISTENER_RECORD__INIT, *listeners = &listener;
    listener.redirects = true;
    listener.host = "host";
    listener.port = 9090;
    node.listeners = &listeners;
    node.n_listeners = 1;
    body.node = &node;
    return APPLY(m, REGISTER_NODE, register_node, &body);
}

static int remove_core(struct metadata *m, uint32_t id)
{
    Flotilla__RemoveCore body = FLOTILLA__REMOVE_CORE__INIT;
    body.node_id = id;
    return APPLY(m, REMOVE_CORE, remove_core, &body);
}

static int set_state(struct metadata *m, uint32_t id, enum node_state from, enum node_state to)
{
    Flotilla__SetNodeState body = FLOTILLA__SET_NODE_STATE__INIT;
    body.node_id = id;
    body.expected_state = from;
    body.state = to;
    return APPLY(m, SET_NODE_STATE, set_node_state, &body);
}

static int retire(struct metadata *m, uint32_t id, bool only_if_vacated)
{
    Flotilla__RetireNodes body = FLOTILLA__RETIRE_NODES__INIT;
    body.n_node_ids = 1;
    body.node_ids = &id;
    body.only_if_vacated = only_if_vacated;
    return APPLY(m, RETIRE_NODES, retire_nodes, &body);
}

/* Reports host 2 as the partition's voter, with a learner unless that is 0. */
static void report_learner(struct metadata *m, uint32_t learner)
{
    Flotilla__MembersRecord record = FLOTILLA__MEMBERS_RECORD__INIT;
    Flotilla__ReportMembers body = FLOTILLA__REPORT_MEMBERS__INIT;
    record.raft_group_id = GROUP;
    record.term = 1;
    record.index = metadata_version(m);
    record.n_voters = 1;
    record.voters = (uint32_t[]){2};
    record.n_learners = learner != 0;
    record.learners = &learner;
    body.n_partitions = 1;
    body.partitions = (Flotilla__MembersRecord *[]){&record};
    assert_int_equal(APPLY(m, REPORT_MEMBERS, report_members, &body), 0);
}

/* Checks the states of host 1's cores after a snapshot has been restored: Active, Joining or Leaving. */
static void expect(struct metadata *m, const char *states)
{
    char found[HOST_CORES_MAX + 1] = "";
    struct bytes snapshot = {0};
    metadata_snapshot(m, &snapshot);
    assert_int_equal(metadata_restore(m, snapshot.data, snapshot.size), 0);
    bytes_close(&snapshot);
    for (uint32_t core = 0; core < metadata_core_count(m, 1); core++)
        found[core] = "AJL"[metadata_node(m, node_id_of(1, core))->state];
    assert_string_equal(found, states);
}

/* Creates host 1 with three active cores, and host 2 with one core and a partition. */
static int set_up(void **state)
{
    struct metadata *m = *state = metadata_create();
    for (uint32_t core = 0; core < 3; core++)
        assert_int_equal(register_node(m, node_id_of(1, core), 3), 0);
    assert_int_equal(register_node(m, 2, 0), 0);
    Flotilla__PartitionRecord partition = FLOTILLA__PARTITION_RECORD__INIT;
    Flotilla__TopicRecord topic = FLOTILLA__TOPIC_RECORD__INIT;
    Flotilla__CreateTopic create = FLOTILLA__CREATE_TOPIC__INIT;
    partition.raft_group_id = GROUP;
    partition.n_replicas = 1;
    partition.replicas = (uint32_t[]){2};
    topic.name = (char[]){"orders"};
    topic.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, (uint8_t[TOPIC_ID_SIZE]){1}};
    topic.n_partitions = 1;
    topic.partitions = (Flotilla__PartitionRecord *[]){&partition};
    create.topic = &topic;
    return APPLY(m, CREATE_TOPIC, create_topic, &create);
}

static int tear_down(void **state)
{
    metadata_destroy(*state);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_added_core_is_active_once_it_has_registered)
{
    struct metadata *m = *state;
    assert_int_equal(register_node(m, node_id_of(1, 3), 0), ERR_NOT_FOUND);
    assert_int_equal(register_node(m, 1, 5), 0);
    assert_int_equal(register_node(m, node_id_of(1, 4), 0), 0);
    expect(m, "AAAJA");
    assert_false(metadata_host_is_complete(m, 1));
    assert_int_equal(metadata_host_count(m), 2);
    assert_int_equal(metadata_next_node_id(m), 3);
}

TEST(test_surplus_core_that_never_registered_is_removed_immediately)
{
    struct metadata *m = *state;
    assert_int_equal(register_node(m, 1, 6), 0);
    assert_int_equal(register_node(m, 1, 2), 0);
    expect(m, "AAL");
}

TEST(test_surplus_cores_are_removed_from_the_top_and_can_return)
{
    struct metadata *m = *state;
    assert_int_equal(remove_core(m, node_id_of(1, 2)), ERR_CONFLICT);
    assert_int_equal(register_node(m, 1, 1), 0);
    report_learner(m, node_id_of(1, 2));
    assert_int_equal(remove_core(m, node_id_of(1, 1)), ERR_CONFLICT);
    assert_int_equal(remove_core(m, node_id_of(1, 2)), ERR_CONFLICT);
    report_learner(m, 0);
    assert_int_equal(remove_core(m, node_id_of(1, 2)), 0);
    expect(m, "AL");
    assert_false(metadata_node_is_retired(m, node_id_of(1, 2)));
    assert_int_equal(register_node(m, 1, 3), 0);
    expect(m, "AAJ");
}

TEST(test_removed_core_that_a_leader_reports_is_listed_again)
{
    struct metadata *m = *state;
    report_learner(m, node_id_of(1, 4));
    expect(m, "AAALL");
    report_learner(m, 0);
    expect(m, "AAA");
}

TEST(test_host_leaves_and_retires_with_all_cores)
{
    struct metadata *m = *state;
    assert_int_equal(register_node(m, 1, 4), 0);
    assert_int_equal(set_state(m, node_id_of(1, 1), NODE_ACTIVE, NODE_LEAVING), ERR_NOT_FOUND);
    assert_int_equal(retire(m, node_id_of(1, 1), false), ERR_NOT_FOUND);
    assert_int_equal(set_state(m, 1, NODE_ACTIVE, NODE_LEAVING), 0);
    expect(m, "LLLL");
    assert_int_equal(set_state(m, 1, NODE_LEAVING, NODE_ACTIVE), 0);
    expect(m, "AAAJ");
    assert_int_equal(set_state(m, 1, NODE_ACTIVE, NODE_LEAVING), 0);
    report_learner(m, node_id_of(1, 2));
    assert_int_equal(retire(m, 1, true), ERR_CONFLICT);
    assert_int_equal(retire(m, 1, false), 0);
    expect(m, "");
    assert_true(metadata_node_is_retired(m, node_id_of(1, 2)));
    assert_int_equal(metadata_node_count(m), 1);
    assert_int_equal(metadata_next_node_id(m), 3);
}

TEST(test_cores_beyond_the_limit_are_added_when_there_is_space)
{
    struct metadata *m = *state;
    uint32_t last = 2 + CLUSTER_NODES_MAX / HOST_CORES_MAX;
    for (uint32_t id = 3; id <= last; id++)
        assert_int_equal(register_node(m, id, HOST_CORES_MAX), 0);
    expect(m, "AAA");
    assert_int_equal(metadata_node_count(m), CLUSTER_NODES_MAX);
    assert_int_equal(metadata_core_count(m, last), HOST_CORES_MAX - 4);
    assert_int_equal(retire(m, 1, false), 0);
    assert_int_equal(metadata_core_count(m, last), HOST_CORES_MAX - 1);
}
