/* Idle Raft groups that cannot become quiescent send fewer heartbeats, but still react promptly to appends
 * and failures. These tests run on simulated hosts. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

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

static struct raft_group *leader(void)
{
    return cluster_leader(cluster, 0)->groups[0].group;
}

static void test_idle_group_sends_heartbeats_half_as_often(void **state)
{
    (void)state;
    const uint64_t *sent = &cluster_leader(cluster, 0)->consensus->counts.messages_sent;
    uint64_t before = *sent, term = raft_group_term(leader());
    uint64_t heartbeats = (NODES - 1) * IDLE_MS / cluster->heartbeat_ms;
    sim_run_for(simulated.sim, (uint64_t)IDLE_MS * MS);
    /* The count includes the node heartbeats, which keep the full rate. */
    assert_in_range(*sent - before - heartbeats, heartbeats * 2 / 5, heartbeats * 3 / 4);
    assert_int_equal(raft_group_term(leader()), term);
    /* An append restores the full heartbeat rate. */
    simulated_propose(&simulated, 1, 100);
    before = *sent;
    sim_run_for(simulated.sim, 500ull * MS);
    uint64_t intervals = 500 / cluster->heartbeat_ms;
    assert_true(*sent - before >= (NODES - 1) * (2 * intervals - 3));
}

/* Followers learn of a commit as early as they would at the full heartbeat rate. */
static void test_commit_in_idle_group_reaches_followers_promptly(void **state)
{
    (void)state;
    simulated_propose(&simulated, 1, 100);
    assert_true(simulated_run_until(&simulated, 2 * cluster->heartbeat_ms, simulated_is_settled, &simulated));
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

static void test_isolated_idle_leader_is_replaced_in_time(void **state)
{
    (void)state;
    uint32_t silent = cluster_leader(cluster, 0)->id;
    sim_host_isolate(simulated.hosts[silent - 1]);
    /* Allow for two elections, because the first may split the vote. */
    assert_true(
        simulated_run_until(&simulated, 4 * cluster->election_timeout_ms, is_led_by_another, &silent));
    sim_host_rejoin(simulated.hosts[silent - 1]);
    simulated_settle(&simulated);
}

static void test_isolated_idle_leader_steps_down(void **state)
{
    (void)state;
    struct raft_group *old = leader();
    uint32_t silent = cluster_leader(cluster, 0)->id;
    sim_host_isolate(simulated.hosts[silent - 1]);
    sim_run_for(simulated.sim, 3 * cluster->election_timeout_ms * MS);
    assert_int_not_equal(raft_group_role(old), RAFT_GROUP_LEADER);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, simulated_tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_idle_group_sends_heartbeats_half_as_often),
        TEST(test_commit_in_idle_group_reaches_followers_promptly),
        TEST(test_isolated_idle_leader_is_replaced_in_time),
        TEST(test_isolated_idle_leader_steps_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
