/* Tests the operations that place replicas by hand. The fake consensus never changes a partition's members,
 * so a move stays pending until a test reports them. */
#include "tests/unit/cluster/fixture.h"

#include "node/cluster/balancer/driver.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/moves/reassign.h"
#include "node/cluster/nodes/leave.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <string.h>

#define NODES_OF(...)                                                                                        \
    ((struct replica_list){.ids = (const uint32_t[]){__VA_ARGS__},                                           \
                           .count = sizeof((uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t)})

enum { CONTROLLER = 2 };

static const struct replica_list no_nodes;

static const struct partition_meta *partition(struct fixture *f, uint32_t index)
{
    return &topic_on(f, 1, "t")->partitions[index];
}

static void assert_nodes(struct node_set nodes, const char *expected)
{
    char text[NODE_SET_TEXT_SIZE];
    assert_string_equal(node_set_format(&nodes, text), expected);
}

static int create_assigned(struct fixture *f, const struct replica_list *assignment, size_t count)
{
    struct operation o = {.op = {.assignment = assignment, .assignment_count = count}};
    cluster_create_topic(cluster_of(f, 1), &o.op, "t", 0, 0, NULL, 0, on_done);
    return await_operation(f, &o);
}

static int submit(struct fixture *f, struct partition_changes changes)
{
    struct operation o = {0};
    for (size_t i = 0; i < changes.count; i++)
        memcpy(changes.items[i].topic_id, topic_on(f, 1, "t")->id, TOPIC_ID_SIZE);
    cluster_move_partitions(cluster_of(f, 1), &o.op, &changes, on_done);
    return await_operation(f, &o);
}

/* Returns the result of one change to partition 0. */
static int change(struct fixture *f, enum partition_action action, struct replica_list target)
{
    struct partition_change item = {.action = action, .target = target};
    assert_int_equal(submit(f, (struct partition_changes){&item, 1, false}), 0);
    return item.status;
}

static int set_factor(struct fixture *f, uint32_t replicas)
{
    struct operation o = {0};
    cluster_set_replication_factor(cluster_of(f, 1), &o.op, topic_on(f, 1, "t")->id, replicas, on_done);
    return await_operation(f, &o);
}

static void on_committed(struct metadata_log_proposal *p, int status)
{
    assert_int_equal(status, 0);
    assert_int_equal(p->result, 0);
    *(bool *)p->data = true;
}

static void commit(struct fixture *f, const Flotilla__MetadataCommand *command)
{
    bool is_done = false;
    struct metadata_log_proposal p = {.data = &is_done};
    assert_int_equal(metadata_log_propose(&cluster_of(f, CONTROLLER)->metadata_log, &p,
                                          METADATA_ENTRY(command), on_committed),
                     0);
    RUN_UNTIL(f, is_done && metadata_version(cluster_metadata(cluster_of(f, 1))) >= p.version);
}

static void start_leaving(struct fixture *f, uint32_t node_id)
{
    Flotilla__SetNodeState body = FLOTILLA__SET_NODE_STATE__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    body.node_id = node_id;
    body.state = NODE_LEAVING;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_SET_NODE_STATE;
    command.set_node_state = &body;
    commit(f, &command);
}

static void report_voters(struct fixture *f, struct replica_list voters)
{
    Flotilla__MembersRecord record = FLOTILLA__MEMBERS_RECORD__INIT;
    Flotilla__ReportMembers body = FLOTILLA__REPORT_MEMBERS__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    record.raft_group_id = partition(f, 0)->raft_group_id;
    record.term = partition(f, 0)->members_term + 1000;
    record.voters = (uint32_t *)voters.ids;
    record.n_voters = voters.count;
    body.partitions = (Flotilla__MembersRecord *[]){&record};
    body.n_partitions = 1;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_REPORT_MEMBERS;
    command.report_members = &body;
    commit(f, &command);
}

/* ---- moves ---- */

TEST_FIXTURE(fixture_open, fixture_close);

TEST(test_move_with_lost_response_sets_target_and_pin_once)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, &NODES_OF(1, 2), 1), 0);
    assert_int_equal(change(f, PARTITION_UNPIN, no_nodes), 0);
    assert_false(partition(f, 0)->is_pinned);
    f->world.lose_responses = 1;
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(3, 1)), 0);
    assert_true(partition(f, 0)->is_pinned);
    assert_nodes(partition_target(partition(f, 0)), "3,1");
    assert_nodes(partition_adding(cluster_metadata(cluster_of(f, 1)), partition(f, 0)), "3");
    assert_nodes(partition_removing(partition(f, 0)), "2");
    int64_t started_ms = partition(f, 0)->move->started_ms;
    fake_world_run(&f->world, 100);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(3, 1)), 0);
    assert_int_equal(partition(f, 0)->move->started_ms, started_ms);
}

