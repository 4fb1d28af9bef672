/* A node whose disk was replaced has lost its acknowledged entries and its votes. It must not support any
 * leader until it is up to date, even if it restarts meanwhile. New Raft groups must still be able to form.
 * These tests use simulated disks. */
#include "proto/error.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, GROUP_ID = 1 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static void init(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->detects_wiped_disk = true;
}

static int set_up(void **state)
{
    init(state);
    simulated_bring_up(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static const struct raft_group *group_of(unsigned node)
{
    return cluster->nodes[node].groups[0].group;
}

static bool is_wiped(unsigned node)
{
    struct journal_group state;
    journal_get(cluster->nodes[node].journal, GROUP_ID, &state);
    return state.wiped;
}

/* Cuts all links of the node, in both directions. */
static void cut_off(unsigned node)
{
    for (unsigned i = 0; i < NODES; i++)
        if (i != node) {
            sim_link_cut(simulated.hosts[node], simulated.hosts[i]);
            sim_link_cut(simulated.hosts[i], simulated.hosts[node]);
        }
}

static void replace_disk(unsigned node)
{
    simulated_kill(&simulated, node);
    simulated_wipe(&simulated, node);
    simulated_start(&simulated, node);
}

/* ---- conditions ---- */

static bool has_joined(void *data)
{
    unsigned node = *(unsigned *)data;
    return node_is_open(&cluster->nodes[node]) && raft_group_joined(group_of(node));
}

static void await_joined(unsigned node)
{
    assert_true(simulated_run_until(&simulated, 20000, has_joined, &node));
}

static void stays_without_leader(void)
{
    assert_false(simulated_run_until(&simulated, 5000, simulated_has_leader, &simulated));
}

/* Returns true once the node has stored more than the first entry. */
static bool has_stored_entries(void *data)
{
    unsigned node = *(unsigned *)data;
    return node_is_open(&cluster->nodes[node]) && log_last_index(raft_group_log(group_of(node))) > 1;
}

/* ---- a replaced disk ---- */

/* Stops all nodes and wipes one disk. Returns the index of that node. */
static unsigned lose_a_disk(void)
{
    enum { WIPED = 2 };
    simulated_propose(&simulated, 50, 100);
    simulated_settle(&simulated);
    simulated_kill_all(&simulated);
    simulated_wipe(&simulated, WIPED);
    return WIPED;
}

static void assert_joins_after_applying(unsigned node, uint64_t committed)
{
    await_joined(node);
    assert_int_equal(cluster->nodes[node].groups[0].joins, 1);
    assert_true(cluster->nodes[node].groups[0].joined_at >= committed);
    assert_false(simulated_is_corrupt(&simulated, node));
    simulated_settle(&simulated);
}

/* A new leader does not yet know which entries its predecessor committed. A wiped node that trusted its
 * commit index would join too early, and would mistake old partitions for new ones. */
TEST(test_wiped_replica_trusts_only_ready_leader)
{
    unsigned wiped = lose_a_disk();
    uint64_t committed = cluster->committed;
    simulated_start_all(&simulated);
    assert_joins_after_applying(wiped, committed);
}

/* The node has learned a term from candidates but has received no committed entry, so it is still
 * uninitialized after a restart. */
static void starts_again_before_any_leader(bool is_corrupt)
{
    unsigned wiped = lose_a_disk();
    uint64_t committed = cluster->committed;
    simulated_start(&simulated, wiped);
    simulated_await_open(&simulated, wiped);
    journal_put_hard_state(cluster->nodes[wiped].journal, GROUP_ID, 9, 0);
    if (is_corrupt)
        journal_put_corrupt(cluster->nodes[wiped].journal, GROUP_ID, true);
    sim_run_for(simulated.sim, 100ull * MS);
    simulated_kill(&simulated, wiped);
    simulated_start(&simulated, wiped);
    simulated_await_open(&simulated, wiped);
    assert_false(raft_group_joined(group_of(wiped)));
    simulated_start_all_but(&simulated, wiped);
    assert_joins_after_applying(wiped, committed);
}

TEST(test_wiped_replica_stays_uninitialized_if_restarted_before_election)
{
    starts_again_before_any_leader(false);
}

TEST(test_wiped_corrupt_replica_does_not_join_if_restarted_before_election)
{
    starts_again_before_any_leader(true);
}

/* One follower lags. The other one is wiped and dies during its repair, and then the leader dies. The lagging
 * follower lacks committed entries, and must not be elected. */
static void dies_while_it_joins(bool after_a_restart)
{
    unsigned leader = simulated_leader(&simulated), laggard = simulated_follower(&simulated),
             wiped = NODES - leader - laggard;
    uint64_t committed;
    if (after_a_restart) { /* After the restart, the leader is no longer the one elected at bootstrap. */
        simulated_kill_all(&simulated);
        simulated_start_all(&simulated);
        assert_true(simulated_run_until(&simulated, 20000, simulated_has_leader, &simulated));
        leader = simulated_leader(&simulated), laggard = simulated_follower(&simulated),
        wiped = NODES - leader - laggard;
    }
    simulated_propose(&simulated, 100, 1000);
    simulated_settle(&simulated);
    cut_off(laggard);
    simulated_propose(&simulated, 1000, 10000);
    committed = cluster->committed;
    sim_disk_latency(simulated.hosts[wiped], 10ull * MS, 20ull * MS);
    replace_disk(wiped);
    assert_true(simulated_run_until(&simulated, 5000, has_stored_entries, &wiped));
    assert_true(log_last_index(raft_group_log(group_of(wiped))) < committed);
    simulated_kill(&simulated, leader);
    simulated_kill(&simulated, wiped);
    sim_heal_all(simulated.sim);
    simulated_start(&simulated, wiped);
    simulated_await_open(&simulated, wiped);
    assert_false(raft_group_joined(group_of(wiped)));
    stays_without_leader();
    assert_true(is_wiped(wiped));
    simulated_start(&simulated, leader);
    assert_joins_after_applying(wiped, committed);
    assert_false(is_wiped(wiped));
}

TEST(test_wiped_replica_does_not_vote_after_being_killed_during_repair)
{
    dies_while_it_joins(true);
}

/* The bootstrap leader still leads, and remembers that this follower had acknowledged entries before. */
TEST(test_wiped_replica_does_not_vote_after_kill_during_repair_by_first_leader)
{
    dies_while_it_joins(false);
}

TEST(test_wiped_replica_votes_after_joining)
{
    unsigned leader = simulated_leader(&simulated), wiped = simulated_follower(&simulated);
    simulated_propose(&simulated, 50, 100);
    replace_disk(wiped);
    await_joined(wiped);
    simulated_settle(&simulated);
    simulated_kill(&simulated, leader);
    simulated_propose(&simulated, 50, 100);
}

/* ---- a deposed leader ---- */

static bool propose_all(struct test_node *node)
{
    bool taken = true;
    for (int i = 0; i < 20 && taken; i++)
        taken = cluster_propose(cluster, node, 0, 100);
    return taken;
}

/* Freezes the leader until the others have elected a new one, and then wipes the third node. That node can
 * reach only the old leader, which does not know that it was replaced. Returns the old leader. */
static unsigned depose(unsigned *wiped)
{
    unsigned old = simulated_leader(&simulated), leader;
    simulated_propose(&simulated, 50, 100);
    simulated_settle(&simulated);
    sim_host_freeze(simulated.hosts[old]);
    cut_off(old);
    for (leader = old; leader == old; leader = simulated_leader(&simulated))
        sim_run_for(simulated.sim, MS);
    simulated_propose(&simulated, 50, 100);
    *wiped = NODES - old - leader;
    cut_off(leader);
    sim_link_heal(simulated.hosts[old], simulated.hosts[*wiped]);
    sim_link_heal(simulated.hosts[*wiped], simulated.hosts[old]);
    replace_disk(*wiped);
    sim_host_thaw(simulated.hosts[old]);
    return old;
}

TEST(test_wiped_replica_does_not_help_deposed_leader_commit)
{
    unsigned wiped, old = depose(&wiped);
    uint64_t acked = cluster->acked, committed = cluster->committed;
    assert_true(propose_all(&cluster->nodes[old]));
    assert_true(simulated_run_until(&simulated, 1000, has_stored_entries, &wiped));
    sim_run_for(simulated.sim, 2000ull * MS);
    assert_int_equal(cluster->acked, acked);
    assert_false(raft_group_joined(group_of(wiped)));
    sim_heal_all(simulated.sim);
    assert_joins_after_applying(wiped, committed);
}

static void on_read(struct read_index_req *req, int status)
{
    *(int *)req->data = status;
}

/* A wiped replica must not confirm the old leader's ReadIndex round either. */
TEST(test_wiped_replica_does_not_confirm_reads_of_deposed_leader)
{
    unsigned wiped, old = depose(&wiped);
    int status = 1;
    struct read_index_req req = {.data = &status};
    assert_true(propose_all(&cluster->nodes[old]));
    assert_true(simulated_run_until(&simulated, 1000, has_stored_entries, &wiped));
    assert_int_equal(raft_group_read_index((struct raft_group *)group_of(old), &req, on_read), 0);
    sim_run_for(simulated.sim, 2000ull * MS);
    assert_int_equal(status, ERR_NOT_LEADER);
}

/* No client writes, so the leader must append its own entry to prove that it still leads. */
TEST(test_wiped_replica_joins_idle_group)
{
    unsigned wiped = simulated_follower(&simulated);
    simulated_propose(&simulated, 50, 100);
    simulated_settle(&simulated);
    uint64_t committed = cluster->committed;
    replace_disk(wiped);
    assert_joins_after_applying(wiped, committed);
}

/* A wiped replica joins only after the leader has committed a new entry, which proves that it still leads.
 * That commit needs the other follower. */
TEST(test_wiped_replica_does_not_join_without_majority)
{
    unsigned leader = simulated_leader(&simulated), laggard = simulated_follower(&simulated),
             wiped = NODES - leader - laggard;
    simulated_propose(&simulated, 50, 100);
    simulated_settle(&simulated);
    cut_off(laggard);
    replace_disk(wiped);
    assert_true(simulated_run_until(&simulated, 5000, has_stored_entries, &wiped));
    sim_run_for(simulated.sim, 2000ull * MS);
    assert_false(raft_group_joined(group_of(wiped)));
    sim_heal_all(simulated.sim);
    await_joined(wiped);
}

/* ---- bootstrap ---- */

/* The late node was never a member before, so it cannot have lost anything. */
TEST_WITH(test_late_bootstrap_member_is_not_marked_wiped, NULL, simulated_tear_down)
{
    enum { LATE = 2 };
    init(state);
    simulated_start_all_but(&simulated, LATE);
    stays_without_leader();
    journal_put_mark(cluster->nodes[0].journal, GROUP_ID, JOURNAL_MARK_BOOTSTRAP);
    node_reopen_group(&cluster->nodes[0], 0);
    simulated_propose(&simulated, 50, 100);
    simulated_start(&simulated, LATE);
    await_joined(LATE);
    simulated_settle(&simulated);
    assert_int_equal(cluster->nodes[LATE].groups[0].joins, 0);
    assert_false(is_wiped(LATE));
}

/* All nodes lose power during the first half second, at a different time in each round. One node loses power
 * before the others. */
TEST_WITH(test_power_loss_during_bootstrap_does_not_deadlock, NULL, NULL)
{
    enum { ROUNDS = 60 };
    for (uint64_t round = 0; round < ROUNDS; round++) {
        init(state);
        for (unsigned i = 0; i < NODES; i++)
            sim_disk_latency(simulated.hosts[i], MS, (1 + round % 7) * MS);
        simulated_start_all(&simulated);
        sim_run_for(simulated.sim, round * 8 * MS);
        simulated_crash(&simulated, (unsigned)(round % NODES));
        sim_run_for(simulated.sim, round % 5 * MS);
        for (unsigned i = 0; i < NODES; i++)
            if (i != round % NODES)
                simulated_crash(&simulated, i);
        simulated_start_all(&simulated);
        assert_true(simulated_run_until(&simulated, 20000, simulated_is_settled, &simulated));
        simulated_propose(&simulated, 1, 100);
        simulated_close(&simulated);
    }
}
