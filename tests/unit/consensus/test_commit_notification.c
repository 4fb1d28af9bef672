/* With pushes_commits, followers apply an entry right after the leader, without waiting for the next
 * heartbeat. These tests run on simulated hosts. */
#include "node/consensus/consensus_internal.h"
#include "tests/unit/consensus/helper_simulated.h"

#include "tests/runner/c_test.h"

enum { NODES = 3, ROUNDS = 20 };

static struct simulated simulated;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    simulated.cluster.heartbeat_ms = 100;
    simulated.cluster.pushes_commits = true;
    simulated_bring_up(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

TEST(test_followers_apply_immediately_when_leader_pushes_commit_index)
{
    for (int i = 0; i < ROUNDS; i++) {
        sim_run_for(simulated.sim, 37ull * MS);
        simulated_propose(&simulated, 1, 100);
        sim_run_for(simulated.sim, 2ull * MS);
        assert_true(all_applied(&simulated.cluster, NULL));
    }
}

/* Each follower receives one message for the entry and one for the commit, plus the regular heartbeats. */
TEST(test_commit_push_sends_one_message_per_follower)
{
    const uint64_t *sent = &cluster_leader(&simulated.cluster, 0)->consensus->peers.counts.messages_sent;
    uint64_t before = *sent;
    for (int i = 0; i < ROUNDS; i++) {
        simulated_propose(&simulated, 1, 100);
        sim_run_for(simulated.sim, 10ull * MS);
    }
    assert_in_range(*sent - before, 2 * ROUNDS * (NODES - 1), 2 * (ROUNDS + 4) * (NODES - 1));
}
