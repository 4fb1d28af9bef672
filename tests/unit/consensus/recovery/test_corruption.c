/* A corrupt replica does not campaign until a leader has repaired it. It votes only if it knows where its log
 * ended, and only for a candidate whose log reaches that position. These tests use simulated disks. */
#include "node/consensus/raft_group_internal.h"
#include "node/storage/log/log_internal.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, GROUP_ID = 1, POSITION = 3000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

/* An `entry_memory_bytes` of 0 selects the default, with which none of these tests triggers a snapshot. */
static int begin(void **state, size_t entry_memory_bytes)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = entry_memory_bytes;
    simulated_bring_up(&simulated);
    return 0;
}

static int set_up(void **state)
{
    return begin(state, 0);
}

/* With this setup, the snapshot lies well beyond the corruption, so the truncated log ends before the
 * snapshot. */
static int set_up_snapshots(void **state)
{
    return begin(state, 64 * 1024);
}

TEST_FIXTURE(set_up_snapshots, simulated_tear_down);

/* ---- conditions ---- */

static unsigned await_leader(void)
{
    assert_true(simulated_run_until(&simulated, 20000, simulated_has_leader, &simulated));
    return simulated_leader(&simulated);
}

static void stays_without_leader(void)
{
    sim_run_for(simulated.sim, 5000ull * MS);
    assert_null(cluster_leader(cluster, 0));
}

static bool is_led_and_repaired(void *data)
{
    return simulated_has_leader(&simulated) && !simulated_is_corrupt(&simulated, *(unsigned *)data);
}

static bool end_is_known(unsigned node)
{
    struct journal_group state;
    journal_get(cluster->nodes[node].journal, GROUP_ID, &state);
    return state.known_end_index != 0;
}

/* ---- repair and votes ---- */

#define TEST_WITH_AND_WITHOUT_SNAPSHOTS(name)                                                                \
    TEST_CASE(#name, name, set_up, simulated_tear_down, NULL);                                               \
    TEST_CASE(#name " with snapshots", name, set_up_snapshots, simulated_tear_down, NULL);                   \
    TEST_FUNCTION(name)

TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_corrupt_follower_is_repaired_from_leader)
{
    simulated_fill(&simulated);
    unsigned victim = simulated_follower(&simulated);
    simulated_kill(&simulated, victim);
    simulated_corrupt(&simulated, victim, POSITION);
    simulated_propose(&simulated, 50, 1000);
    simulated_start(&simulated, victim);
    assert_true(simulated_run_until(&simulated, 2000, simulated_is_settled, &simulated) ||
                simulated_is_corrupt(&simulated, victim));
    simulated_await_repair(&simulated, victim);
    simulated_propose(&simulated, 50, 1000);
    simulated_settle(&simulated);
}

/* A read finds more corruption in the same loop iteration in which the repair would complete. The corrupt
 * flag must stay set. */
TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_failed_replica_keeps_corrupt_flag)
{
    simulated_fill(&simulated);
    unsigned victim = simulated_follower(&simulated);
    struct test_node *node = &cluster->nodes[victim];
    struct raft_group *g = node->groups[0].group;
    repair_note_end(g, log_last_term(g->log), log_last_index(g->log));
    g->repair.target_term = libraft_term(g->libraft);
    g->repair.target_commit = libraft_commit_index(g->libraft);
    raft_group_fail(g, ERR_CORRUPT, "a read found corruption");
    raft_group_advance(g);
    sim_run_for(simulated.sim, 1000ull * MS);
    assert_true(node->groups[0].failed);
    assert_true(simulated_is_corrupt(&simulated, victim));
    node_reopen_group(node, 0);
    simulated_await_open(&simulated, victim);
    simulated_await_repair(&simulated, victim);
}

/* The replica's own snapshot is newer than the one that it receives, so the entries between the two are
 * applied again. */
TEST(test_repair_reapplies_entries_if_received_snapshot_is_older)
{
    simulated_fill(&simulated);
    unsigned victim = simulated_follower(&simulated);
    simulated_kill(&simulated, victim);
    cluster->entry_memory_bytes = 4 * 1024;
    simulated_start(&simulated, victim);
    for (unsigned round = 0; round < 4; round++) {
        simulated_settle(&simulated);
        simulated_propose(&simulated, 41, 1000);
        simulated_settle(&simulated);
        sim_run_for(simulated.sim, 3000ull * MS); /* Snapshots are written to the journal lazily. */
        simulated_kill(&simulated, victim);
        simulated_corrupt(&simulated, victim, POSITION);
        simulated_start(&simulated, victim);
        simulated_await_repair(&simulated, victim);
    }
    simulated_propose(&simulated, 50, 1000);
    simulated_settle(&simulated);
}