TEST(test_change_of_one_partition_does_not_revisit_the_others)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 20, NODES), 0);
    fake_world_run(&f->world, 1000);
    f->world.placements = 0;
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(3, 2, 1)), 0);
    fake_world_run(&f->world, 1000);
    assert_int_equal(f->world.placements, NODES);
}

TEST(test_cancel_after_two_moves_restores_first_target_and_pin)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, &NODES_OF(1), 1), 0);
    assert_int_equal(change(f, PARTITION_CANCEL, no_nodes), ERR_NO_MOVE);
    assert_int_equal(change(f, PARTITION_MOVE_UNPINNED, NODES_OF(2)), 0);
    assert_int_equal(change(f, PARTITION_MOVE_UNPINNED, NODES_OF(3)), 0);
    assert_false(partition(f, 0)->is_pinned);
    assert_int_equal(change(f, PARTITION_CANCEL, no_nodes), 0);
    assert_null(partition(f, 0)->move);
    assert_nodes(partition_target(partition(f, 0)), "1");
    assert_true(partition(f, 0)->is_pinned);
}

TEST(test_cancel_with_leaving_origin_keeps_added_replica)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, &NODES_OF(1, 3), 1), 0);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(2)), 0);
    report_voters(f, NODES_OF(1, 2));
    start_leaving(f, 3);
    assert_int_equal(change(f, PARTITION_CANCEL, no_nodes), 0);
    assert_nodes(partition_target(partition(f, 0)), "1,2");
}

TEST(test_batch_with_invalid_changes_applies_valid_ones)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 2, 1), 0);
    struct partition_change items[] = {
        {.partition = 2, .target = NODES_OF(1)},
        {.partition = 1, .target = NODES_OF(3)},
        {.partition = 1, .target = NODES_OF(2)},
        {.partition = 0, .target = NODES_OF(1, 2, 3)},
    };
    assert_int_equal(submit(f, (struct partition_changes){items, 4, true}), 0);
    assert_int_equal(items[0].status, ERR_UNKNOWN_PARTITION);
    assert_int_equal(items[1].status, 0);
    assert_int_equal(items[2].status, ERR_INVALID_ARGUMENT);
    assert_int_equal(items[3].status, ERR_INVALID_REPLICATION);
    assert_non_null(strstr(items[3].message, "from 1 to 3"));
    assert_nodes(partition_target(partition(f, 1)), "3");
    assert_int_equal(partition_target(partition(f, 0)).count, 1);
}

TEST(test_move_to_unusable_nodes_is_rejected)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, &NODES_OF(1), 1), 0);
    assert_int_equal(change(f, PARTITION_MOVE, no_nodes), ERR_INVALID_ARGUMENT);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 1)), ERR_INVALID_ARGUMENT);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(0)), ERR_INVALID_ARGUMENT);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(4)), ERR_INVALID_ARGUMENT);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 2, 3, 4, 5, 6, 7, 8, 9)), ERR_INVALID_ARGUMENT);
    fake_world_set_up(&f->world, 3, false);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 3)), ERR_UNSAFE);
    start_leaving(f, 3);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 2, 3)), ERR_INVALID_ARGUMENT);
    assert_null(partition(f, 0)->move);
}

static enum move_problem problem_after(struct fixture *f, struct tracked_move move, uint64_t stalled_ms)
{
    const struct cluster *c = cluster_of(f, 1);
    uint32_t down = 0;
    move.raft_group_id = partition(f, 0)->raft_group_id;
    move.progress_ns = env_now_ns(c->env) - stalled_ms * NS_PER_MS;
    enum move_problem problem = progress_problem(c, &move, partition(f, 0), &down);
    assert_true(problem != MOVE_PROBLEM_DESTINATION_DOWN || down == 3);
    return problem;
}

TEST(test_move_without_progress_reports_its_cause)
{
    struct fixture *f = *state;
    const struct tracked_move idle = {.total_bytes = 1 << 30};
    const struct tracked_move copying = {.total_bytes = 1 << 30, .bytes_per_second = 1e6};
    const struct tracked_move caught_up = {.total_bytes = 1 << 20, .bytes_per_second = 1e6};
    assert_int_equal(create_assigned(f, &NODES_OF(1), 1), 0);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 2, 3)), 0);
    assert_int_equal(problem_after(f, idle, 29000), MOVE_PROBLEM_NONE);
    assert_int_equal(problem_after(f, idle, 30000), MOVE_PROBLEM_STALLED);
    assert_int_equal(problem_after(f, caught_up, 30000), MOVE_PROBLEM_STALLED);
    assert_int_equal(problem_after(f, copying, 30000), MOVE_PROBLEM_OUTRUN);
    fake_world_set_up(&f->world, 3, false);
    assert_int_equal(problem_after(f, idle, 4000), MOVE_PROBLEM_NONE);
    assert_int_equal(problem_after(f, idle, 5000), MOVE_PROBLEM_DESTINATION_DOWN);
    fake_world_elect(&f->world, partition(f, 0)->raft_group_id, 0);
    assert_int_equal(problem_after(f, idle, 5000), MOVE_PROBLEM_NO_LEADER);
}

