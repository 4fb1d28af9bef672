/* Many Raft groups on starved CPUs must get leaders and become quiescent again. Simulated code takes no time,
 * so the test freezes each host in proportion to the messages that it has handled. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum {
    NODES = 3,
    GROUPS = 800,
    /* Even at half their rate, the heartbeats of all Raft groups then need twice a node's CPU time. */
    MESSAGE_COST_US = 400,
    PATIENCE_MS = 40000,
};

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static struct cpu {
    uint64_t messages;
    uint64_t busy_until_ns;
    bool is_frozen;
} cpus[NODES];
static unsigned campaigns_max;

static void charge(unsigned i)
{
    const struct consensus *c = cluster->nodes[i].consensus;
    struct cpu *cpu = &cpus[i];
    uint64_t now_ns = sim_now_ns(simulated.sim);
    uint64_t messages = c->peers.counts.messages_sent + c->peers.counts.messages_received;
    if (cpu->busy_until_ns < now_ns)
        cpu->busy_until_ns = now_ns;
    cpu->busy_until_ns += (messages - cpu->messages) * MESSAGE_COST_US * 1000;
    cpu->messages = messages;
    if (cpu->is_frozen != (cpu->busy_until_ns > now_ns))
        (cpu->is_frozen ? sim_host_thaw : sim_host_freeze)(simulated.hosts[i]);
    cpu->is_frozen = cpu->busy_until_ns > now_ns;
    if (c->elections.running_count > campaigns_max)
        campaigns_max = c->elections.running_count;
}

static bool is_quiet(void *data)
{
    (void)data;
    for (unsigned i = 0; i < NODES; i++)
        if (cluster->nodes[i].up &&
            (!node_is_open(&cluster->nodes[i]) || cluster->nodes[i].consensus->ticks.count > 0))
            return false;
    return has_leader(cluster, NULL);
}

/* Returns true if the cluster is quiet in time. It is not checked during the first `minimum_ms`. */
static bool run_starved(uint64_t minimum_ms)
{
    for (uint64_t ms = 0; ms < PATIENCE_MS; ms++) {
        for (unsigned i = 0; i < NODES; i++)
            if (cluster->nodes[i].up && cluster->nodes[i].consensus != NULL)
                charge(i);
        sim_run_for(simulated.sim, MS);
        if (ms >= minimum_ms && ms % 100 == 0 && is_quiet(NULL))
            return true;
    }
    return false;
}

static void start_cluster(enum sabotage sabotage)
{
    simulated_init(&simulated, NODES, GROUPS);
    cluster->heartbeat_ms = 100;
    cluster->election_timeout_ms = 500;
    simulated_start_all(&simulated);
    assert_true(simulated_run_until(&simulated, PATIENCE_MS, simulated_has_leader, &simulated));
    while (!is_quiet(NULL))
        sim_run_for(simulated.sim, 100 * MS);
    campaigns_max = 0;
    for (unsigned i = 0; i < NODES; i++) {
        const struct consensus *c = cluster->nodes[i].consensus;
        cluster->nodes[i].env->sabotage = sabotage;
        cpus[i] = (struct cpu){.messages = c->peers.counts.messages_sent + c->peers.counts.messages_received};
    }
}

static bool recovers_from_pause(enum sabotage sabotage)
{
    start_cluster(sabotage);
    cpus[simulated_leader(&simulated)].busy_until_ns = sim_now_ns(simulated.sim) + 3000ull * MS;
    return run_starved(4000);
}

TEST_FIXTURE(NULL, simulated_tear_down);

TEST(test_starved_cluster_recovers_from_pause_and_kill)
{
    *state = &simulated;
    assert_true(recovers_from_pause(SABOTAGE_NONE));
    simulated_kill(&simulated, simulated_leader(&simulated));
    assert_true(run_starved(1000));
    assert_in_range(campaigns_max, 1, ELECTION_PERMITS);
}

TEST(test_starved_cluster_with_sabotage_does_not_recover)
{
    *state = &simulated;
    assert_false(recovers_from_pause(SABOTAGE_ELECTIONS_UNLIMITED));
}

TEST(test_starved_cluster_recovers_from_cold_start)
{
    *state = &simulated;
    start_cluster(SABOTAGE_NONE);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        cpus[i] = (struct cpu){0};
    assert_true(run_starved(1000));
    assert_in_range(campaigns_max, 1, ELECTION_PERMITS);
}

TEST(test_group_in_use_gets_its_leader_before_most_idle_ones)
{
    *state = &simulated;
    start_cluster(SABOTAGE_NONE);
    struct test_node *leader = cluster_leader(cluster, GROUPS - 1);
    assert_true(cluster_propose(cluster, leader, GROUPS - 1, 10));
    sim_run_for(simulated.sim, 100 * MS);
    simulated_kill(&simulated, leader->id - 1);
    for (unsigned ms = 0; ms < PATIENCE_MS && cluster_leader(cluster, GROUPS - 1) == NULL; ms++)
        sim_run_for(simulated.sim, MS);
    unsigned leaderless = 0;
    for (unsigned group = 0; group < GROUPS; group++)
        leaderless += cluster_leader(cluster, group) == NULL;
    assert_in_range(leaderless, GROUPS / NODES / 2, GROUPS - 1);
}

/* The two syncs of an election take longer than any election timeout. */
TEST(test_election_that_outlasts_timeout_succeeds_after_backoff)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->heartbeat_ms = 100;
    cluster->election_timeout_ms = 200;
    simulated_bring_up(&simulated);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        simulated_await_open(&simulated, i);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(simulated.hosts[i], 300 * MS, 300 * MS);
    assert_true(simulated_run_until(&simulated, PATIENCE_MS, simulated_has_leader, &simulated));
}
