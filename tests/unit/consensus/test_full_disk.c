/* A replica on a full disk waits, reports the full disk, and resumes automatically once there is free space.
 * These tests use simulated disks. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <stdint.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, BUDGET = 64 * 1024, PAYLOAD = 20000, BATCHES = 200 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static unsigned victim; /* Index of the node whose disk fills up. */

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = BUDGET;
    simulated_bring_up(&simulated);
    simulated_propose(&simulated, 20, 1000);
    simulated_settle(&simulated);
    victim = cluster_leader(cluster, 0)->id % NODES;
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static struct raft_group *group(void)
{
    return cluster->nodes[victim].groups[0].group;
}

static void enlarge_disk(void)
{
    sim_disk_capacity(simulated.hosts[victim], UINT64_C(1) << 40);
}

/* Reduces the free space to `left` bytes. */
static void fill_disk(uint64_t left)
{
    uint64_t free_bytes;
    enlarge_disk();
    assert_int_equal(env_free_space(sim_host_env(simulated.hosts[victim]), "/", &free_bytes), 0);
    sim_disk_capacity(simulated.hosts[victim], (UINT64_C(1) << 40) - free_bytes + left);
}

static bool is_full(void *data)
{
    (void)data;
    return node_is_open(&cluster->nodes[victim]) && raft_group_disk_is_full(group());
}

/* ---- a full disk during a catch-up ---- */

static void fall_behind(void)
{
    simulated_kill(&simulated, victim);
    simulated_propose(&simulated, BATCHES, PAYLOAD);
    simulated_start(&simulated, victim);
    fill_disk((uint64_t)BATCHES * PAYLOAD / 2);
    assert_true(simulated_run_until(&simulated, 20000, is_full, NULL));
    assert_non_null(group()->catchup);
    assert_int_equal(raft_group_failure(group(), NULL), 0);
}

static void check_recovery(void)
{
    simulated_propose(&simulated, 5, PAYLOAD);
    enlarge_disk();
    simulated_settle(&simulated);
    assert_int_equal(libraft_applied_index(group()->libraft), cluster->committed);
    assert_false(simulated_is_corrupt(&simulated, victim));
}

TEST(test_catchup_resumes_when_full_disk_has_space_again)
{
    fall_behind();
    sim_run_for(simulated.sim, 10000ull * MS);
    check_recovery();
}

TEST(test_catchup_on_full_disk_survives_leader_change)
{
    fall_behind();
    unsigned leader = cluster_leader(cluster, 0)->id - 1;
    simulated_kill(&simulated, leader);
    sim_run_for(simulated.sim, 3000ull * MS);
    simulated_start(&simulated, leader);
    check_recovery();
}

TEST(test_catchup_on_full_disk_survives_power_loss)
{
    fall_behind();
    simulated_crash(&simulated, victim);
    simulated_start(&simulated, victim);
    sim_run_for(simulated.sim, 3000ull * MS);
    check_recovery();
}

/* ---- the leader's view of the follower ---- */

static bool counts_as_in_sync(void *data)
{
    (void)data;
    return raft_group_replica_in_sync(cluster_leader(cluster, 0)->groups[0].group, victim + 1);
}

static bool is_out_of_sync(void *data)
{
    return !counts_as_in_sync(data);
}

/* The follower responds, and the entries that it lacks are still in the leader's memory, but it cannot take
 * over as leader. */
TEST(test_follower_with_full_disk_is_not_in_sync)
{
    assert_true(counts_as_in_sync(NULL));
    fill_disk(0);
    while (!is_full(NULL)) /* Use up the log's preallocated space. */
        simulated_propose(&simulated, 1, 1000);
    assert_true(simulated_run_until(&simulated, 1000, is_out_of_sync, NULL));
    enlarge_disk();
    assert_true(simulated_run_until(&simulated, 1000, counts_as_in_sync, NULL));
}

/* ---- the journal ---- */

static const char *const journals[] = {"journal", "journal.copy"};

static void restart_with_corrupt_journal(const char *copy, enum sim_corruption corrupt, uint64_t position)
{
    char path[400];
    snprintf(path, sizeof path, "%s/%s", cluster->nodes[victim].dir, copy);
    simulated_kill(&simulated, victim);
    assert_int_equal(sim_disk_corrupt(simulated.hosts[victim], path, position, corrupt), 0);
    simulated_propose(&simulated, 1, 1000);
    (void)sim_host_restart(simulated.hosts[victim]);
    fill_disk(0);
    simulated_start(&simulated, victim);
}

/* The second restart succeeds only if the first restart has repaired the first copy. */
TEST(test_corrupt_journal_is_repaired_on_full_disk)
{
    for (unsigned copy = 0; copy < 2; copy++) {
        restart_with_corrupt_journal(journals[copy], SIM_FLIPPED_BIT, 50);
        simulated_settle(&simulated);
        sim_run_for(simulated.sim, 2000ull * MS);
        assert_false(is_full(NULL));
    }
}

/* One copy of the journal is lost, and there is no space to rewrite both. The node can then store neither
 * votes nor a new leader's entries. It must report a full disk even though no log has tried to write, so that
 * retention can react. */
TEST(test_replica_reports_full_disk_when_journal_has_no_space)
{
    for (unsigned copy = 0; copy < 2; copy++) {
        restart_with_corrupt_journal(journals[copy], SIM_TRUNCATED_FILE, 0);
        assert_true(simulated_run_until(&simulated, 5000, is_full, NULL));
        assert_true(simulated_run_until(&simulated, 1000, is_out_of_sync, NULL));
        check_recovery();
        assert_false(is_full(NULL));
    }
}

static bool is_down(void *node)
{
    return !((struct test_node *)node)->up;
}

/* A replica fails during its close if the final sync finds the disk full. If the failure were reported, the
 * replica's owner would try to reopen it and would close it a second time. */
TEST(test_failure_during_close_is_not_reported)
{
    struct test_node *node = &cluster->nodes[victim];
    node_stop(node, true);
    raft_group_fail(group(), ERR_NO_SPACE, "the last sync");
    assert_true(simulated_run_until(&simulated, 5000, is_down, node));
    assert_false(node->groups[0].failed);
}
