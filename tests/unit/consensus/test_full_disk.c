/* Replicas on disks without room: they wait, say so, and go on by themselves once there is some. On simulated
 * disks. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

enum { NODES = 3, BUDGET = 64 * 1024, PAYLOAD = 20000, BATCHES = 200 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static unsigned victim; /* node */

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

static struct raft_group *group(void)
{
    return cluster->nodes[victim].groups[0].group;
}

static void make_room(void)
{
    sim_disk_capacity(simulated.hosts[victim], UINT64_C(1) << 40);
}

/* All but `left` bytes. */
static void fill_disk(uint64_t left)
{
    uint64_t free_bytes;
    make_room();
    assert_int_equal(env_free_space(sim_host_env(simulated.hosts[victim]), "/", &free_bytes), 0);
    sim_disk_capacity(simulated.hosts[victim], (UINT64_C(1) << 40) - free_bytes + left);
}

static bool is_full(void *data)
{
    (void)data;
    return node_is_open(&cluster->nodes[victim]) && raft_group_disk_is_full(group());
}

/* ---- while it is being sent files ---- */

static void fall_behind(void)
{
    simulated_kill(&simulated, victim);
    simulated_propose(&simulated, BATCHES, PAYLOAD);
    simulated_start(&simulated, victim);
    fill_disk((uint64_t)BATCHES * PAYLOAD / 2);
    assert_true(simulated_run_until(&simulated, 20000, is_full, NULL));
    assert_non_null(group()->catchup);
    assert_int_equal(group()->life.failed_status, 0);
}

static void check_that_it_heals(void)
{
    simulated_propose(&simulated, 5, PAYLOAD);
    make_room();
    simulated_settle(&simulated);
    assert_int_equal(libraft_applied_index(group()->libraft), cluster->committed);
    assert_false(simulated_is_damaged(&simulated, victim));
}

static void test_a_catch_up_waits_for_room(void **state)
{
    (void)state;
    fall_behind();
    sim_run_for(simulated.sim, 10000ull * MS);
    check_that_it_heals();
}

static void test_whoever_serves_it_when_there_is_room(void **state)
{
    (void)state;
    fall_behind();
    unsigned leader = cluster_leader(cluster, 0)->id - 1;
    simulated_kill(&simulated, leader);
    sim_run_for(simulated.sim, 3000ull * MS);
    simulated_start(&simulated, leader);
    check_that_it_heals();
}

static void test_it_may_die_meanwhile(void **state)
{
    (void)state;
    fall_behind();
    simulated_crash(&simulated, victim);
    simulated_start(&simulated, victim);
    sim_run_for(simulated.sim, 3000ull * MS);
    check_that_it_heals();
}

/* ---- what its leader knows of it ---- */

static bool counts_as_in_sync(void *data)
{
    (void)data;
    return raft_group_replica_in_sync(cluster_leader(cluster, 0)->groups[0].group, victim + 1);
}

static bool is_left_out(void *data)
{
    return !counts_as_in_sync(data);
}

/* It answers, and all that it lacks is still in its leader's memory. But it can't take over. */
static void test_it_does_not_count_as_in_sync(void **state)
{
    (void)state;
    assert_true(counts_as_in_sync(NULL));
    fill_disk(0);
    while (!is_full(NULL)) /* its log has some space already */
        simulated_propose(&simulated, 1, 1000);
    assert_true(simulated_run_until(&simulated, 1000, is_left_out, NULL));
    make_room();
    assert_true(simulated_run_until(&simulated, 1000, counts_as_in_sync, NULL));
}

/* ---- the journal ---- */

static const char *const journals[] = {"journal", "journal.copy"};

static void restart_with_harmed_journal(const char *copy, enum sim_damage damage, uint64_t position)
{
    char path[400];
    snprintf(path, sizeof path, "%s/%s", cluster->nodes[victim].dir, copy);
    simulated_kill(&simulated, victim);
    assert_int_equal(sim_disk_damage(simulated.hosts[victim], path, position, damage), 0);
    simulated_propose(&simulated, 1, 1000);
    (void)sim_host_restart(simulated.hosts[victim]);
    fill_disk(0);
    simulated_start(&simulated, victim);
}

/* The second time the first copy has to be whole again. */
static void test_a_damaged_journal_is_healed_without_room(void **state)
{
    (void)state;
    for (unsigned copy = 0; copy < 2; copy++) {
        restart_with_harmed_journal(journals[copy], SIM_FLIPPED_BIT, 50);
        simulated_settle(&simulated);
        sim_run_for(simulated.sim, 2000ull * MS);
        assert_false(is_full(NULL));
    }
}

/* One copy of it is lost, and there is no room to write both anew: nothing can be promised any more, and a
 * new leader's entries not be stored. The disk is full, though no log has tried to write to it: retention
 * must know. */
static void test_a_journal_without_room_is_a_full_disk(void **state)
{
    (void)state;
    for (unsigned copy = 0; copy < 2; copy++) {
        restart_with_harmed_journal(journals[copy], SIM_CUT_FILE, 0);
        assert_true(simulated_run_until(&simulated, 5000, is_full, NULL));
        assert_true(simulated_run_until(&simulated, 1000, is_left_out, NULL));
        check_that_it_heals();
        assert_false(is_full(NULL));
    }
}

static bool is_down(void *node)
{
    return !((struct test_node *)node)->up;
}

/* As when its last sync finds the disk full. Who heard of that would close it once more, to open it again. */
static void test_who_has_closed_it_hears_of_no_failure(void **state)
{
    (void)state;
    struct test_node *node = &cluster->nodes[victim];
    node_stop(node, true);
    raft_group_fail(group(), ERR_NO_SPACE, "the last sync");
    assert_true(simulated_run_until(&simulated, 5000, is_down, node));
    assert_false(node->groups[0].failed);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, simulated_tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_a_catch_up_waits_for_room),
        TEST(test_whoever_serves_it_when_there_is_room),
        TEST(test_it_may_die_meanwhile),
        TEST(test_a_damaged_journal_is_healed_without_room),
        TEST(test_a_journal_without_room_is_a_full_disk),
        TEST(test_it_does_not_count_as_in_sync),
        TEST(test_who_has_closed_it_hears_of_no_failure),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
