/* Tests early elections, which start as soon as the leader is known to be dead, on slow simulated disks. The
 * voters campaign in a fixed order. When a node that led hundreds of Raft groups dies, the second voter must
 * not compete with the first. Otherwise the vote splits, and both wait for a full election timeout. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum {
    NODES = 3,
    GROUPS = 300,
    /* Sync time of a busy disk. A vote waits for one or two syncs before it is sent. */
    SLOW_SYNC_MS = 25,
    FAST_MS = 300 /* Deadline for all elections, which a split vote would miss. */
};

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

/* Returns true if the Raft group has a leader, even if that leader has not committed the first entry of its
 * term yet. */
static bool has_elected(unsigned group)
{
    for (unsigned i = 0; i < NODES; i++)
        if (cluster->nodes[i].up && cluster->nodes[i].groups[group].role == RAFT_GROUP_LEADER)
            return true;
    return false;
}

static bool all_have_elected(void *data)
{
    (void)data;
    for (unsigned group = 0; group < GROUPS; group++)
        if (!has_elected(group))
            return false;
    return true;
}

static bool all_have_leaders(void *data)
{
    (void)data;
    return has_leader(cluster, NULL);
}

/* Kills the node that leads the most Raft groups, and returns how many it led. */
static unsigned kill_busiest_node(void)
{
    unsigned led[NODES] = {0}, busiest = 0;
    for (unsigned group = 0; group < GROUPS; group++)
        led[cluster_leader(cluster, group)->id - 1]++;
    for (unsigned i = 1; i < NODES; i++)
        busiest = led[i] > led[busiest] ? i : busiest;
    simulated_kill(&simulated, busiest);
    return led[busiest];
}

TEST(test_elections_of_hundreds_of_groups_do_not_split_votes)
{
    simulated_init(&simulated, NODES, GROUPS);
    cluster->election_timeout_ms = 2 * FAST_MS;
    simulated_start_all(&simulated);
    assert_true(simulated_run_until(&simulated, 20000, all_have_leaders, NULL));
    sim_run_for(simulated.sim, 2000ull * MS);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(simulated.hosts[i], SLOW_SYNC_MS * MS, SLOW_SYNC_MS * MS);
    (void)kill_busiest_node();
    assert_true(simulated_run_until(&simulated, FAST_MS, all_have_elected, NULL));
    simulated_close(&simulated);
}

static unsigned elections_won(void)
{
    uint64_t won = 0;
    for (unsigned i = 0; i < NODES; i++)
        won += cluster->nodes[i].up ? cluster->nodes[i].consensus->counts.elections_won : 0;
    return (unsigned)won;
}

/* Each new leader writes a barrier (the first entry of its term), and all these writes queue for the same
 * disks. While a leader waits for that write, it must still count its followers as reachable when they
 * respond. */
TEST(test_new_leaders_keep_leadership_while_first_entries_wait_for_disk)
{
    simulated_init(&simulated, NODES, GROUPS);
    cluster->election_timeout_ms = 300;
    simulated_start_all(&simulated);
    assert_true(simulated_run_until(&simulated, 20000, all_have_leaders, NULL));
    sim_run_for(simulated.sim, 2000ull * MS);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(simulated.hosts[i], SLOW_SYNC_MS * MS, SLOW_SYNC_MS * MS);
    unsigned moved = kill_busiest_node();
    unsigned before = elections_won();
    assert_true(simulated_run_until(&simulated, 20000, all_have_leaders, NULL));
    assert_int_equal(elections_won() - before, moved);
    simulated_close(&simulated);
}

/* A node that has voted must give the candidate time to sync, whichever of the two has the slower disk. */
TEST(test_early_election_succeeds_despite_slow_syncs)
{
    for (unsigned slow_ms = 2; slow_ms <= 120; slow_ms += 2) {
        simulated_init(&simulated, NODES, 1);
        /* An election by timeout would miss the test's deadline. */
        cluster->election_timeout_ms = 60000;
        cluster->heartbeat_ms = 100;
        simulated_bring_up(&simulated);
        simulated_propose(&simulated, 20, 100);
        unsigned leader = simulated_leader(&simulated);
        for (unsigned i = 0; i < NODES; i++)
            sim_disk_latency(simulated.hosts[i], MS, slow_ms * MS);
        for (unsigned i = 0; i < 20; i++)
            cluster_propose(cluster, &cluster->nodes[leader], 0, 100);
        sim_run_for(simulated.sim, slow_ms % 7 * MS);
        simulated_kill(&simulated, leader);
        if (!simulated_run_until(&simulated, 3000, simulated_has_leader, &simulated))
            fail_msg("no leader with syncs of up to %u ms", slow_ms);
        simulated_close(&simulated);
    }
}

static bool is_durable_candidate(const struct test_node *node)
{
    const struct raft_group *g = node->groups[0].group;
    return node->up && libraft_state(g->libraft) == LIBRAFT_CANDIDATE && !libraft_is_pre_voting(g->libraft) &&
           journal_durable(node->journal) >= g->hard_sequence;
}

static bool has_durable_candidate(void *data)
{
    unsigned *candidate = data;
    for (unsigned i = 0; i < NODES; i++)
        if (is_durable_candidate(&cluster->nodes[i])) {
            *candidate = i;
            return true;
        }
    return false;
}

/* A leader that cannot store the first entry of its term must step down, even though its followers
 * respond. */
TEST(test_new_leader_with_stalled_disk_steps_down)
{
    unsigned stuck;
    simulated_init(&simulated, NODES, 1);
    simulated_bring_up(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(simulated.hosts[i], 10 * MS, 10 * MS);
    unsigned killed = simulated_leader(&simulated);
    simulated_kill(&simulated, killed);
    assert_true(simulated_run_until(&simulated, 3000, has_durable_candidate, &stuck));
    sim_disk_latency(simulated.hosts[stuck], 60000ull * MS, 60000ull * MS);
    simulated_start(&simulated, killed);
    assert_true(simulated_run_until(&simulated, 10000, simulated_has_leader, &simulated));
    assert_int_not_equal(simulated_leader(&simulated), stuck);
    simulated_close(&simulated);
}
