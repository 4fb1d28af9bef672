/* Tests nodes whose disks are full, on simulated hosts. */
#include "node/app/node_internal.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/local_nodes.h"

#include "tests/runner/c_test.h"

enum { NODES = 3, SEEDS = 10 };
#define MS UINT64_C(1000000)

static struct local_nodes cluster;
static uint32_t victim; /* Index of the node whose disk fills up. */

static uint64_t used_bytes(void)
{
    uint64_t free_bytes;
    assert_int_equal(env_free_space(local_nodes_env(&cluster, victim), "/", &free_bytes), 0);
    return (UINT64_C(1) << 40) - free_bytes;
}

static void fill_disk(void)
{
    sim_disk_capacity(cluster.hosts[victim], used_bytes());
}

static void crash_and_fill_disk(void)
{
    struct sim_host *host = cluster.hosts[victim];
    /* Make the data directory's entry in its parent survive the crash. */
    assert_int_equal(env_dir_sync(sim_host_env(host), "/"), 0);
    sim_host_crash(host);
    (void)sim_host_restart(host);
    fill_disk();
}

static bool is_ready(void *data)
{
    char reason[128];
    (void)data;
    return cluster_ready(cluster.nodes[victim]->cluster, reason, sizeof(reason));
}

/* The disk space that the node needs to vote and to serve is already allocated. */
TEST(test_node_restarted_on_full_disk_becomes_ready)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct client c;
        uint8_t id[16];
        print_message("seed %llu\n", (unsigned long long)seed);
        local_nodes_open_simulated(&cluster, seed, NODES, NULL);
        local_nodes_connect(&cluster, 0, &c);
        create_topic(&c, "t", 3, NODES, id);
        sim_run_for(cluster.sim, seed * 300 * MS);
        victim = 2;
        crash_and_fill_disk();
        local_nodes_start_node(&cluster, victim);
        assert_true(sim_run_until(cluster.sim, 5000 * MS, is_ready, NULL));
        client_close(&c);
        local_nodes_close(&cluster);
    }
}

/* The controller's thinly provisioned disk accepts writes and reports the lack of space only on sync. Another
 * node becomes the controller, and the failed metadata replica is reopened until space is available. */
TEST(test_controller_with_full_disk_is_replaced)
{
    struct client c;
    uint8_t id[16];
    local_nodes_open_simulated(&cluster, 1, NODES, NULL);
    victim = cluster_controller(cluster.nodes[0]->cluster) - 1;
    uint32_t other = (victim + 1) % NODES;
    assert_true(sim_run_until(cluster.sim, 5000 * MS, is_ready, NULL));
    local_nodes_connect(&cluster, other, &c);
    sim_disk_thin(cluster.hosts[victim], true);
    sim_disk_capacity(cluster.hosts[victim], used_bytes() / 2); /* Releasing the reserve is not enough. */
    create_topic(&c, "first", 1, NODES, id);
    create_topic(&c, "second", 1, NODES, id);
    assert_int_not_equal(cluster_controller(cluster.nodes[other]->cluster), victim + 1);
    sim_run_for(cluster.sim, 5000 * MS);
    assert_false(is_ready(NULL));
    sim_disk_capacity(cluster.hosts[victim], UINT64_C(1) << 40);
    assert_true(sim_run_until(cluster.sim, 60000 * MS, is_ready, NULL));
    assert_non_null(metadata_topic(cluster_metadata(cluster.nodes[victim]->cluster), "second"));
    client_close(&c);
    local_nodes_close(&cluster);
}

static void little_memory(struct node_config *config)
{
    config->entry_memory_bytes = 64 * 1024;
}

/* Starts a cluster with a topic of one partition. Connects `c` to the leader and selects a follower as the
 * victim. */
static void begin_with_follower(uint64_t seed, struct client *c, uint8_t id[16],
                                void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(&cluster, seed, NODES, adjust);
    local_nodes_connect(&cluster, 0, c);
    create_topic(c, "t", 1, NODES, id);
    sim_run_for(cluster.sim, 5000 * MS); /* Wait until leadership has moved to the preferred replica. */
    uint32_t leader = find_leader(c, "t", 0, 0);
    client_close(c);
    local_nodes_connect(&cluster, leader - 1, c);
    victim = leader % NODES;
}

/* A thinly provisioned disk runs out of space while its replica catches up from the leader's segment
 * files. */
TEST(test_catch_up_resumes_when_full_disk_has_space_again)
{
    enum { BATCHES = 20, RECORDS = 2000 };
    struct client c;
    uint8_t id[16];
    begin_with_follower(1, &c, id, little_memory);
    local_nodes_stop_node(&cluster, victim, false); /* It leaves no WAL files that would free space later. */
    for (unsigned i = 0; i < BATCHES; i++)
        assert_int_equal(produce(&c, id, 0, "x", RECORDS, -1, NULL), 0);
    sim_disk_thin(cluster.hosts[victim], true);
    fill_disk();
    local_nodes_start_node(&cluster, victim);
    sim_run_for(cluster.sim, 5000 * MS);
    assert_false(is_ready(NULL));
    sim_disk_capacity(cluster.hosts[victim], UINT64_C(1) << 40);
    assert_true(sim_run_until(cluster.sim, 60000 * MS, is_ready, NULL));
    client_close(&c);
    local_nodes_close(&cluster);
}

