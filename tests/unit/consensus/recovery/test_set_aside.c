/* Files that recovery has set aside are deleted once their replica is whole, unless they may be the last
 * copy. These tests use simulated disks, and plant the files, as an earlier version would have left them. */
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery_set_aside.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { GROUP_ID = 1, FILE_BYTES = 2 << 20 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static void begin(void **state, unsigned nodes)
{
    *state = &simulated;
    simulated_init(&simulated, nodes, 1);
    simulated_bring_up(&simulated);
    simulated_fill(&simulated);
}

static int open_file(unsigned node, int flags, struct env_file **file)
{
    char path[400];
    snprintf(path, sizeof path, "%s/g0/00000000000000000001.log.damaged", cluster->nodes[node].dir);
    return env_file_open(cluster->nodes[node].env, path, flags, file);
}

static void plant(unsigned node)
{
    struct env_file *file;
    assert_int_equal(open_file(node, ENV_WRITE | ENV_CREATE, &file), 0);
    assert_int_equal(env_file_allocate(file, 0, FILE_BYTES), 0);
    env_file_close(cluster->nodes[node].env, file);
}

/* Lets some time pass, and then checks both the file and the node's count. */
static void expect_file(unsigned node, bool exists)
{
    struct env_file *file;
    char text[100] = "";
    sim_run_for(simulated.sim, 5000ull * MS);
    assert_int_equal(open_file(node, ENV_READ, &file), exists ? 0 : ERR_NOT_FOUND);
    if (exists)
        env_file_close(cluster->nodes[node].env, file);
    set_aside_describe(cluster->nodes[node].consensus, text, sizeof text);
    assert_string_equal(text, exists ? "; *.damaged files take 2 MiB" : "");
}

static void restart(unsigned node)
{
    simulated_kill(&simulated, node);
    simulated_start(&simulated, node);
}

static void mark_corrupt(unsigned node)
{
    journal_put_corrupt(cluster->nodes[node].journal, GROUP_ID, true);
    sim_run_for(simulated.sim, 10ull * MS);
}

TEST_FIXTURE(NULL, simulated_tear_down);

TEST(test_files_of_a_whole_replica_are_deleted_after_a_start)
{
    begin(state, 3);
    plant(0);
    restart(0);
    expect_file(0, false);
}

TEST(test_files_stay_until_the_replica_is_repaired)
{
    begin(state, 3);
    plant(0);
    mark_corrupt(0);
    simulated_kill_all(&simulated);
    simulated_start(&simulated, 0);
    expect_file(0, true);
    simulated_start_all_but(&simulated, 0);
    simulated_await_repair(&simulated, 0);
    expect_file(0, false);
}

TEST(test_repair_takes_the_space_of_the_files)
{
    uint64_t free_bytes;
    begin(state, 3);
    unsigned victim = simulated_follower(&simulated);
    plant(victim);
    mark_corrupt(victim);
    simulated_kill(&simulated, victim);
    simulated_propose(&simulated, 70, 20000);
    simulated_start(&simulated, victim);
    assert_int_equal(env_free_space(cluster->nodes[victim].env, "/", &free_bytes), 0);
    sim_disk_capacity(simulated.hosts[victim], (UINT64_C(1) << 40) - free_bytes + FILE_BYTES / 4);
    simulated_await_repair(&simulated, victim);
    expect_file(victim, false);
}

TEST(test_files_of_an_only_replica_stay)
{
    begin(state, 1);
    plant(0);
    restart(0);
    expect_file(0, true);
}

/* The operator forces the recovery on one node. The others learn of it from its request for their votes. */
TEST(test_files_of_all_replicas_outlast_a_forced_recovery)
{
    begin(state, 3);
    journal_put_mark(cluster->nodes[0].journal, GROUP_ID, JOURNAL_MARK_RECOVER);
    for (unsigned i = 0; i < 3; i++) {
        plant(i);
        if (i > 0)
            mark_corrupt(i);
    }
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    for (unsigned i = 0; i < 3; i++)
        simulated_await_repair(&simulated, i);
    for (unsigned i = 0; i < 3; i++) {
        expect_file(i, true);
        restart(i);
        expect_file(i, true);
    }
}
