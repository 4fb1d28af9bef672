/* Tests the metadata of moves, and the order of their steps. */
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/replicas/move_step.h"
#include "proto/error.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define SET(...) ((struct node_set){{__VA_ARGS__}, sizeof((uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t)})
#define NONE     ((struct node_set){0})

enum { GROUP = 1, NODES = 5 };

/* ---- the metadata ---- */

static int apply(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    uint8_t packed[512];
    return metadata_apply(m, packed, flotilla__metadata_entry__pack(METADATA_ENTRY(command), packed));
}

#define APPLY(m, NAME, field, body) apply(m, METADATA_COMMAND(NAME, .field = body))

static int add_node(struct metadata *m, uint32_t id)
{
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    Flotilla__AddNode body = FLOTILLA__ADD_NODE__INIT;
    node.id = id;
    body.node = &node;
    return APPLY(m, ADD_NODE, add_node, &body);
}

static int retire(struct metadata *m, uint32_t id)
{
    Flotilla__RetireNodes body = FLOTILLA__RETIRE_NODES__INIT;
    body.n_node_ids = 1;
    body.node_ids = &id;
    return APPLY(m, RETIRE_NODES, retire_nodes, &body);
}

static int set_target(struct metadata *m, struct node_set nodes)
{
    Flotilla__PartitionTarget target = FLOTILLA__PARTITION_TARGET__INIT;
    Flotilla__SetTargets body = FLOTILLA__SET_TARGETS__INIT;
    target.raft_group_id = GROUP;
    target.n_replicas = nodes.count;
    target.replicas = nodes.ids;
    body.n_targets = 1;
    body.targets = (Flotilla__PartitionTarget *[]){&target};
    return APPLY(m, SET_TARGETS, set_targets, &body);
}

static void report(struct metadata *m, uint64_t term, uint64_t index, struct node_set voters,
                   struct node_set learners)
{
    Flotilla__MembersRecord record = FLOTILLA__MEMBERS_RECORD__INIT;
    Flotilla__ReportMembers body = FLOTILLA__REPORT_MEMBERS__INIT;
    record.raft_group_id = GROUP;
    record.term = term;
    record.index = index;
    record.n_voters = voters.count;
    record.voters = voters.ids;
    record.n_learners = learners.count;
    record.learners = learners.ids;
    body.n_partitions = 1;
    body.partitions = (Flotilla__MembersRecord *[]){&record};
    assert_int_equal(APPLY(m, REPORT_MEMBERS, report_members, &body), 0);
}

