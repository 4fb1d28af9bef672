/* Tests the controller's part of removing nodes. No replica moves here unless a test reports it. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/nodes/leave.h"
#include "proto/error.h"
#include "tests/unit/cluster/fixture.h"
#include <string.h>

enum { CONTROLLER = 2 };

static struct operation operation;

static const struct metadata *metadata_of(struct fixture *f)
{
    return cluster_metadata(cluster_of(f, CONTROLLER));
}

static int decommission(struct fixture *f, uint32_t node_id, enum decommission_mode mode)
{
    cluster_decommission_node(cluster_of(f, CONTROLLER), &operation.op, node_id, mode, on_done);
    return await_operation(f, &operation);
}

static int remove_dead(struct fixture *f, uint32_t node_id)
{
    cluster_remove_dead_node(cluster_of(f, CONTROLLER), &operation.op, node_id, on_done);
    return await_operation(f, &operation);
}

static struct node_departure describe(struct fixture *f, uint32_t node_id)
{
    struct node_departure departure;
    assert_int_equal(cluster_describe_departure(cluster_of(f, CONTROLLER), node_id, &departure), 0);
    return departure;
}

static void assert_contains(const char *text, const char *part)
{
    if (strstr(text, part) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", text, part);
}

static void on_applied(struct metadata_log_proposal *p, int status)
{
    assert_int_equal(status, 0);
    *(bool *)p->data = true;
}

static int commit(struct fixture *f, const Flotilla__MetadataCommand *command)
{
    bool is_applied = false;
    struct metadata_log_proposal p = {.data = &is_applied};
    assert_int_equal(metadata_log_propose(&cluster_of(f, CONTROLLER)->metadata_log, &p,
                                          METADATA_ENTRY(command), on_applied),
                     0);
    RUN_UNTIL(f, is_applied);
    return p.result;
}

/* Reports that each partition of the topic has reached its target, as its leader would. */
static void finish_moves(struct fixture *f, const char *name)
{
    const struct topic_meta *topic = metadata_topic(metadata_of(f), name);
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        struct node_set target = partition_target(&topic->partitions[i]);
        Flotilla__MembersRecord record = FLOTILLA__MEMBERS_RECORD__INIT, *list = &record;
        Flotilla__ReportMembers body = FLOTILLA__REPORT_MEMBERS__INIT;
        Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
        record.raft_group_id = topic->partitions[i].raft_group_id;
        record.term = 1000 + metadata_version(metadata_of(f));
        record.n_voters = target.count;
        record.voters = target.ids;
        body.n_partitions = 1;
        body.partitions = &list;
        command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_REPORT_MEMBERS;
        command.report_members = &body;
        assert_int_equal(commit(f, &command), 0);
    }
}

static int retire_if_vacated(struct fixture *f, uint32_t node_id)
{
    Flotilla__RetireNodes body = FLOTILLA__RETIRE_NODES__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    body.n_node_ids = 1;
    body.node_ids = &node_id;
    body.only_if_vacated = true;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RETIRE_NODES;
    command.retire_nodes = &body;
    return commit(f, &command);
}

TEST_FIXTURE(fixture_open, fixture_close);

TEST(test_decommission_below_a_replication_factor_names_the_topic)
{
    struct fixture *f = *state;
    assert_int_equal(decommission(f, 9, DECOMMISSION_START), ERR_NOT_FOUND);
    assert_int_equal(decommission(f, 3, DECOMMISSION_START), ERR_UNSAFE);
    assert_contains(operation.error.message, "topic " OFFSETS_TOPIC " has 3 replicas, but only 2 nodes");
    assert_int_equal(create_on(f, 1, "orders", 1, 3), 0);
    assert_int_equal(decommission(f, 3, DECOMMISSION_START), ERR_UNSAFE);
    assert_contains(operation.error.message, "topic orders has 3 replicas");
    assert_false(describe(f, 3).is_leaving);
}

TEST(test_shrink_below_min_insync_replicas_is_rejected)
{
    struct fixture *f = *state;
    const struct topic_config_entry strict = {.name = "min.insync.replicas", .value = "3"};
    cluster_create_topic(cluster_of(f, 1), &operation.op, "ledger", 1, 3, &strict, 1, on_done);
    assert_int_equal(await_operation(f, &operation), 0);
    assert_int_equal(decommission(f, 3, DECOMMISSION_SHRINK), ERR_UNSAFE);
    assert_contains(operation.error.message, "topic ledger has min.insync.replicas=3");
}

TEST(test_shrink_to_a_node_that_is_down_is_rejected)
{
    struct fixture *f = *state;
    fake_world_set_up(&f->world, 1, false);
    assert_int_equal(decommission(f, 3, DECOMMISSION_SHRINK), ERR_UNSAFE);
    assert_contains(operation.error.message, "no majority, because node 1 is down");
}