static bool has_metadata(void *data)
{
    (void)data;
    return cluster_metadata_current(cluster.nodes[victim]->cluster);
}

/* Returns true if the replica had to wait for space after both crashes. A crash may keep the segment's
 * unsynced writes, and the replay then needs no space. */
static bool replay_on_full_disk(uint64_t seed)
{
    enum { BATCHES = 12, RECORDS = 1000 };
    struct client c;
    uint8_t id[16];
    bool has_waited = true;
    begin_with_follower(seed, &c, id, NULL);
    for (unsigned i = 0; i < BATCHES; i++)
        assert_int_equal(produce(&c, id, 0, "x", RECORDS, -1, NULL), 0);
    sim_run_for(cluster.sim, 2000 * MS);
    for (unsigned crash = 0; crash < 2; crash++) {
        sim_disk_capacity(cluster.hosts[victim], UINT64_C(1) << 40);
        crash_and_fill_disk();
        local_nodes_start_node(&cluster, victim);
        assert_true(sim_run_until(cluster.sim, 5000 * MS, has_metadata, NULL));
        sim_run_for(cluster.sim, 12000 * MS);
        has_waited = has_waited && !is_ready(NULL);
    }
    sim_disk_capacity(cluster.hosts[victim], UINT64_C(1) << 40);
    assert_true(sim_run_until(cluster.sim, 60000 * MS, is_ready, NULL));
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(produce(&c, id, 0, "x", 1, -1, NULL), 0);
        sim_run_for(cluster.sim, 1000 * MS);
    }
    /* An early replay deletes the WAL's files, and the disk is then shrunk below the minimum for a WAL. */
    if (has_waited)
        assert_true(local_nodes_metric(&cluster, victim, "flotilla_wal_records_total") > 0);
    client_close(&c);
    local_nodes_close(&cluster);
    return has_waited;
}

/* The WAL has more records than the reserve file has space for. They must survive a second crash too. */
TEST(test_replica_whose_replay_lacks_space_waits_while_node_runs)
{
    unsigned waits = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        waits += replay_on_full_disk(seed);
    assert_true(waits > 0);
}

static bool is_not_ready(void *data)
{
    return !is_ready(data);
}

/* If the node reported ready, a rolling restart would continue and take down a second replica of the
 * partition. */
TEST(test_node_is_not_ready_while_it_lags_because_of_full_disk)
{
    enum { BATCHES = 100, RECORDS = 2000 };
    struct client c;
    uint8_t id[16];
    begin_with_follower(1, &c, id, NULL);
    assert_true(is_ready(NULL));
    fill_disk();
    for (unsigned i = 0; i < BATCHES; i++)
        assert_int_equal(produce(&c, id, 0, "x", RECORDS, -1, NULL), 0);
    assert_true(sim_run_until(cluster.sim, 5000 * MS, is_not_ready, NULL));
    sim_run_for(cluster.sim, 5000 * MS);
    assert_false(is_ready(NULL));
    sim_disk_capacity(cluster.hosts[victim], UINT64_C(1) << 40);
    assert_true(sim_run_until(cluster.sim, 60000 * MS, is_ready, NULL));
    client_close(&c);
    local_nodes_close(&cluster);
}

static void fill_disk_of(uint32_t index)
{
    struct env *env = local_nodes_env(&cluster, index % NODES);
    struct env_file *file;
    uint64_t free_bytes;
    sim_disk_capacity(cluster.hosts[index % NODES], 16 << 20);
    assert_int_equal(env_free_space(env, "/", &free_bytes), 0);
    assert_int_equal(env_file_open(env, "/filler", ENV_CREATE | ENV_WRITE, &file), 0);
    assert_int_equal(env_file_allocate(file, 0, free_bytes), 0);
    env_file_close(env, file);
    sim_run_for(cluster.sim, 2000 * MS); /* Wait for a measurement and a ping. */
}

/* Another process fills the disks of both followers to the last byte. The leader has space. */
TEST(test_records_stop_when_a_majority_needs_its_reserve_and_other_writes_continue)
{
    struct client c;
    uint8_t id[16], other_id[16];
    begin_with_follower(1, &c, id, NULL);
    const uint32_t first = victim;
    fill_disk_of(first);
    assert_true(local_nodes_metric(&cluster, first, "flotilla_disk_reserve_in_use") == 1);
    assert_int_equal(produce(&c, id, 0, "x", 1, -1, NULL), 0);
    fill_disk_of(first + 1);
    assert_int_equal(produce(&c, id, 0, "x", 1, -1, NULL), ERR_READ_ONLY);
    create_topic(&c, "new", 1, NODES, other_id); /* Its first entries need the released reserve files. */

    sim_disk_capacity(cluster.hosts[first], UINT64_C(1) << 40);
    sim_run_for(cluster.sim, 2000 * MS);
    assert_true(local_nodes_metric(&cluster, first, "flotilla_disk_reserve_in_use") == 0);
    assert_int_equal(produce(&c, id, 0, "x", 1, -1, NULL), 0);
    client_close(&c);
    local_nodes_close(&cluster);
}
