/* A node may create a thousand replicas concurrently, so a new one must not sync the journal before its first
 * vote. These tests use simulated disks. */
#include "node/consensus/raft_group_internal.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3 };

static struct simulated simulated;
static struct test_node *const first = &simulated.cluster.nodes[0];

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    simulated_start(&simulated, 0);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static bool is_open(void *node)
{
    return node_is_open(node);
}

static bool journal_is_durable(void *data)
{
    const struct test_node *node = data;
    return journal_durable(node->journal) > 0;
}

/* No vote is cast in the bootstrap term, so the journal stores that term lazily. */
TEST(test_new_replica_opens_without_journal_sync)
{
    assert_true(simulated_run_until(&simulated, 500, is_open, first));
    assert_false(journal_is_durable(first));
    assert_true(simulated_run_until(&simulated, 2000, journal_is_durable, first));
}

/* If the power fails before the journal has stored the bootstrap term, the replica restarts without a term
 * and uses the bootstrap term again. */
TEST(test_new_replica_survives_power_loss_before_journal_sync)
{
    assert_true(simulated_run_until(&simulated, 500, is_open, first));
    assert_false(journal_is_durable(first));
    simulated_crash(&simulated, 0);
    simulated_start_all(&simulated);
    simulated_settle(&simulated);
    simulated_propose(&simulated, 10, 100);
    assert_false(simulated_is_corrupt(&simulated, 0));
}

/* The first start leaves the same files as a crash after the log's sync and before the journal's. */
TEST(test_new_replica_enters_its_first_term_after_a_crash_has_lost_it)
{
    enum { FIRST_TERM = 1000 };
    assert_true(simulated_run_until(&simulated, 500, is_open, first));
    assert_false(journal_is_durable(first));
    simulated_kill(&simulated, 0);

    simulated.cluster.first_term = FIRST_TERM;
    simulated_start(&simulated, 0);
    simulated_await_open(&simulated, 0);
    assert_int_equal(raft_group_term(first->groups[0].group), FIRST_TERM);
    simulated_start_all_but(&simulated, 0);
    simulated_settle(&simulated);
    simulated_propose(&simulated, 10, 100);
}

/* The third voter opens its replica only after the members have changed. It has lost nothing, so it may vote.
 */
TEST(test_late_initial_voter_helps_to_elect_a_leader)
{
    simulated.cluster.late_node_id = 3;
    simulated_start(&simulated, 2);
    simulated_settle(&simulated);
    simulated_propose(&simulated, 10, 100);
    assert_false(simulated_is_corrupt(&simulated, 2));
}

TEST(test_late_initial_voter_votes_after_losing_a_leader_that_sent_no_entry)
{
    struct test_node *late = &simulated.cluster.nodes[2];
    struct message heartbeat = {.type = MESSAGE_APPEND_ENTRIES, .peer = 2, .raft_group_id = 1, .term = 2};
    simulated.cluster.late_node_id = 3;
    simulated_crash(&simulated, 0);
    simulated_start(&simulated, 2);
    assert_true(simulated_run_until(&simulated, 500, is_open, late));
    raft_inbox_receive(late->groups[0].group, &heartbeat);
    assert_int_equal(libraft_leader(late->groups[0].group->libraft), 2);
    simulated_start(&simulated, 0);
    assert_true(simulated_run_until(&simulated, 10000, simulated_has_leader, &simulated));
}

TEST(test_late_initial_voter_stays_intact_if_it_restarts_after_a_term_change)
{
    struct test_node *late = &simulated.cluster.nodes[2];
    simulated.cluster.late_node_id = 3;
    simulated_crash(&simulated, 0);
    simulated_start(&simulated, 2);
    assert_true(simulated_run_until(&simulated, 500, is_open, late));
    uint64_t sequence = journal_put_hard_state(late->journal, 1, 2, 1);
    while (journal_durable(late->journal) < sequence)
        sim_run_for(simulated.sim, 1000000);
    simulated_crash(&simulated, 2);
    simulated_start(&simulated, 2);
    assert_true(simulated_run_until(&simulated, 500, is_open, late));
    assert_false(raft_group_is_damaged(late->groups[0].group));
}