/* A corrupt replica and a lagging one form a majority, and neither has all committed entries. */
TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_corrupt_replica_does_not_elect_lagging_replica)
{
    simulated_fill(&simulated);
    unsigned victim = simulated_follower(&simulated);
    unsigned intact = simulated_leader(&simulated);
    unsigned laggard = NODES - victim - intact;
    simulated_kill(&simulated, laggard);
    simulated_propose(&simulated, 5, 1000);
    sim_run_for(simulated.sim, 3000ull * MS);
    simulated_kill_all(&simulated);
    simulated_corrupt(&simulated, victim, POSITION);
    simulated_start(&simulated, victim);
    simulated_start(&simulated, laggard);
    simulated_await_open(&simulated, victim);
    /* The lagging replica has the entries of the hole, but must not be elected. */
    assert_int_equal(await_leader(), victim);
    simulated_start(&simulated, intact);
    simulated_await_repair(&simulated, victim);
    /* The repaired replica takes part in elections again. */
    simulated_kill(&simulated, simulated_leader(&simulated));
    simulated_settle(&simulated);
}

/* The mark outlasts the loss if a read error was transient, or if the leader stops just after it has refilled
 * the log. The two marked replicas must not elect the lagging one, so one of them has to campaign. */
TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_corrupt_replicas_whose_logs_reach_their_former_end_elect_a_leader)
{
    simulated_fill(&simulated);
    unsigned laggard = simulated_follower(&simulated);
    simulated_kill(&simulated, laggard);
    simulated_propose(&simulated, 5, 1000);
    sim_run_for(simulated.sim, 3000ull * MS);
    for (unsigned i = 0; i < NODES; i++) {
        if (i == laggard)
            continue;
        const struct log *log = raft_group_log(cluster->nodes[i].groups[0].group);
        journal_put_corrupt_with_end(cluster->nodes[i].journal, GROUP_ID, log_last_term(log),
                                     log_last_index(log));
    }
    sim_run_for(simulated.sim, 50ull * MS);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    assert_int_not_equal(await_leader(), laggard);
    simulated_propose(&simulated, 5, 1000);
    simulated_settle(&simulated);
}

TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_corrupt_replica_does_not_vote_if_its_former_log_end_is_unknown)
{
    simulated_fill(&simulated);
    unsigned victim = simulated_follower(&simulated), leader = simulated_leader(&simulated);
    simulated_kill_all(&simulated);
    cluster->corrupt_node_id = victim + 1;
    simulated_start_all_but(&simulated, leader);
    stays_without_leader();
    assert_true(simulated_is_corrupt(&simulated, victim));
    simulated_start(&simulated, leader);
    simulated_await_repair(&simulated, victim);
}

/* The journal is replaced with an old copy, so the replica does not know how it voted in recent terms. The
 * entries of those terms are truncated because of the corruption. The replica must still notice that the
 * journal is outdated, from the term at which its log ended before the truncation. */
TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_corrupt_replica_does_not_vote_if_its_journal_is_outdated)
{
    struct journal_group before;
    simulated_fill(&simulated);
    unsigned victim = simulated_follower(&simulated), first = simulated_leader(&simulated);
    journal_get(cluster->nodes[victim].journal, GROUP_ID, &before);
    simulated_kill(&simulated, first);
    simulated_propose(&simulated, 5, 1000);
    simulated_start(&simulated, first);
    simulated_settle(&simulated);
    sim_run_for(simulated.sim, 3000ull * MS);
    unsigned leader = simulated_leader(&simulated);
    if (leader == victim)
        victim = first;
    journal_put_hard_state(cluster->nodes[victim].journal, GROUP_ID, before.term, 0);
    sim_run_for(simulated.sim, 50ull * MS);
    simulated_kill_all(&simulated);
    simulated_corrupt(&simulated, victim, POSITION);
    simulated_start_all_but(&simulated, leader);
    stays_without_leader();
    simulated_start(&simulated, leader);
    simulated_await_repair(&simulated, victim);
}

struct transfer_test {
    unsigned to, victim;
    int status;
};

static void on_transferred(void *data, int status)
{
    ((struct transfer_test *)data)->status = status;
}

