/* Tests the leadership policy: returning to preferred leaders, draining, and transfers before a planned
 * stop. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/nodes/stop_check.h"
#include "node/cluster/readiness.h"
#include "proto/error.h"
#include "tests/unit/cluster/fixture.h"

static unsigned leads(struct fixture *f, uint32_t node_id)
{
    unsigned count = 0;
    for (unsigned i = 0; i < f->world.leader_count; i++) {
        count += f->world.leaders[i].node_id == node_id ? 1 : 0;
    }
    return count;
}

static void elect_successors(struct fixture *f)
{
    for (unsigned i = 0; i < f->world.leader_count; i++) {
        if (f->world.leaders[i].node_id == 0) {
            fake_world_elect(&f->world, f->world.leaders[i].raft_group_id, 2 + i % 2);
        }
    }
}

TEST_FIXTURE(fixture_open, fixture_close);

TEST(test_leadership_returns_gradually_after_node_restart)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 120, 3), 0);
    unsigned before = leads(f, 1);
    assert_in_range(before, 40, 43);
    fake_world_set_up(&f->world, 1, false);
    elect_successors(f);
    fake_world_run(&f->world, 5000);
    assert_int_equal(leads(f, 1), 0);
    /* Reset the counters. The transfers so far only corrected the leaders that this test elected. */
    f->world.transfers = 0;
    f->world.transfers_peak = 0;
    fake_world_set_up(&f->world, 1, true);
    fake_world_run(&f->world, 1500);
    assert_int_equal(f->world.transfers, 0);
    RUN_UNTIL(f, leads(f, 1) == before);
    /* Each of the two other nodes ran at most eight transfers concurrently, and no further transfers
     * follow. */
    assert_in_range(f->world.transfers_peak, 1, 16);
    assert_int_equal(f->world.transfers, before);
    fake_world_run(&f->world, 10000);
    assert_int_equal(f->world.transfers, before);
}

TEST(test_draining_node_gives_up_leaderships)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 30, 3), 0);
    assert_int_equal(create_on(f, 1, "single", 3, 1), 0);
    struct operation o = {0};
    o.op.timeout_ms = 10000;
    cluster_drain_node(cluster_of(f, 1), &o.op, 2, true, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    /* Node 2 keeps leading its single-replica partition, but gives up the metadata log. */
    assert_int_equal(o.op.still_leads, 1);
    assert_int_equal(leads(f, 2), 1);
    assert_int_not_equal(fake_world_leader(&f->world, METADATA_GROUP_ID), 2);
    assert_int_equal(create_on(f, 1, "later", 9, 2), 0);
    for (uint32_t i = 0; i < 9; i++) {
        assert_int_not_equal(topic_on(f, 1, "later")->partitions[i].replicas[0], 2);
    }
    o = (struct operation){0};
    cluster_drain_node(cluster_of(f, 3), &o.op, 2, false, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    RUN_UNTIL(f, leads(f, 2) >= 10);
}

TEST(test_node_with_full_disk_gives_up_leaderships)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 30, 3), 0);
    RUN_UNTIL(f, leads(f, 2) >= 10);
    f->world.full_node = 2;
    RUN_UNTIL(f, leads(f, 2) == 0);
    fake_world_run(&f->world, 5000);
    assert_int_equal(leads(f, 2), 0);
    f->world.full_node = 0;
    RUN_UNTIL(f, leads(f, 2) >= 10);
}

/* The count includes the metadata replica, because producers depend on it even if all partitions can still
 * write. */
TEST(test_disk_full_count_includes_metadata_replica)
{
    struct fixture *f = *state;
    assert_int_equal(readiness_disk_full(cluster_of(f, 2)), 0);
    f->world.full_node = 2;
    assert_int_equal(readiness_disk_full(cluster_of(f, 2)), f->nodes[1].running_count + 1);
}

TEST(test_lagging_replica_is_not_made_leader)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 12, 3), 0);
    fake_world_run(&f->world, 5000);
    f->world.lagging_node = 3;
    for (unsigned i = 0; i < f->world.leader_count; i++) {
        if (f->world.leaders[i].node_id == 3) {
            fake_world_elect(&f->world, f->world.leaders[i].raft_group_id, 1);
        }
    }
    struct operation o = {0};
    o.op.timeout_ms = 10000;
    cluster_drain_node(cluster_of(f, 1), &o.op, 2, true, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    fake_world_run(&f->world, 5000);
    assert_int_equal(leads(f, 3), 0);
    f->world.lagging_node = 0;
    fake_world_run(&f->world, 900);
    assert_int_equal(leads(f, 3), 0);
    RUN_UNTIL(f, leads(f, 3) >= 4);
}

static void on_transferred(void *data, unsigned still_leads)
{
    *(unsigned *)data = still_leads;
}

TEST(test_planned_stop_transfers_all_leaderships)
{
    struct fixture *f = *state;
    unsigned still_leads = UINT32_MAX;
    assert_int_equal(create_on(f, 1, "t", 450, 3), 0);
    fake_world_run(&f->world, 5000);
    uint64_t begin = f->world.env.now_ns;
    cluster_transfer_leaderships(cluster_of(f, 2), 5000, on_transferred, &still_leads);
    RUN_UNTIL(f, still_leads != UINT32_MAX);
    assert_int_equal(still_leads, 0);
    assert_int_equal(leads(f, 2), 0);
    assert_in_range(f->world.transfers_peak, 2, 64);
    assert_true(f->world.env.now_ns - begin < 1000000000);
    /* Leadership must not return to the node while it is closing. */
    fake_world_run(&f->world, 1900);
    assert_int_equal(leads(f, 2), 0);
}

