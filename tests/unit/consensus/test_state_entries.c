/* Tests state entries on simulated nodes. The cluster's oracle checks that all replicas apply the same ones.
 */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, SEGMENT = 64 * 1024, BATCH = 1000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static unsigned pending;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = SEGMENT;
    cluster->segment_bytes = SEGMENT;
    simulated_bring_up(&simulated);
    simulated_settle(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static struct raft_group *leader(void)
{
    return cluster_leader(cluster, 0)->groups[0].group;
}

static void on_completed(struct proposal *p, int status)
{
    assert_int_equal(status, 0);
    pending--;
    free(p);
}

static void propose_state(size_t size)
{
    unsigned char *entry = memory_zalloc(size);
    store_be64(entry, ++cluster->next_id);
    assert_int_equal(
        raft_group_propose_state(leader(), memory_zalloc(sizeof(struct proposal)), entry, size, on_completed),
        0);
    pending++;
    free(entry);
}

static bool nothing_pending(void *data)
{
    (void)data;
    return pending == 0;
}

static void commit_state(size_t size)
{
    propose_state(size);
    assert_true(simulated_run_until(&simulated, 5000, nothing_pending, NULL));
}

static void expect_all_applied(uint64_t index)
{
    simulated_settle(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        assert_int_equal(cluster->nodes[i].groups[0].applied, index);
}

TEST(test_state_entry_takes_no_offset_and_forces_no_snapshot)
{
    simulated_propose(&simulated, 3, BATCH);
    commit_state(100);
    commit_state(5000);
    expect_all_applied(log_last_index(raft_group_log(leader())));
    assert_int_equal(log_end_offset(raft_group_log(leader())), 3);
    assert_int_equal(raft_group_snapshot_index(leader()), 0);
}

TEST(test_state_entries_survive_restart_and_catchup)
{
    unsigned away = cluster_leader(cluster, 0)->id % NODES;
    simulated_kill(&simulated, away);
    for (size_t i = 0; i < 10; i++) {
        simulated_propose(&simulated, 20, BATCH);
        commit_state(8 + i * 10000);
    }
    commit_state(8);
    uint64_t last = log_last_index(raft_group_log(leader()));
    simulated_start(&simulated, away);
    expect_all_applied(last);
    assert_true(cluster->nodes[away].groups[0].group->consensus->counts.catchup_bytes > 0);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    expect_all_applied(last);
}

static bool leader_is_trimmed(void *data)
{
    (void)data;
    raft_group_trim(leader(), 0);
    return log_size_bytes(raft_group_log(leader())) < BATCH;
}

/* The log then starts at a later index, but still at offset 0. */
TEST(test_log_of_only_state_entries_is_trimmed_and_still_serves_a_catchup)
{
    unsigned away = cluster_leader(cluster, 0)->id % NODES;
    simulated_kill(&simulated, away);
    for (int i = 0; i < 4; i++)
        commit_state(SEGMENT);
    assert_int_equal(raft_group_propose_command(leader(), memory_zalloc(sizeof(struct proposal)),
                                                BATCH_CONTROL_START, 0, on_completed),
                     0);
    pending++;
    assert_true(simulated_run_until(&simulated, 5000, leader_is_trimmed, NULL));
    simulated_start(&simulated, away);
    commit_state(8);
    uint64_t last = log_last_index(raft_group_log(leader()));
    expect_all_applied(last);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    expect_all_applied(last);
}

TEST(test_state_entry_passes_the_limit_on_bytes_in_flight)
{
    leader()->consensus->options.inflight_bytes = BATCH;
    assert_true(cluster_propose(cluster, cluster_leader(cluster, 0), 0, BATCH));
    assert_int_equal(raft_group_check_proposal(leader(), 1), ERR_OVERLOADED);
    commit_state(10 * BATCH);
}

static void add_state_entry(struct test_group *t)
{
    (void)t;
    propose_state(8);
}

TEST(test_proposal_before_the_append_shares_its_flush)
{
    struct test_node *node = cluster_leader(cluster, 0);
    uint64_t flushes = flusher_stats(node->flusher)->flushes;
    uint64_t last = log_last_index(raft_group_log(leader()));
    cluster->before_append = add_state_entry;
    simulated_propose(&simulated, 1, BATCH);
    expect_all_applied(last + 2);
    assert_int_equal(flusher_stats(node->flusher)->flushes, flushes + 1);
}