static bool leads(void *data)
{
    return simulated_has_leader(&simulated) &&
           simulated_leader(&simulated) == ((struct transfer_test *)data)->to;
}

static struct log *log_of(unsigned node)
{
    return raft_group_log(cluster->nodes[node].groups[0].group);
}

static bool has_first_entry_of_term(void *data)
{
    const struct transfer_test *h = data;
    return log_last_term(log_of(h->victim)) == log_last_term(log_of(h->to));
}

/* A follower first learns of a new term by receiving an entry of that term, and immediately loses power.
 * After the restart its journal must not look outdated, so the term must reach the journal before the entry
 * reaches the log. */
TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_power_loss_at_term_change_does_not_mark_replica_corrupt)
{
    enum { ROUNDS = 40, STEP_NS = 100000 };
    for (unsigned round = 0; round < ROUNDS; round++) {
        unsigned from = await_leader(), victim = simulated_follower(&simulated);
        struct transfer_test h = {.to = NODES - from - victim, .victim = victim};
        /* The victim receives no vote request. */
        sim_link_cut(simulated.hosts[h.to], simulated.hosts[victim]);
        raft_group_transfer(cluster->nodes[from].groups[0].group, h.to + 1, on_transferred, &h);
        assert_true(simulated_run_until(&simulated, 20000, leads, &h));
        sim_disk_latency(simulated.hosts[victim], MS / 10, 5 * MS);
        sim_link_reset(simulated.hosts[h.to], simulated.hosts[victim]);
        sim_link_heal(simulated.hosts[h.to], simulated.hosts[victim]);
        assert_true(simulated_run_until(&simulated, 20000, has_first_entry_of_term, &h));
        sim_run_for(simulated.sim, round * STEP_NS);
        simulated_crash(&simulated, victim);
        simulated_start(&simulated, victim);
        simulated_await_open(&simulated, victim);
        assert_false(simulated_is_corrupt(&simulated, victim));
        simulated_propose(&simulated, 1, 100);
        simulated_settle(&simulated);
    }
}

TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_two_corrupt_replicas_are_repaired)
{
    simulated_fill(&simulated);
    unsigned intact = simulated_follower(&simulated);
    simulated_kill_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        if (i != intact)
            simulated_corrupt(&simulated, i, POSITION + 1000 * i);
    simulated_start_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        simulated_await_repair(&simulated, i);
    simulated_kill(&simulated, intact);
    simulated_propose(&simulated, 50, 1000);
}

static bool has_asked_for_patch(void *data)
{
    return cluster->nodes[*(unsigned *)data].consensus->counts.catchup_bytes > 0 ||
           simulated_has_leader(&simulated);
}

/* Both corrupt replicas lose power while they are patched, at a different moment in each round. */
TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_repair_survives_power_loss)
{
    enum { ROUNDS = 6, STEP_NS = 800000 };
    for (unsigned round = 0; round < ROUNDS; round++) {
        simulated_fill(&simulated);
        unsigned intact = simulated_follower(&simulated);
        simulated_kill_all(&simulated);
        simulated_start(&simulated, intact);
        for (unsigned i = 0; i < NODES; i++) {
            if (i == intact)
                continue;
            sim_disk_latency(simulated.hosts[i], MS / 2, MS);
            simulated_corrupt(&simulated, i, POSITION + 1000 * i);
            simulated_start(&simulated, i);
            assert_true(simulated_run_until(&simulated, 5000, has_asked_for_patch, &i));
            sim_run_for(simulated.sim, round * STEP_NS);
            simulated_crash(&simulated, i);
        }
        simulated_start_all_but(&simulated, intact);
        for (unsigned i = 0; i < NODES; i++)
            simulated_await_repair(&simulated, i);
    }
}

/* The corrupt replica and one intact replica can elect a leader. The repair completes even if that leader is
 * restarted repeatedly. */
TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_repair_completes_despite_leader_restarts)
{
    simulated_fill(&simulated);
    unsigned victim = simulated_follower(&simulated), leader = simulated_leader(&simulated);
    simulated_kill_all(&simulated);
    simulated_corrupt(&simulated, victim, POSITION);
    simulated_start_all_but(&simulated, leader);
    for (int round = 0; round < 3; round++) {
        unsigned first = await_leader();
        if (simulated_is_corrupt(&simulated, victim))
            assert_true(first != victim);
        if (first == victim)
            break;
        simulated_kill(&simulated, first);
        simulated_start(&simulated, first);
    }
    assert_true(simulated_run_until(&simulated, 20000, is_led_and_repaired, &victim));
    simulated_start(&simulated, leader);
    simulated_settle(&simulated);
}

