/* Whole nodes on full disks, on simulated hosts. */
#include "node/app/node_internal.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { NODES = 3, SEEDS = 10 };
#define MS UINT64_C(1000000)

static struct fleet fleet;
static uint32_t victim; /* counted from 0 */

static void fill_disk(void)
{
    uint64_t free_bytes;
    assert_int_equal(env_free_space(fleet_env(&fleet, victim), "/", &free_bytes), 0);
    sim_disk_capacity(fleet.hosts[victim], (UINT64_C(1) << 40) - free_bytes);
}

static void lose_power_and_room(void)
{
    struct sim_host *host = fleet.hosts[victim];
    assert_int_equal(env_dir_sync(sim_host_env(host), "/"), 0); /* the directory that the fleet made */
    sim_host_crash(host);
    (void)sim_host_restart(host);
    fill_disk();
}

static bool is_ready(void *data)
{
    char reason[128];
    (void)data;
    return cluster_ready(fleet.nodes[victim]->cluster, reason, sizeof(reason));
}

/* All that it needs to vote and to serve has its space already. */
static void a_node_carries_its_share_again(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct client c;
        uint8_t id[16];
        print_message("seed %llu\n", (unsigned long long)seed);
        fleet_open_simulated(&fleet, seed, NODES, NULL);
        fleet_connect(&fleet, 0, &c);
        create_topic(&c, "t", 3, NODES, id);
        sim_run_for(fleet.sim, seed * 300 * MS);
        victim = 2;
        lose_power_and_room();
        fleet_start_node(&fleet, victim);
        assert_true(sim_run_until(fleet.sim, 5000 * MS, is_ready, NULL));
        client_close(&c);
        fleet_close(&fleet);
    }
}

/* The controller's disk takes what there is no room for, and says so when it is synced. Another one goes on
 * with the metadata; its own replica is opened again until there is room. */
static void a_controller_beyond_its_quota_is_replaced(void **state)
{
    struct client c;
    uint8_t id[16];
    (void)state;
    fleet_open_simulated(&fleet, 1, NODES, NULL);
    victim = cluster_controller(fleet.nodes[0]->cluster) - 1;
    uint32_t other = (victim + 1) % NODES;
    assert_true(sim_run_until(fleet.sim, 5000 * MS, is_ready, NULL));
    fleet_connect(&fleet, other, &c);
    sim_disk_thin(fleet.hosts[victim], true);
    fill_disk();
    create_topic(&c, "first", 1, NODES, id);
    create_topic(&c, "second", 1, NODES, id);
    assert_int_not_equal(cluster_controller(fleet.nodes[other]->cluster), victim + 1);
    sim_run_for(fleet.sim, 5000 * MS);
    assert_false(is_ready(NULL));
    sim_disk_capacity(fleet.hosts[victim], UINT64_C(1) << 40);
    assert_true(sim_run_until(fleet.sim, 60000 * MS, is_ready, NULL));
    assert_non_null(metadata_topic(cluster_metadata(fleet.nodes[victim]->cluster), "second"));
    client_close(&c);
    fleet_close(&fleet);
}

static void little_memory(struct node_config *config)
{
    config->entry_memory_bytes = 64 * 1024;
}

/* A topic of one partition: `c` is connected to its leader, and the victim follows. */
static void begin_with_follower(struct client *c, uint8_t id[16], void (*adjust)(struct node_config *config))
{
    fleet_open_simulated(&fleet, 1, NODES, adjust);
    fleet_connect(&fleet, 0, c);
    create_topic(c, "t", 1, NODES, id);
    sim_run_for(fleet.sim, 5000 * MS); /* until it is led where it belongs */
    uint32_t leader = find_leader(c, "t", 0, 0);
    client_close(c);
    fleet_connect(&fleet, leader - 1, c);
    victim = leader % NODES;
}

/* The same disk below a replica that is being sent files. */
static void a_catch_up_beyond_the_quota_is_done_later(void **state)
{
    enum { BATCHES = 20, RECORDS = 2000 };
    struct client c;
    uint8_t id[16];
    (void)state;
    begin_with_follower(&c, id, little_memory);
    fleet_kill_node(&fleet, victim);
    for (unsigned i = 0; i < BATCHES; i++)
        assert_int_equal(produce(&c, id, 0, "x", RECORDS, -1, NULL), 0);
    (void)sim_host_restart(fleet.hosts[victim]);
    sim_disk_thin(fleet.hosts[victim], true);
    fill_disk();
    fleet_start_node(&fleet, victim);
    sim_run_for(fleet.sim, 5000 * MS);
    assert_false(is_ready(NULL));
    sim_disk_capacity(fleet.hosts[victim], UINT64_C(1) << 40);
    assert_true(sim_run_until(fleet.sim, 60000 * MS, is_ready, NULL));
    client_close(&c);
    fleet_close(&fleet);
}

static bool is_not_ready(void *data)
{
    return !is_ready(data);
}

/* A rolling restart that goes on now would take a partition's second replica. */
static void a_replica_that_falls_behind_for_want_of_room_is_not_ready(void **state)
{
    enum { BATCHES = 100, RECORDS = 2000 };
    struct client c;
    uint8_t id[16];
    (void)state;
    begin_with_follower(&c, id, NULL);
    assert_true(is_ready(NULL));
    fill_disk();
    for (unsigned i = 0; i < BATCHES; i++)
        assert_int_equal(produce(&c, id, 0, "x", RECORDS, -1, NULL), 0);
    assert_true(sim_run_until(fleet.sim, 5000 * MS, is_not_ready, NULL));
    sim_run_for(fleet.sim, 5000 * MS);
    assert_false(is_ready(NULL));
    sim_disk_capacity(fleet.hosts[victim], UINT64_C(1) << 40);
    assert_true(sim_run_until(fleet.sim, 60000 * MS, is_ready, NULL));
    client_close(&c);
    fleet_close(&fleet);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_carries_its_share_again),
        cmocka_unit_test(a_controller_beyond_its_quota_is_replaced),
        cmocka_unit_test(a_catch_up_beyond_the_quota_is_done_later),
        cmocka_unit_test(a_replica_that_falls_behind_for_want_of_room_is_not_ready)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
