/* Raft groups whose followers have every entry send fewer heartbeats, but still react promptly to
 * failures. These tests run on simulated hosts. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, WARMUP_MS = 2000, IDLE_MS = 10000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    simulated_bring_up(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        cluster->nodes[i].groups[0].group->stays_awake = true;
    simulated_propose(&simulated, 10, 100);
    sim_run_for(simulated.sim, (uint64_t)WARMUP_MS * MS);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static struct raft_group *leader(void)
{
    return cluster_leader(cluster, 0)->groups[0].group;
}

TEST(test_idle_group_sends_heartbeats_half_as_often)
{
    const uint64_t *sent = &cluster_leader(cluster, 0)->consensus->peers.counts.messages_sent;
    uint64_t before = *sent, term = raft_group_term(leader());
    uint64_t heartbeats = (NODES - 1) * IDLE_MS / cluster->heartbeat_ms;
    sim_run_for(simulated.sim, (uint64_t)IDLE_MS * MS);
    /* The count includes the node heartbeats, which keep the full rate. */
    assert_in_range(*sent - before - heartbeats, heartbeats * 2 / 5, heartbeats * 3 / 4);
    assert_int_equal(raft_group_term(leader()), term);
}

TEST(test_appends_within_two_intervals_replace_heartbeats)
{
    enum { APPENDS = 40 };
    struct consensus *c = cluster_leader(cluster, 0)->consensus;
    uint64_t before = c->peers.counts.messages_sent, began_ms = env_now_ms(c->options.env);
    for (unsigned i = 0; i < APPENDS; i++) {
        struct raft_group *g = leader();
        uint64_t next_ms = env_now_ms(c->options.env) + cluster->heartbeat_ms * 7 / 4;
        simulated_propose(&simulated, 1, 100);
        sim_run_for(simulated.sim, (next_ms - env_now_ms(c->options.env)) * MS);
        assert_ptr_equal(leader(), g);
    }
    uint64_t node_heartbeats = (env_now_ms(c->options.env) - began_ms) / cluster->heartbeat_ms;
    uint64_t messages = (c->peers.counts.messages_sent - before) / (NODES - 1) - node_heartbeats;
    /* The tick for the leader's check of its majority may still send a heartbeat. */
    assert_in_range(messages, APPENDS / 2, APPENDS + APPENDS / 4);
}

TEST(test_commit_reaches_followers_with_the_next_heartbeat)
{
    simulated_propose(&simulated, 1, 100);
    assert_true(simulated_run_until(&simulated, 3 * cluster->heartbeat_ms, simulated_is_settled, &simulated));
}

static bool is_led_by_another(void *data)
{
    for (unsigned i = 0; i < NODES; i++) {
        const struct test_group *t = &cluster->nodes[i].groups[0];
        if (cluster->nodes[i].id != *(uint32_t *)data && raft_group_is_ready_leader(t->group))
            return true;
    }
    return false;
}

TEST(test_isolated_idle_leader_is_replaced_in_time)
{
    uint32_t silent = cluster_leader(cluster, 0)->id;
    sim_host_isolate(simulated.hosts[silent - 1]);
    /* Allow for two elections, because the first may split the vote. */
    assert_true(
        simulated_run_until(&simulated, 4 * cluster->election_timeout_ms, is_led_by_another, &silent));
    sim_host_rejoin(simulated.hosts[silent - 1]);
    simulated_settle(&simulated);
}

TEST(test_isolated_idle_leader_steps_down)
{
    struct raft_group *old = leader();
    uint32_t silent = cluster_leader(cluster, 0)->id;
    sim_host_isolate(simulated.hosts[silent - 1]);
    sim_run_for(simulated.sim, 3 * cluster->election_timeout_ms * MS);
    assert_int_not_equal(raft_group_role(old), RAFT_GROUP_LEADER);
}
