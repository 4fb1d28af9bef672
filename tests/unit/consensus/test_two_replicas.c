/* In a Raft group of two, each replica has every committed entry. A corrupt replica may therefore vote for
 * the other one, but must not lead. These tests use simulated disks. */
#include "helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 2, GROUP_ID = 1, IN_THE_FIRST_ENTRY = 40, IN_THE_SECOND = 200, LATER = 3000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->detects_wiped_disk = true; /* Two new replicas must not wait for each other. */
    simulated_bring_up(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static void assert_no_leader(void)
{
    assert_false(simulated_run_until(&simulated, 10000, simulated_has_leader, &simulated));
}

static void check_repair_of(unsigned victim, uint64_t corrupt_at)
{
    simulated_fill(&simulated);
    simulated_kill_all(&simulated);
    simulated_corrupt(&simulated, victim, corrupt_at);
    simulated_start_all(&simulated);
    simulated_await_repair(&simulated, victim);
    simulated_propose(&simulated, 50, 1000);
    /* The repaired replica takes part in elections again. */
    simulated_kill(&simulated, 1 - victim);
    simulated_start(&simulated, 1 - victim);
    simulated_settle(&simulated);
}

TEST(test_corrupt_follower_is_repaired)
{
    check_repair_of(1 - simulated_leader(&simulated), LATER);
}

TEST(test_corrupt_leader_is_repaired)
{
    check_repair_of(simulated_leader(&simulated), LATER);
}

/* The replica loses even the first entry, which contains libraft's configuration. */
TEST(test_replica_is_repaired_after_losing_all_entries)
{
    check_repair_of(simulated_leader(&simulated), IN_THE_FIRST_ENTRY);
}

TEST(test_two_corrupt_replicas_elect_no_leader)
{
    simulated_fill(&simulated);
    simulated_kill_all(&simulated);
    simulated_corrupt(&simulated, 0, LATER);
    simulated_corrupt(&simulated, 1, LATER);
    simulated_start_all(&simulated);
    assert_no_leader();
    assert_true(simulated_is_corrupt(&simulated, 0) && simulated_is_corrupt(&simulated, 1));
}

static void corrupt_one_and_wipe_the_other(uint64_t corrupt_at)
{
    simulated_fill(&simulated);
    simulated_kill_all(&simulated);
    simulated_corrupt(&simulated, 0, corrupt_at);
    simulated_wipe(&simulated, 1);
    simulated_start_all(&simulated);
}

TEST(test_corrupt_replica_does_not_elect_wiped_replica)
{
    corrupt_one_and_wipe_the_other(IN_THE_SECOND);
    assert_no_leader();
    assert_true(log_last_index(raft_group_log(cluster->nodes[0].groups[0].group)) >= cluster->committed);
    assert_true(simulated_is_corrupt(&simulated, 0));
}

/* Every new replica writes the same first entry. */
TEST(test_wiped_replica_supplies_the_first_entry)
{
    corrupt_one_and_wipe_the_other(IN_THE_FIRST_ENTRY);
    simulated_await_repair(&simulated, 0);
}

static bool both_have_joined(void *data)
{
    (void)data;
    return simulated_is_settled(&simulated) && raft_group_joined(cluster->nodes[0].groups[0].group) &&
           raft_group_joined(cluster->nodes[1].groups[0].group);
}

/* The wiped replica votes for the intact one, and joins after it has applied all earlier entries. */
TEST(test_wiped_replica_elects_intact_replica_and_joins)
{
    simulated_fill(&simulated);
    uint64_t committed = cluster->committed;
    simulated_kill_all(&simulated);
    simulated_wipe(&simulated, 1);
    simulated_start_all(&simulated);
    assert_true(simulated_run_until(&simulated, 10000, both_have_joined, NULL));
    assert_int_equal(cluster_leader(cluster, 0)->id, 1);
    assert_int_equal(cluster->nodes[1].groups[0].joins, 1);
    assert_true(cluster->nodes[1].groups[0].joined_at >= committed);
}

/* The corrupt replica's last entries were never committed. They make its log the more up-to-date one, so
 * libraft would never vote for the other replica. */
TEST(test_corrupt_replica_discards_entries_that_candidate_lacks)
{
    simulated_fill(&simulated);
    unsigned ahead = simulated_leader(&simulated);
    sim_link_cut(simulated.hosts[0], simulated.hosts[1]);
    sim_link_cut(simulated.hosts[1], simulated.hosts[0]);
    for (int i = 0; i < 5; i++)
        assert_true(cluster_propose(cluster, &cluster->nodes[ahead], 0, 100));
    journal_put_corrupt(cluster->nodes[ahead].journal, GROUP_ID, true);
    sim_run_for(simulated.sim, 50ull * MS);
    assert_true(log_last_index(raft_group_log(cluster->nodes[ahead].groups[0].group)) >
                log_last_index(raft_group_log(cluster->nodes[1 - ahead].groups[0].group)));
    simulated_kill_all(&simulated);
    sim_heal_all(simulated.sim);
    simulated_start_all(&simulated);
    simulated_await_repair(&simulated, ahead);
}

TEST(test_survivor_without_majority_keeps_its_term)
{
    unsigned leader = simulated_leader(&simulated);
    const struct raft_group *survivor = cluster->nodes[1 - leader].groups[0].group;
    uint64_t term = raft_group_term(survivor);
    simulated_kill(&simulated, leader);
    assert_no_leader();
    assert_int_equal(raft_group_term(survivor), term);
    simulated_start(&simulated, leader);
    simulated_settle(&simulated);
}
