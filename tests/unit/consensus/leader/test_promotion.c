/* A learner with little to copy must be promoted after a few round trips, without waiting for a heartbeat.
 * These tests use a virtual clock and a long heartbeat interval. */
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { FOUNDERS = 3, LEARNER_ID = 4, HEARTBEAT_MS = 2000, PROMPT_MS = HEARTBEAT_MS / 10 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static struct raft_group *leader(void)
{
    return cluster_leader(cluster, 0)->groups[0].group;
}

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, FOUNDERS + 1, 1);
    cluster->founders = FOUNDERS;
    cluster->heartbeat_ms = HEARTBEAT_MS;
    cluster->election_timeout_ms = 5 * HEARTBEAT_MS;
    simulated_start_all(&simulated);
    assert_true(simulated_run_until(&simulated, 60000, simulated_has_leader, &simulated));
    sim_run_for(simulated.sim, 2ull * HEARTBEAT_MS * MS);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static bool learner_is_ready(void *data)
{
    (void)data;
    return raft_group_replica_is_ready(leader(), LEARNER_ID);
}

static void check_prompt_promotion(void)
{
    assert_int_equal(raft_group_change_member(leader(), MEMBER_ADD_LEARNER, LEARNER_ID), 0);
    assert_true(simulated_run_until(&simulated, PROMPT_MS, learner_is_ready, NULL));
    assert_false(simulated_is_corrupt(&simulated, LEARNER_ID - 1));
    assert_int_equal(raft_group_change_member(leader(), MEMBER_PROMOTE, LEARNER_ID), 0);
}

TEST(test_learner_of_idle_group_is_ready_before_next_heartbeat)
{
    check_prompt_promotion();
}

/* The learner acknowledges its proof entry before the voters have committed it. */
TEST(test_learner_faster_than_voters_is_ready_before_next_heartbeat)
{
    for (unsigned i = 0; i < FOUNDERS; i++)
        sim_disk_latency(simulated.hosts[i], 10 * MS, 10 * MS);
    check_prompt_promotion();
}
