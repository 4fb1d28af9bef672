/* A replica whose last write is invalid, or whose tail is lost, helps to elect no leader that may lack those
 * entries, until all other voters have reported. These tests use simulated disks. */
#include "node/consensus/raft_group_internal.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "node/storage/journal/journal_doubt.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, GROUP_ID = 1, PAYLOAD = 1000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static uint64_t record_index, record_term; /* Of the record of commit_and_kill. */

static void begin(void **state, unsigned nodes)
{
    *state = &simulated;
    record_index = record_term = 0;
    simulated_init(&simulated, nodes, 1);
    cluster->segment_bytes = 16 << 20;
    simulated_bring_up(&simulated);
    simulated_propose(&simulated, 5, PAYLOAD);
    sim_run_for(simulated.sim, 3000ull * MS);
}

static struct raft_group *group_of(unsigned node)
{
    return cluster->nodes[node].groups[0].group;
}

static bool leads_within(uint64_t ms)
{
    return simulated_run_until(&simulated, ms, simulated_has_leader, &simulated);
}

static bool leader_has_record(void)
{
    return libraft_term_at(group_of(simulated_leader(&simulated))->libraft, record_index) == record_term;
}

static void expect_recovery(void)
{
    assert_true(leads_within(10000));
    assert_true(leader_has_record());
    simulated_propose(&simulated, 2, PAYLOAD);
    simulated_settle(&simulated);
    for (unsigned i = 0; i < cluster->n; i++)
        assert_false(cluster->nodes[i].up && repair_is_pending(group_of(i)));
}

/* Commits a record, and kills the nodes before their journals know it. Returns a position inside it. */
static uint64_t commit_and_kill(void)
{
    uint64_t position = log_size_bytes(raft_group_log(group_of(simulated_leader(&simulated)))) + PAYLOAD / 2;
    assert_true(cluster_propose(cluster, cluster_leader(cluster, 0), 0, PAYLOAD));
    sim_run_for(simulated.sim, 100ull * MS);
    assert_int_equal(cluster->acked, 6);
    record_index = cluster->committed;
    record_term = libraft_term(group_of(simulated_leader(&simulated))->libraft);
    for (unsigned i = 0; i < cluster->n; i++)
        if (cluster->nodes[i].up)
            simulated_kill(&simulated, i);
    return position;
}

struct roles {
    unsigned intact, victim, laggard;
};

/* Only `intact` keeps the last committed record. It stays down. */
static struct roles corrupt_last_write(void **state)
{
    begin(state, NODES);
    struct roles r = {simulated_leader(&simulated), simulated_follower(&simulated), 0};
    r.laggard = NODES - r.intact - r.victim;
    simulated_kill(&simulated, r.laggard);
    simulated_corrupt(&simulated, r.victim, commit_and_kill());
    simulated_start_all_but(&simulated, r.intact);
    return r;
}

TEST_FIXTURE(NULL, simulated_tear_down);

TEST(test_replica_in_doubt_waits_for_the_voter_that_may_have_the_entry)
{
    struct roles r = corrupt_last_write(state);
    assert_false(leads_within(3000));
    assert_false(simulated_is_corrupt(&simulated, r.victim));
    simulated_crash(&simulated, r.victim); /* The tail is cut by now. */
    simulated_start(&simulated, r.victim);
    assert_false(leads_within(3000));
    simulated_start(&simulated, r.intact);
    expect_recovery();
}

TEST(test_sabotage_elects_a_leader_without_the_entry)
{
    struct roles r = corrupt_last_write(state);
    cluster->nodes[r.victim].env->sabotage = SABOTAGE_DOUBT_IGNORED;
    assert_true(leads_within(3000));
    assert_false(leader_has_record());
}

TEST(test_forced_recovery_ends_the_wait)
{
    struct roles r = corrupt_last_write(state);
    assert_false(leads_within(1000));
    journal_put_mark(cluster->nodes[r.victim].journal, GROUP_ID, JOURNAL_MARK_RECOVER);
    sim_run_for(simulated.sim, 100ull * MS);
    simulated_kill(&simulated, r.victim);
    simulated_start(&simulated, r.victim);
    assert_true(leads_within(3000));
}

TEST(test_replica_in_doubt_elects_a_candidate_that_has_the_entry)
{
    begin(state, NODES);
    simulated_corrupt(&simulated, 0, commit_and_kill());
    simulated_start_all_but(&simulated, 2);
    expect_recovery();
}

/* With every size of a Raft group, only the last replica keeps the record. An only replica just continues. */
TEST(test_one_intact_copy_is_enough)
{
    for (unsigned nodes = 1; nodes <= MAX_NODES; nodes++) {
        if (nodes > 1)
            simulated_close(&simulated);
        begin(state, nodes);
        uint64_t position = commit_and_kill();
        for (unsigned i = 0; i + 1 < nodes; i++)
            simulated_corrupt(&simulated, i, position);
        if (nodes == 1)
            simulated_corrupt(&simulated, 0, position + PAYLOAD);
        simulated_start_all(&simulated);
        expect_recovery();
    }
}