/* ---- the replication factor ---- */

TEST(test_higher_factor_keeps_replicas_and_evens_out_nodes)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, (struct replica_list[]){NODES_OF(1), NODES_OF(1)}, 2), 0);
    assert_int_equal(set_factor(f, 4), ERR_INVALID_REPLICATION);
    assert_int_equal(set_factor(f, 2), 0);
    assert_nodes(partition_target(partition(f, 0)), "1,2");
    assert_nodes(partition_target(partition(f, 1)), "1,3");
    assert_true(partition(f, 0)->is_pinned);

    struct operation o = {0};
    cluster_alter_topic(cluster_of(f, 1), &o.op, "t", 3, NULL, 0, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_int_equal(partition(f, 2)->replica_count, 2);
}

TEST(test_lower_factor_drops_dead_node_and_keeps_leader)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, &NODES_OF(3, 1, 2), 1), 0);
    fake_world_set_up(&f->world, 3, false);
    fake_world_elect(&f->world, partition(f, 0)->raft_group_id, 2);
    assert_int_equal(set_factor(f, 2), 0);
    assert_nodes(partition_target(partition(f, 0)), "1,2");
    fake_world_elect(&f->world, partition(f, 0)->raft_group_id, 2);
    assert_int_equal(set_factor(f, 1), 0);
    assert_nodes(partition_target(partition(f, 0)), "2");
}

TEST(test_lower_factor_during_move_keeps_leader_instead_of_new_node)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, &NODES_OF(1), 1), 0);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(2, 3)), 0);
    assert_int_equal(set_factor(f, 2), 0);
    assert_nodes(partition_target(partition(f, 0)), "2,3");
    assert_int_equal(set_factor(f, 1), 0);
    assert_nodes(partition_target(partition(f, 0)), "1");
    assert_null(partition(f, 0)->move);
}

TEST(test_lower_factor_during_move_does_not_return_to_leaving_node)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, &NODES_OF(3, 1), 1), 0);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(2, 1)), 0);
    start_leaving(f, 3);
    fake_world_elect(&f->world, partition(f, 0)->raft_group_id, 3);
    assert_int_equal(set_factor(f, 1), 0);
    assert_nodes(partition_target(partition(f, 0)), "1");
}

TEST(test_retired_replica_may_stay_but_is_dropped_first)
{
    struct fixture *f = *state;
    Flotilla__RetireNodes body = FLOTILLA__RETIRE_NODES__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    body.node_ids = (uint32_t[]){3};
    body.n_node_ids = 1;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RETIRE_NODES;
    command.retire_nodes = &body;
    assert_int_equal(create_assigned(f, &NODES_OF(3, 1, 2), 1), 0);
    fake_world_set_up(&f->world, 3, false);
    commit(f, &command);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 3, 2)), 0);
    assert_int_equal(set_factor(f, 2), 0);
    assert_nodes(partition_target(partition(f, 0)), "1,2");
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 3, 2)), ERR_INVALID_ARGUMENT);
}

TEST(test_factor_below_min_insync_replicas_is_rejected)
{
    struct fixture *f = *state;
    struct operation o = {0};
    const struct topic_config_entry setting = {.name = "min.insync.replicas", .value = "2"};
    cluster_create_topic(cluster_of(f, 1), &o.op, "t", 1, 3, &setting, 1, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_int_equal(set_factor(f, 1), ERR_UNSAFE);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1)), ERR_UNSAFE);
    assert_int_equal(set_factor(f, 2), 0);
}

TEST(test_own_factor_follows_moves_that_change_the_size)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, &NODES_OF(1, 2, 3), 1), 0);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(3, 2, 1)), 0);
    assert_int_equal(partition(f, 0)->own_factor, 0);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 2)), 0);
    report_voters(f, NODES_OF(1, 2));
    assert_int_equal(change(f, PARTITION_UNPIN, no_nodes), 0);
    assert_int_equal(partition(f, 0)->own_factor, 2);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1)), 0);
    assert_int_equal(partition(f, 0)->own_factor, 1);
    assert_int_equal(change(f, PARTITION_CANCEL, no_nodes), 0);
    assert_int_equal(partition(f, 0)->own_factor, 2);
    assert_int_equal(set_factor(f, 2), 0);
    assert_int_equal(partition(f, 0)->own_factor, 0);
}