/* The node must not close its files while the new leaders need the disk to commit their first entries. */
TEST(test_planned_stop_waits_until_new_leaders_are_ready)
{
    struct fixture *f = *state;
    unsigned still_leads = UINT32_MAX;
    assert_int_equal(create_on(f, 1, "t", 9, 3), 0);
    fake_world_run(&f->world, 5000);
    assert_true(leads(f, 2) > 0);
    f->world.electing_node = 2;
    cluster_transfer_leaderships(cluster_of(f, 2), 5000, on_transferred, &still_leads);
    fake_world_run(&f->world, 500);
    assert_int_equal(leads(f, 2), 0);
    assert_int_equal(still_leads, UINT32_MAX);
    f->world.electing_node = 0;
    fake_world_run(&f->world, 100);
    assert_int_equal(still_leads, 0);
}

TEST(test_planned_stop_completes_even_if_new_leaders_never_become_ready)
{
    struct fixture *f = *state;
    unsigned still_leads = UINT32_MAX;
    assert_int_equal(create_on(f, 1, "t", 9, 3), 0);
    fake_world_run(&f->world, 5000);
    f->world.electing_node = 2;
    cluster_transfer_leaderships(cluster_of(f, 2), 10000, on_transferred, &still_leads);
    fake_world_run(&f->world, 2000);
    assert_int_equal(still_leads, 0);
}

/* None of the nodes knows that the others are stopping too. */
TEST(test_planned_stop_of_all_nodes_does_not_cycle_leaderships)
{
    struct fixture *f = *state;
    unsigned still_lead[NODES] = {UINT32_MAX, UINT32_MAX, UINT32_MAX};
    assert_int_equal(create_on(f, 1, "t", 30, 3), 0);
    fake_world_run(&f->world, 5000);
    uint64_t begin = f->world.env.now_ns;
    for (uint32_t id = 1; id <= NODES; id++) {
        cluster_transfer_leaderships(cluster_of(f, id), 10000, on_transferred, &still_lead[id - 1]);
    }
    for (uint32_t id = 1; id <= NODES; id++) {
        RUN_UNTIL(f, still_lead[id - 1] != UINT32_MAX);
    }
    assert_true(f->world.env.now_ns - begin < 2000000000);
}

/* Restarts node 1 in a cluster with a leader-return-delay of 30 s. */
static void return_with_delay(struct fixture *f)
{
    assert_int_equal(create_on(f, 1, "t", 12, 3), 0);
    for (uint32_t id = 1; id <= NODES; id++) {
        cluster_of(f, id)->options.leader_return_delay_ms = 30000;
    }
    fake_world_set_up(&f->world, 1, false);
    elect_successors(f);
    fake_world_run(&f->world, 31000);
    fake_world_set_up(&f->world, 1, true);
}

TEST(test_leadership_returns_after_the_delay)
{
    struct fixture *f = *state;
    return_with_delay(f);
    fake_world_run(&f->world, 29000);
    assert_int_equal(leads(f, 1), 0);
    fake_world_run(&f->world, 4000);
    assert_true(leads(f, 1) >= 4);
}

static void stop_planned(struct fixture *f, uint32_t id)
{
    unsigned still_leads = UINT32_MAX;
    cluster_transfer_leaderships(cluster_of(f, id), 10000, on_transferred, &still_leads);
    RUN_UNTIL(f, still_leads != UINT32_MAX);
    assert_int_equal(still_leads, 0);
    fake_world_set_up(&f->world, id, false);
}

TEST(test_planned_stop_takes_returned_node_as_last_choice)
{
    struct fixture *f = *state;
    return_with_delay(f);
    fake_world_run(&f->world, 5000);
    stop_planned(f, 2);
    assert_int_equal(leads(f, 1), 0);
    fake_world_run(&f->world, 5000);
    stop_planned(f, 3);
    assert_true(leads(f, 1) >= 12);
}

TEST(test_stop_check_counts_logs_that_need_the_node)
{
    struct fixture *f = *state;
    struct stop_check check;
    assert_int_equal(create_on(f, 1, "t", 6, 3), 0);
    assert_int_equal(cluster_check_stop(cluster_of(f, 2), 3, &check), 0);
    assert_int_equal(check.blocking + check.small, 0);
    assert_int_equal(cluster_check_stop(cluster_of(f, 2), 9, &check), ERR_NOT_FOUND);

    assert_int_equal(create_on(f, 2, "single", 3, 1), 0);
    assert_int_equal(cluster_check_stop(cluster_of(f, 2), 3, &check), 0);
    assert_int_equal(check.blocking, 0);
    assert_int_equal(check.small, 1);

    fake_world_set_up(&f->world, 1, false);
    elect_successors(f);
    assert_int_equal(cluster_check_stop(cluster_of(f, 2), 3, &check), 0);
    assert_int_equal(check.blocking, 1 + OFFSETS_PARTITIONS + 6);
    assert_string_equal(check.example, "the cluster metadata");
    assert_int_equal(cluster_check_stop(cluster_of(f, 2), 1, &check), 0);
    assert_int_equal(check.blocking, 0);

    fake_world_elect(&f->world, METADATA_GROUP_ID, 0);
    assert_int_equal(cluster_check_stop(cluster_of(f, 2), 1, &check), ERR_LEADER_NOT_AVAILABLE);
}