static void mark_lost_tails(unsigned nodes)
{
    for (unsigned i = 0; i < nodes; i++)
        journal_put_lost_tail(cluster->nodes[i].journal, GROUP_ID);
    sim_run_for(simulated.sim, 100ull * MS);
}

/* The first `nodes` lose their tails. Node 2 keeps the record, and starts last. */
static void lose_tails(void **state, unsigned nodes)
{
    begin(state, NODES);
    mark_lost_tails(nodes);
    uint64_t position = commit_and_kill();
    simulated_corrupt(&simulated, 0, position);
    simulated_corrupt(&simulated, 1, position);
    simulated_start_all_but(&simulated, 2);
    assert_false(leads_within(3000));
    simulated_start(&simulated, 2);
}

TEST(test_lost_tails_of_a_majority_are_settled_once_all_have_reported)
{
    lose_tails(state, NODES - 1);
    expect_recovery();
    assert_int_equal(cluster->hole.first_index, 0);
}

TEST(test_lost_tails_on_all_nodes_wait_until_they_are_given_up)
{
    lose_tails(state, NODES);
    assert_false(leads_within(5000));
    assert_int_equal(cluster->hole.first_index, record_index + 1);
    assert_int_equal(cluster->hole.end_offset, -1);

    cluster->gives_up = true;
    sim_run_for(simulated.sim, 2000ull * MS);
    assert_true(cluster->nodes[2].groups[0].failed); /* It restarts with its remaining entries. */
    node_reopen_group(&cluster->nodes[2], 0);
    expect_recovery();
}

TEST(test_awaited_voter_is_named_only_while_a_majority_responds)
{
    struct roles r = corrupt_last_write(state);
    assert_false(leads_within(1000));
    assert_int_equal(raft_group_awaited_voter(group_of(r.victim)), r.intact + 1);
    assert_int_equal(raft_group_awaited_voter(group_of(r.laggard)), 0);

    simulated_kill(&simulated, r.laggard);
    simulated_kill(&simulated, r.victim);
    simulated_start(&simulated, r.victim);
    assert_false(leads_within(1000));
    assert_int_equal(raft_group_awaited_voter(group_of(r.victim)), 0);
}

TEST(test_synced_entry_without_a_copy_is_not_given_up)
{
    begin(state, NODES);
    uint64_t position = log_size_bytes(raft_group_log(group_of(0))) - PAYLOAD / 2;
    simulated_kill_all(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        simulated_corrupt(&simulated, i, position);
    simulated_start_all(&simulated);
    assert_false(leads_within(5000));
}

/* The leader stores many records. One follower is in doubt about the first, and the other gets none. */
TEST(test_hole_after_the_doubtful_entries_of_a_peer_is_no_loss)
{
    begin(state, NODES);
    const unsigned leader = simulated_leader(&simulated), doubter = simulated_follower(&simulated);
    const struct log *log = raft_group_log(group_of(leader));
    const uint64_t first_position = log_size_bytes(log) + PAYLOAD / 2;
    simulated_kill(&simulated, NODES - leader - doubter);
    simulated_propose(&simulated, 1, PAYLOAD);
    record_index = cluster->committed;
    record_term = libraft_term(group_of(leader)->libraft);
    simulated_kill(&simulated, doubter);

    uint64_t position = 0;
    for (unsigned i = 0; i < 40; i++) {
        position = i == 30 ? log_size_bytes(log) + PAYLOAD / 2 : position;
        assert_true(cluster_propose(cluster, cluster_leader(cluster, 0), 0, PAYLOAD));
        sim_run_for(simulated.sim, 2ull * MS);
    }
    sim_run_for(simulated.sim, 3000ull * MS);
    simulated_kill(&simulated, leader);

    simulated_corrupt(&simulated, doubter, first_position);
    simulated_corrupt(&simulated, leader, position);
    simulated_start_all(&simulated);
    expect_recovery();
    assert_int_equal(cluster->hole.first_index, 0);
}

/* Returns the number of power cuts of all nodes after which two of them do not elect a leader. */
static unsigned count_waits(unsigned cuts, uint64_t pause_ns)
{
    unsigned waits = 0;
    for (unsigned cut = 0; cut < cuts; cut++) {
        for (unsigned i = 0; i < 20; i++) {
            cluster_propose(cluster, cluster_leader(cluster, 0), 0, PAYLOAD);
            sim_run_for(simulated.sim, i < 19 ? pause_ns : pause_ns * cut / cuts);
        }
        for (unsigned i = 0; i < NODES; i++)
            simulated_crash(&simulated, i);
        simulated_start_all_but(&simulated, cut % NODES);
        waits += !leads_within(3000);
        simulated_start(&simulated, cut % NODES);
        simulated_await_open(&simulated, cut % NODES);
        for (unsigned i = 0; i < NODES; i++)
            assert_false(simulated_is_corrupt(&simulated, i));
        expect_recovery();
    }
    return waits;
}

TEST(test_power_cuts_need_no_operator_once_all_nodes_are_back)
{
    begin(state, NODES);
    assert_true(count_waits(24, MS / 10) > 0);
}