TEST(test_shrink_keeps_own_factor_apart_from_that_of_topic)
{
    struct fixture *f = *state;
    struct operation o = {0};
    assert_int_equal(create_assigned(f, (struct replica_list[]){NODES_OF(1), NODES_OF(1)}, 2), 0);
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 2, 3)), 0);
    cluster_decommission_node(cluster_of(f, 1), &o.op, 3, DECOMMISSION_SHRINK, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    RUN_UNTIL(f, partition_target(partition(f, 0)).count == 2);
    assert_int_equal(partition(f, 0)->own_factor, 3);
    assert_int_equal(topic_on(f, 1, "t")->wanted_replicas, 0);
}

/* ---- new partitions ---- */

TEST(test_new_topic_avoids_leaving_node_and_records_wanted_factor)
{
    struct fixture *f = *state;
    start_leaving(f, 3);
    assert_int_equal(create_on(f, 1, "t", 1, 3), ERR_INVALID_REPLICATION);
    assert_int_equal(create_on(f, 1, "explicit", 1, 2), 0);
    assert_int_equal(topic_on(f, 1, "explicit")->partitions[0].replica_count, 2);
    assert_int_equal(topic_on(f, 1, "explicit")->wanted_replicas, 3);
    assert_int_equal(create_on(f, 1, "t", 1, 0), 0);
    assert_int_equal(partition(f, 0)->replica_count, 2);
    assert_false(partition_has_replica(partition(f, 0), 3));
    assert_int_equal(topic_on(f, 1, "t")->wanted_replicas, 3);
    assert_int_equal(set_factor(f, 2), 0);
    assert_int_equal(topic_on(f, 1, "t")->wanted_replicas, 0);
}

TEST(test_topic_with_two_replicas_gets_three)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 1, 2), 0);
    assert_int_equal(partition(f, 0)->replica_count, 3);
    assert_int_equal(topic_on(f, 1, "t")->wanted_replicas, 0);

    struct operation o = {.op = {.assignment = &NODES_OF(3, 1), .assignment_count = 1}};
    cluster_alter_topic(cluster_of(f, 1), &o.op, "t", 2, NULL, 0, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_nodes(partition_target(partition(f, 1)), "3,1,2");
}

TEST(test_assignment_is_validated_and_pinned)
{
    struct fixture *f = *state;
    assert_int_equal(create_assigned(f, (struct replica_list[]){NODES_OF(1), NODES_OF(2, 3)}, 2),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(create_assigned(f, &NODES_OF(4), 1), ERR_INVALID_ARGUMENT);
    assert_int_equal(create_assigned(f, &NODES_OF(3, 1), 1), 0);

    struct operation o = {.op = {.assignment = &NODES_OF(2, 3), .assignment_count = 1}};
    cluster_alter_topic(cluster_of(f, 1), &o.op, "t", 3, NULL, 0, on_done);
    assert_int_equal(await_operation(f, &o), ERR_INVALID_ARGUMENT);
    cluster_alter_topic(cluster_of(f, 1), &o.op, "t", 2, NULL, 0, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_nodes(partition_target(partition(f, 0)), "3,1");
    assert_nodes(partition_target(partition(f, 1)), "2,3");
    assert_true(partition(f, 0)->is_pinned && partition(f, 1)->is_pinned);
}

/* All partition replicas of node 3 are behind, and the reason for its unreadiness counts them. */
TEST(test_added_replica_affects_readiness_only_once_it_votes)
{
    struct fixture *f = *state;
    char before[200], during[200], after[200];
    assert_int_equal(create_assigned(f, &NODES_OF(1, 2), 1), 0);
    f->world.catching_up_node = 3;
    assert_false(cluster_ready(cluster_of(f, 3), before, sizeof before));
    assert_int_equal(change(f, PARTITION_MOVE, NODES_OF(1, 2, 3)), 0);
    RUN_UNTIL(f, find_running(&f->nodes[2], partition(f, 0)->raft_group_id) != NULL);
    assert_false(cluster_ready(cluster_of(f, 3), during, sizeof during));
    assert_string_equal(during, before);
    report_voters(f, NODES_OF(1, 2, 3));
    RUN_UNTIL(f, topic_on(f, 3, "t")->partitions[0].move == NULL);
    assert_false(cluster_ready(cluster_of(f, 3), after, sizeof after));
    assert_string_not_equal(after, before);
}