TEST(test_shrink_beyond_the_capacity_is_rejected)
{
    struct fixture *f = *state;
    cluster_of(f, 1)->self.replica_capacity = OFFSETS_PARTITIONS - 1;
    RUN_UNTIL(f, metadata_node(metadata_of(f), 1)->replica_capacity != 0);
    assert_int_equal(decommission(f, 3, DECOMMISSION_SHRINK), ERR_UNSAFE);
    assert_contains(operation.error.message, "can hold 7 of the cluster's 8 replicas");
}

TEST(test_concurrent_decommissions_keep_the_last_node)
{
    struct fixture *f = *state;
    struct operation all[NODES] = {0};
    f->world.hold_commits = true;
    for (uint32_t id = 1; id <= NODES; id++)
        cluster_decommission_node(cluster_of(f, id), &all[id - 1].op, id, DECOMMISSION_SHRINK, on_done);
    fake_world_run(&f->world, 50);
    f->world.hold_commits = false;
    fake_world_commit(&f->world);
    RUN_UNTIL(f, all[0].is_done && all[1].is_done && all[2].is_done);
    assert_int_equal(all[0].op.status + all[1].op.status + all[2].op.status, ERR_UNSAFE);
}

TEST(test_leaving_node_is_retired_once_it_holds_nothing)
{
    struct fixture *f = *state;
    assert_int_equal(retire_if_vacated(f, 3), ERR_CONFLICT);
    assert_int_equal(decommission(f, 3, DECOMMISSION_SHRINK), 0);
    assert_int_equal(decommission(f, 3, DECOMMISSION_START), 0);
    fake_world_run(&f->world, 5000);
    struct node_departure departure = describe(f, 3);
    assert_true(departure.is_leaving && !departure.is_voter);
    assert_int_equal(departure.replicas, OFFSETS_PARTITIONS);
    assert_int_equal(departure.leads, 0);
    assert_string_equal(departure.obstacle, "");
    assert_int_equal(retire_if_vacated(f, 3), ERR_CONFLICT);
    const struct topic_meta *offsets = metadata_topic(metadata_of(f), OFFSETS_TOPIC);
    assert_int_equal(partition_target(&offsets->partitions[0]).count, 2);
    assert_int_equal(offsets->wanted_replicas, 3);

    finish_moves(f, OFFSETS_TOPIC);
    RUN_UNTIL(f, describe(f, 3).is_retired);
    fake_world_run(&f->world, 1000); /* The node keeps its link and the log while it stops. */
    assert_true(raft_group_has_replica(cluster_of(f, CONTROLLER)->metadata_log.group, 3));
    assert_true(cluster_has_peer(cluster_of(f, CONTROLLER), 3));
    RUN_UNTIL(f, !cluster_has_peer(cluster_of(f, CONTROLLER), 3));
    fake_world_set_up(&f->world, 3, false);
    RUN_UNTIL(f, !raft_group_has_replica(cluster_of(f, CONTROLLER)->metadata_log.group, 3));
    assert_int_equal(decommission(f, 3, DECOMMISSION_START), 0);
    assert_int_equal(decommission(f, 3, DECOMMISSION_CANCEL), ERR_NODE_RETIRED);
}

TEST(test_cancelled_node_regains_its_vote)
{
    struct fixture *f = *state;
    assert_int_equal(decommission(f, CONTROLLER, DECOMMISSION_SHRINK), 0);
    RUN_UNTIL(f, !describe(f, CONTROLLER).is_voter);
    assert_int_equal(decommission(f, CONTROLLER, DECOMMISSION_CANCEL), 0);
    assert_int_equal(decommission(f, CONTROLLER, DECOMMISSION_CANCEL), 0);
    assert_false(describe(f, CONTROLLER).is_leaving || metadata_node(metadata_of(f), CONTROLLER)->may_shrink);
    RUN_UNTIL(f, describe(f, CONTROLLER).is_voter);
}

TEST(test_departure_with_a_leaderless_partition_names_it)
{
    struct fixture *f = *state;
    assert_int_equal(decommission(f, 3, DECOMMISSION_SHRINK), 0);
    fake_world_elect(&f->world, metadata_topic(metadata_of(f), OFFSETS_TOPIC)->partitions[1].raft_group_id,
                     0);
    assert_contains(describe(f, 3).obstacle, "partition 1 of topic " OFFSETS_TOPIC " has no leader");
}

TEST(test_remove_dead_retires_only_a_node_that_is_down)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "single", NODES, 1), 0);
    assert_int_equal(remove_dead(f, 9), ERR_NOT_FOUND);
    assert_int_equal(remove_dead(f, 3), ERR_UNSAFE);
    assert_contains(operation.error.message, "flotilla cluster decommission 3");
    fake_world_set_up(&f->world, 3, false);
    assert_int_equal(remove_dead(f, 3), 0);
    assert_int_equal(remove_dead(f, 3), 0);
    struct node_departure departure = describe(f, 3);
    assert_true(departure.is_retired);
    assert_int_equal(departure.replicas, OFFSETS_PARTITIONS + 1);
    assert_int_equal(departure.without_majority, 1);
    RUN_UNTIL(f, !raft_group_has_replica(cluster_of(f, CONTROLLER)->metadata_log.group, 3));
}
