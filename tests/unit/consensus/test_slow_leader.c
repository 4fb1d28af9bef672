/* A leader's disk is stalled. Entries that the followers have stored are committed, and stay committed if the
 * leader loses power before it has stored them. These tests use simulated disks. */
#include "helper_simulated.h"
#include "node/consensus/consensus_internal.h"

#include "tests/runner/c_test.h"

enum {
    NODES = 3,
    FAST_NS = MS / 10,
    PAYLOAD = 100,
    LARGE = 1000 * 1000,
    SNAPSHOTS_BYTES = 4096,
    ANOTHER_GROUP = 99
};

static const uint64_t stalled_ns = 500ull * MS;
static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static struct test_node *leader;

static void slow_down(void)
{
    leader = cluster_leader(cluster, 0);
    for (unsigned i = 0; i < NODES; i++) {
        uint64_t sync_ns = &cluster->nodes[i] == leader ? stalled_ns : FAST_NS;
        sim_disk_latency(simulated.hosts[i], sync_ns, sync_ns);
    }
}

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = SNAPSHOTS_BYTES;
    simulated_bring_up(&simulated);
    slow_down();
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static void propose_for(unsigned ms, size_t payload)
{
    for (unsigned i = 0; i < ms; i++) {
        assert_true(cluster_propose(cluster, leader, 0, payload));
        sim_run_for(simulated.sim, MS);
    }
}

/* Makes the disk fast again, and waits for the slow syncs that have already started. */
static void recover(void)
{
    sim_disk_latency(simulated.hosts[leader->id - 1], FAST_NS, FAST_NS);
    sim_run_for(simulated.sim, 20 * stalled_ns);
}

TEST(test_commit_does_not_wait_for_stalled_leader_disk)
{
    uint64_t before = cluster->acked;
    propose_for(100, PAYLOAD);
    assert_in_range(cluster->acked - before, 98, 100);
    assert_int_equal(cluster_leader(cluster, 0)->id, leader->id);
}

static bool journal_has(void *sequence)
{
    return journal_durable(leader->journal) >= *(uint64_t *)sequence;
}

static bool is_open(void *data)
{
    (void)data;
    return node_is_open(leader);
}

static void lose_power(void)
{
    uint64_t before = cluster->acked;
    /* This triggers a snapshot, which must not become durable before the entries. */
    propose_for(100, PAYLOAD);
    assert_in_range(cluster->acked - before, 98, 100);
    uint64_t sequence = journal_put_durable_index(leader->journal, ANOTHER_GROUP, 1);
    assert_true(simulated_run_until(&simulated, 5000, journal_has, &sequence));
    simulated_crash(&simulated, leader->id - 1);
    simulated_start(&simulated, leader->id - 1);
    assert_true(simulated_run_until(&simulated, 5000, is_open, NULL));
    assert_false(simulated_is_corrupt(&simulated, leader->id - 1));
    recover();
    simulated_settle(&simulated); /* The oracle compares the applied entries of all nodes. */
}

TEST(test_power_loss_of_slow_leader_keeps_committed_entries)
{
    /* A random part of the unsynced writes survives each power loss. */
    for (unsigned i = 0; i < 10; i++) {
        lose_power();
        slow_down();
    }
}

/* Committed entries that are not on the leader's disk stay in its memory, so their size is limited. */
TEST(test_leader_limits_committed_bytes_that_are_not_on_its_disk)
{
    uint64_t before = cluster->acked;
    for (unsigned i = 0; i < 100; i++) {
        /* The proposal is rejected if too much is in flight. */
        (void)cluster_propose(cluster, leader, 0, LARGE);
        sim_run_for(simulated.sim, MS);
        assert_true(leader->consensus->ahead_bytes <= 16 << 20);
    }
    assert_in_range((cluster->acked - before) * LARGE, 8 << 20, 16 << 20);
    recover();
    simulated_settle(&simulated);
    assert_int_equal(leader->consensus->ahead_bytes, 0);
}

/* With one follower down, a majority needs the leader's disk too. */
TEST(test_commit_waits_for_leader_disk_when_one_follower_is_down)
{
    uint64_t before = cluster->acked;
    simulated_kill(&simulated, leader->id % NODES);
    propose_for(20, PAYLOAD);
    assert_int_equal(cluster->acked, before);
    simulated_start(&simulated, leader->id % NODES);
    recover();
    simulated_settle(&simulated);
}