/* Creates five nodes, and a partition on the first three. */
static int set_up(void **state)
{
    struct metadata *m = *state = metadata_create();
    for (uint32_t id = 1; id <= NODES; id++)
        assert_int_equal(add_node(m, id), 0);
    Flotilla__PartitionRecord partition = FLOTILLA__PARTITION_RECORD__INIT;
    Flotilla__TopicRecord topic = FLOTILLA__TOPIC_RECORD__INIT;
    Flotilla__CreateTopic create = FLOTILLA__CREATE_TOPIC__INIT;
    partition.raft_group_id = GROUP;
    partition.n_replicas = 3;
    partition.replicas = (uint32_t[]){1, 2, 3};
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

/* Also checks that a snapshot restores the same replicas and encodes to the same bytes. */
static void expect(struct metadata *m, struct node_set replicas, bool is_moving)
{
    struct bytes before, after;
    bytes_init(&before);
    bytes_init(&after);
    metadata_snapshot(m, &before);
    assert_int_equal(metadata_restore(m, before.data, before.size), 0);
    metadata_snapshot(m, &after);
    assert_int_equal(before.size, after.size);
    assert_memory_equal(before.data, after.data, before.size);
    bytes_close(&before);
    bytes_close(&after);
    const struct partition_meta *p = &metadata_topic(m, "orders")->partitions[0];
    assert_int_equal(p->replica_count, replicas.count);
    assert_memory_equal(p->replicas, replicas.ids, replicas.count * sizeof replicas.ids[0]);
    assert_int_equal(p->move != NULL, is_moving);
    assert_int_equal(metadata_move_count(m), is_moving);
}

TEST(test_move_ends_when_members_equal_target)
{
    assert_int_equal(set_target(*state, SET(4, 1, 2)), 0);
    expect(*state, SET(4, 1, 2, 3), true);
    report(*state, 2, 12, SET(1, 2, 3, 4), NONE);
    expect(*state, SET(4, 1, 2, 3), true);
    report(*state, 2, 13, SET(1, 2, 4), NONE);
    expect(*state, SET(4, 1, 2), false);
}

TEST(test_target_that_only_lacks_retired_nodes_is_not_moving)
{
    struct metadata *m = *state;
    const struct partition_meta *p = &metadata_topic(m, "orders")->partitions[0];
    report(m, 2, 12, SET(1), NONE);
    assert_int_equal(retire(m, 2), 0);
    assert_true(partition_is_moving(m, p));
    assert_int_equal(retire(m, 3), 0);
    assert_false(partition_is_moving(m, p));
    assert_int_equal(set_target(m, SET(1, 4, 3)), 0);
    assert_int_equal(partition_adding(m, p).count, 1);
    report(m, 2, 14, SET(1, 4), NONE);
    assert_false(partition_is_moving(m, p));
    assert_int_equal(partition_adding(m, p).count, 0);
}

TEST(test_target_that_only_reorders_needs_no_move)
{
    assert_int_equal(set_target(*state, SET(3, 2, 1)), 0);
    expect(*state, SET(3, 2, 1), false);
}

TEST(test_cancel_after_redirect_returns_to_origin)
{
    assert_int_equal(set_target(*state, SET(1, 2, 4)), 0);
    report(*state, 2, 11, SET(1, 2, 3), SET(4));
    assert_int_equal(set_target(*state, SET(1, 2, 5)), 0);
    expect(*state, SET(1, 2, 5, 3, 4), true);
    assert_int_equal(set_target(*state, NONE), 0);
    expect(*state, SET(1, 2, 3, 4), true);
    report(*state, 2, 12, SET(1, 2, 3), NONE);
    expect(*state, SET(1, 2, 3), false);
}

TEST(test_report_after_cancel_starts_cleanup)
{
    report(*state, 2, 11, SET(1, 2, 3), SET(4));
    expect(*state, SET(1, 2, 3, 4), true);
}

TEST(test_older_or_invalid_report_is_ignored)
{
    report(*state, 3, 20, SET(1, 2, 3), NONE);
    report(*state, 2, 30, SET(1, 2, 4), NONE);
    report(*state, 3, 19, SET(1, 2, 4), NONE);
    report(*state, 4, 21, SET(1, 2), SET(2));
    report(*state, 4, 21, NONE, SET(2));
    report(*state, 4, 21, SET(1, 2, 3, 4, 5), SET(6, 7, 8, 9));
    expect(*state, SET(1, 2, 3), false);
}

TEST(test_invalid_target_is_rejected)
{
    assert_int_equal(retire(*state, 5), 0);
    assert_int_equal(set_target(*state, SET(1, 1, 2)), ERR_INVALID_REPLICATION);
    assert_int_equal(set_target(*state, SET(1, 2, 9)), ERR_INVALID_REPLICATION);
    assert_int_equal(set_target(*state, SET(1, 2, 5)), ERR_INVALID_REPLICATION);
    expect(*state, SET(1, 2, 3), false);
}

TEST(test_retired_id_stays_named_and_is_never_reused)
{
    assert_int_equal(retire(*state, 3), 0);
    assert_int_equal(retire(*state, NODES), 0);
    expect(*state, SET(1, 2, 3), false);
    assert_null(metadata_node(*state, 3));
    assert_int_equal(metadata_next_node_id(*state), NODES + 1);
    assert_int_equal(add_node(*state, 3), ERR_INVALID_ARGUMENT);
}

/* A recovery can lose the record of a node that a partition's log has as a member. */
TEST(test_reported_member_without_record_is_retired)
{
    report(*state, 2, 11, SET(1, 2, 3, 8), SET(9));
    expect(*state, SET(1, 2, 3, 8, 9), true);
    assert_true(metadata_node_is_retired(*state, 8) && metadata_node_is_retired(*state, 9));
    assert_false(metadata_node_is_retired(*state, 3));
    assert_int_equal(set_target(*state, SET(1, 2, 8)), 0);
    expect(*state, SET(1, 2, 8, 3, 9), true);
}

/* ---- the steps ---- */

/* Takes steps until the move waits, and compares them with a text such as "+4 ^4 -3". A transfer is ">4". */
static void expect_steps(struct node_set voters, struct node_set target, struct move_view view,
                         const char *expected)
{
    struct partition_move move = {.target = target, .origin = voters, .voters = voters};
    char text[128] = "";
    size_t size = 0;
    for (struct move_step step; (step = move_next_step(&move, &view)).kind != STEP_WAIT && size < 100;) {
        size += (size_t)snprintf(text + size, sizeof text - size, " %c%u", "?+^->"[step.kind], step.node_id);
        node_set_remove(&move.learners, step.node_id);
        if (step.kind == STEP_ADD_LEARNER)
            node_set_add(&move.learners, step.node_id);
        else if (step.kind == STEP_PROMOTE)
            node_set_add(&move.voters, step.node_id);
        else if (step.kind == STEP_REMOVE)
            node_set_remove(&move.voters, step.node_id);
        else
            view.leader = step.node_id;
    }
    assert_string_equal(text + (size > 0), expected);
}

TEST_WITH(test_steps_add_before_they_remove, NULL, NULL)
{
    const struct move_view all = {.leader = 1, .ready = SET(1, 2, 3, 4, 5, 6)};
    expect_steps(SET(1, 2, 3), SET(1, 2, 4), all, "+4 ^4 -3");
    expect_steps(SET(1, 2, 3), SET(4, 5, 6), all, "+4 +5 +6 ^4 -2 ^5 -3 ^6 >4 -1");
    expect_steps(SET(1), SET(2), all, "+2 ^2 >2 -1");
    expect_steps(SET(1, 2, 3), SET(3), all, "-2 >3 -1");
}

TEST_WITH(test_dead_voter_is_removed_only_after_its_replacement, NULL, NULL)
{
    expect_steps(SET(1, 2, 3), SET(1, 2, 4), (struct move_view){.leader = 1, .ready = SET(1, 2)}, "+4");
    expect_steps(SET(1, 2, 3), SET(1, 4, 5), (struct move_view){.leader = 1, .ready = SET(1, 2, 4)},
                 "+4 +5 ^4 -3");
}

TEST_WITH(test_single_voter_waits_for_both_learners, NULL, NULL)
{
    expect_steps(SET(1), SET(1, 2, 3), (struct move_view){.leader = 1, .ready = SET(1, 2)}, "+2 +3");
    expect_steps(SET(1), SET(1, 2, 3), (struct move_view){.leader = 1, .ready = SET(1, 2, 3)}, "+2 +3 ^2 ^3");
}

TEST_WITH(test_retired_node_is_never_added, NULL, NULL)
{
    expect_steps(SET(1), SET(1, 2, 3), (struct move_view){.leader = 1, .ready = SET(1, 2), .retired = SET(3)},
                 "+2 ^2");
}

TEST_WITH(test_healthy_voter_stays_while_its_replacement_is_down, NULL, NULL)
{
    const struct partition_move move = {
        .target = SET(1, 2, 4), .origin = SET(1, 2, 3), .voters = SET(1, 2, 3, 4)};
    assert_int_equal(move_next_step(&move, &(struct move_view){.leader = 1, .ready = SET(1, 2, 3)}).kind,
                     STEP_WAIT);
}

TEST_WITH(test_old_core_is_removed_right_after_its_sibling_is_promoted, NULL, NULL)
{
    const struct move_view all = {.leader = 1, .ready = SET(1, 2, 3, 4, 100001, 100002)};
    expect_steps(SET(1), SET(100001), all, "+100001 ^100001 >100001 -1");
    expect_steps(SET(1, 2, 3), SET(100001, 2, 4), all, "+100001 +4 >2 ^100001 -1 ^4 -3");
    expect_steps(SET(1, 3, 2), SET(100002, 1, 4), all, "+100002 +4 ^100002 -2 ^4 -3");
    expect_steps(SET(1, 2), SET(1, 100002, 3), all, "+100002 +3 ^100002 -2 ^3");
    expect_steps(SET(1, 2, 100002), SET(1, 3, 4), all, "+3 +4 -2 ^3 ^4 -100002");
}

TEST_WITH(test_leader_leaves_before_its_sibling_is_promoted, NULL, NULL)
{
    struct move_view view = {.leader = 1, .ready = SET(1, 2, 3, 100001), .avoided = SET(2)};
    expect_steps(SET(1, 2, 3), SET(100001, 2, 3), view, "+100001 >3 ^100001 -1");
    expect_steps(SET(1, 3), SET(100001, 3), view, "+100001 ^100001 >100001 -1");
    view.avoided = SET(2, 3);
    expect_steps(SET(1, 2, 3), SET(100001, 2, 3), view, "+100001 ^100001 >100001 -1");
}

TEST_WITH(test_old_core_does_not_wait_for_a_replacement_on_another_host, NULL, NULL)
{
    const struct partition_move move = {
        .target = SET(1, 100002, 4), .origin = SET(1, 2, 3), .voters = SET(1, 2, 4, 100002)};
    struct move_step step =
        move_next_step(&move, &(struct move_view){.leader = 1, .ready = SET(1, 2, 100002)});
    assert_true(step.kind == STEP_REMOVE && step.node_id == 2);
}

TEST(test_target_with_two_cores_of_a_host_is_rejected)
{
    struct metadata *m = *state;
    Flotilla__NodeRecord core = FLOTILLA__NODE_RECORD__INIT;
    core.id = 100001;
    assert_int_equal(tables_put_node(m, &core), 0);
    assert_int_equal(set_target(m, SET(1, 2, 100001)), ERR_INVALID_REPLICATION);
    assert_int_equal(set_target(m, SET(3, 2, 100001)), 0);
}