/* ---- restarting from the leader's first entry ---- */

static void trim_all(void)
{
    for (unsigned i = 0; i < NODES; i++)
        if (cluster->nodes[i].up)
            raft_group_trim(cluster->nodes[i].groups[0].group, INT64_MAX);
}

static bool is_corrupt(void *data)
{
    unsigned node = *(unsigned *)data;
    return node_is_open(&cluster->nodes[node]) && simulated_is_corrupt(&simulated, node);
}

/* Deletes the entries that a follower needs next, and waits until it has discarded its log. Returns the
 * follower. */
static unsigned begin_to_start_over(void)
{
    simulated_fill(&simulated);
    unsigned victim = simulated_follower(&simulated);
    simulated_kill(&simulated, victim);
    for (int i = 0; i < 4; i++)
        simulated_propose(&simulated, 30, 20000);
    sim_run_for(simulated.sim, 3000ull * MS); /* Snapshots are written to the journal lazily. */
    simulated_propose(&simulated, 1, 100);
    trim_all();
    simulated_start(&simulated, victim);
    assert_true(simulated_run_until(&simulated, 20000, is_corrupt, &victim));
    return victim;
}

TEST(test_replica_that_discarded_its_log_still_votes)
{
    unsigned victim = begin_to_start_over();
    unsigned leader = simulated_leader(&simulated), other = NODES - victim - leader;
    sim_run_for(simulated.sim, 5ull * MS);
    simulated_kill(&simulated, leader);
    simulated_kill(&simulated, victim);
    simulated_start(&simulated, victim);
    simulated_await_open(&simulated, victim);
    assert_true(end_is_known(victim)); /* The end position has survived the restart. */
    assert_int_equal(await_leader(), other);
    assert_true(simulated_run_until(&simulated, 20000, is_led_and_repaired, &victim));
    simulated_propose(&simulated, 20, 1000);
    simulated_start(&simulated, leader);
    simulated_settle(&simulated);
}

/* One replica has discarded its log and another one is corrupt, but no data is lost. */
TEST(test_intact_replica_is_elected_when_other_logs_are_discarded_or_corrupt)
{
    unsigned victim = begin_to_start_over();
    unsigned leader = simulated_leader(&simulated);
    sim_run_for(simulated.sim, 5ull * MS);
    simulated_kill_all(&simulated);
    simulated_corrupt(&simulated, leader, POSITION);
    simulated_start_all(&simulated);
    assert_int_not_equal(await_leader(), victim);
    simulated_await_repair(&simulated, leader);
    simulated_await_repair(&simulated, victim);
}

/* A wiped replica has no stored term. It must not conclude from this that it is up to date. */
TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_wiped_replica_waits_for_intact_leader)
{
    unsigned laggard = simulated_follower(&simulated), intact = simulated_leader(&simulated);
    unsigned wiped = NODES - laggard - intact;
    simulated_kill(&simulated, laggard);
    simulated_propose(&simulated, 50, 100);
    simulated_kill_all(&simulated);
    simulated_wipe(&simulated, wiped);
    cluster->corrupt_node_id = wiped + 1;
    simulated_start(&simulated, wiped);
    simulated_start(&simulated, laggard);
    stays_without_leader();
    assert_true(simulated_is_corrupt(&simulated, wiped));
    simulated_start(&simulated, intact);
    simulated_await_repair(&simulated, wiped);
}

TEST_WITH_AND_WITHOUT_SNAPSHOTS(test_failing_disk_stops_only_its_replica)
{
    simulated_propose(&simulated, 50, 1000);
    unsigned leader = simulated_leader(&simulated);
    struct test_group *t = &cluster->nodes[leader].groups[0];
    sim_disk_fail_writes(simulated.hosts[leader], 1000000);
    for (int i = 0; i < 2000 && !t->failed; i++) {
        if (raft_group_is_ready_leader(t->group))
            cluster_propose(cluster, &cluster->nodes[leader], 0, 100);
        sim_run_for(simulated.sim, MS);
    }
    assert_true(t->failed);
    assert_int_equal(raft_group_role(t->group), RAFT_GROUP_FAILED);
    uint64_t acked = cluster->acked;
    simulated_propose(&simulated, 50, 100);
    assert_true(cluster->acked >= acked + 50);
    assert_true(cluster_leader(cluster, 0)->id != leader + 1);
}
