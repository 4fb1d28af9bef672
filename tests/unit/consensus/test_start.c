/* A change of the log start offset is a command in the log, so all replicas agree on it, even after restarts
 * and catch-ups. These tests use simulated disks. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"

#include "tests/runner/c_test.h"

enum { NODES = 3, SEGMENT = 64 * 1024, BATCH = 1000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static struct proposal proposal;
static int proposal_status;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = SEGMENT;
    cluster->segment_bytes = SEGMENT;
    simulated_bring_up(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static void on_completed(struct proposal *p, int status)
{
    (void)p;
    proposal_status = status;
}

static bool is_completed(void *data)
{
    (void)data;
    return proposal_status != 1;
}

static struct raft_group *group_of(unsigned node)
{
    return cluster->nodes[node].groups[0].group;
}

static void move_start(int64_t offset)
{
    struct raft_group *leader = cluster_leader(cluster, 0)->groups[0].group;
    int64_t end = log_end_offset(raft_group_log(leader));
    proposal_status = 1;
    assert_int_equal(raft_group_propose_command(leader, &proposal, BATCH_CONTROL_START, offset, on_completed),
                     0);
    assert_true(simulated_run_until(&simulated, 5000, is_completed, NULL));
    assert_int_equal(proposal_status, 0);
    assert_int_equal(log_end_offset(raft_group_log(leader)), end); /* The command consumes no offset. */
}

static bool all_begin_at(void *data)
{
    for (unsigned i = 0; i < NODES; i++)
        if (!cluster->nodes[i].up || cluster->nodes[i].groups[0].start_offset != *(int64_t *)data)
            return false;
    return true;
}

static void expect_start(int64_t offset)
{
    simulated_settle(&simulated);
    assert_true(simulated_run_until(&simulated, 5000, all_begin_at, &offset));
}

TEST(test_log_start_command_is_applied_on_all_replicas)
{
    simulated_propose(&simulated, 30, BATCH);
    move_start(20);
    simulated_propose(&simulated, 30, BATCH); /* The log continues after the command. */
    expect_start(20);
    move_start(40);
    expect_start(40);
}

TEST(test_log_start_offset_survives_restart_of_all_nodes)
{
    simulated_propose(&simulated, 30, BATCH);
    move_start(20);
    expect_start(20);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    expect_start(20);
    simulated_propose(&simulated, 200, BATCH); /* This moves the command into a snapshot. */
    simulated_settle(&simulated);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    expect_start(20);
}

/* A replica that was down fetches segment files that contain the commands. */
TEST(test_log_start_offset_reaches_replica_through_catchup)
{
    unsigned away = cluster_leader(cluster, 0)->id % NODES;
    simulated_kill(&simulated, away);
    for (int64_t i = 1; i <= 10; i++) {
        simulated_propose(&simulated, 50, BATCH);
        move_start(i);
    }
    simulated_start(&simulated, away);
    expect_start(10);
    assert_true(group_of(away)->consensus->counts.catchup_bytes > 0);
}

static bool all_are_trimmed(void *data)
{
    bool all = true;
    for (unsigned i = 0; i < NODES; i++)
        all = raft_group_trim(group_of(i), *(int64_t *)data) == *(int64_t *)data &&
              log_size_bytes(raft_group_log(group_of(i))) < 1000 && all;
    return all;
}

/* The command that moves the log start must itself trigger a snapshot, because no later write will. */
TEST(test_moving_log_start_to_end_frees_all_segments_of_idle_group)
{
    int64_t end = 30;
    simulated_propose(&simulated, (uint64_t)end, BATCH);
    move_start(end);
    expect_start(end);
    assert_true(simulated_run_until(&simulated, 5000, all_are_trimmed, &end));
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    expect_start(end);
    simulated_propose(&simulated, 30, BATCH);
    simulated_settle(&simulated);
    assert_int_equal(log_start_offset(raft_group_log(group_of(0))), end);
}
