/* Tests of the limit on the entries that all Raft groups of a node keep in memory, on simulated hosts. */
#include "node/consensus/libraft_entry_memory.h"
#include "node/consensus/libraft_instance.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, GROUPS = 12, OWN_BYTES = 256 << 10, TOTAL_BYTES = 2 << 20, PAYLOAD = 4000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

/* Once more than half of the node's limit is in use, each Raft group's budget is an equal share of the other
 * half, however much the other groups use. */
TEST_WITH(test_groups_get_equal_memory_budgets_once_half_of_total_is_used, NULL, NULL)
{
    struct consensus consensus;
    struct raft_group group = {.entry_memory_bytes = OWN_BYTES};
    struct libraft groups[GROUPS];
    memset(&consensus, 0, sizeof consensus);
    memset(groups, 0, sizeof groups);
    consensus.options.entry_memory_total_bytes = TOTAL_BYTES;
    for (unsigned i = 0; i < GROUPS; i++) {
        groups[i].consensus = &consensus;
        groups[i].group = &group;
        id_map_add(&consensus.groups_by_id, i + 1, &group);
    }
    for (unsigned i = 0; i < 4; i++) {
        entry_memory_add(&groups[i], OWN_BYTES);
        assert_int_equal(entry_memory_budget(&groups[i]), OWN_BYTES);
    }
    entry_memory_add(&groups[4], 1);
    assert_int_equal(entry_memory_budget(&groups[5]), TOTAL_BYTES / 2 / GROUPS);
    assert_int_equal(entry_memory_budget(&groups[0]), TOTAL_BYTES / 2 / GROUPS);
    entry_memory_set(&groups[0], OWN_BYTES / 2);
    assert_int_equal(entry_memory_budget(&groups[0]), OWN_BYTES);
    assert_int_equal(consensus.entry_bytes, 3 * OWN_BYTES + OWN_BYTES / 2 + 1);
    /* The budget has a minimum, so that not every entry triggers a snapshot. */
    consensus.options.entry_memory_total_bytes = 1;
    assert_int_equal(entry_memory_budget(&groups[0]), 4 << 10);
    id_map_close(&consensus.groups_by_id);
}

/* A large snapshot postpones the next one, also if the node is short of memory. */
TEST_WITH(test_large_snapshot_postpones_next_snapshot, NULL, NULL)
{
    struct consensus consensus;
    struct raft_group owner = {.entry_memory_bytes = OWN_BYTES};
    struct libraft group;
    memset(&consensus, 0, sizeof consensus);
    memset(&group, 0, sizeof group);
    consensus.options.entry_memory_total_bytes = TOTAL_BYTES;
    group.consensus = &consensus;
    group.group = &owner;
    group.applied_bytes = OWN_BYTES / 2;
    assert_false(entry_memory_needs_snapshot(&group));
    group.applied_bytes++;
    assert_true(entry_memory_needs_snapshot(&group));
    group.snapshot_bytes = OWN_BYTES;
    assert_false(entry_memory_needs_snapshot(&group));
    consensus.entry_bytes = TOTAL_BYTES / 2 + 1;
    consensus.groups_by_id.count = 1000;
    group.applied_bytes = 4 * OWN_BYTES;
    assert_false(entry_memory_needs_snapshot(&group));
    group.snapshot_bytes--;
    assert_true(entry_memory_needs_snapshot(&group));
    group.snapshot_bytes = 100 * OWN_BYTES;
    group.applied_bytes = 4 * OWN_BYTES;
    assert_false(entry_memory_needs_snapshot(&group));
    group.applied_bytes++;
    assert_false(entry_memory_needs_snapshot(&group));
    group.applied_bytes = group.snapshot_bytes + 1;
    assert_true(entry_memory_needs_snapshot(&group));
}

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, GROUPS);
    cluster->entry_memory_bytes = OWN_BYTES;
    cluster->entry_memory_total_bytes = TOTAL_BYTES;
    simulated_bring_up(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static uint64_t max_entry_bytes(void)
{
    uint64_t peak_bytes = 0;
    for (unsigned i = 0; i < NODES; i++) {
        uint64_t bytes = cluster->nodes[i].consensus->entry_bytes;
        peak_bytes = bytes > peak_bytes ? bytes : peak_bytes;
    }
    return peak_bytes;
}

static uint64_t load_all(unsigned rounds)
{
    uint64_t peak_bytes = 0;
    for (unsigned i = 0; i < rounds; i++) {
        for (unsigned group = 0; group < GROUPS; group++) {
            struct test_node *leader = cluster_leader(cluster, group);
            if (leader)
                cluster_propose(cluster, leader, group, PAYLOAD);
        }
        sim_run_for(simulated.sim, MS);
        peak_bytes = max_entry_bytes() > peak_bytes ? max_entry_bytes() : peak_bytes;
    }
    return peak_bytes;
}

static uint64_t applied_bytes_in_memory(const struct raft_group *g)
{
    uint64_t bytes = 0;
    for (uint64_t index = libraft_applied_index(g->libraft); index > libraft_compacted_index(g->libraft);
         index--)
        bytes += entry_size(instance_entry(g->libraft, index));
    return bytes;
}

/* libraft keeps one entry after a snapshot, however large it is. */
TEST(test_batches_larger_than_budget_are_released_after_commit)
{
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned group = 0; group < GROUPS; group++)
            cluster_propose(cluster, cluster_leader(cluster, group), group, OWN_BYTES);
        sim_run_for(simulated.sim, 1000ull * MS);
        simulated_settle(&simulated);
        assert_int_equal(cluster->acked, (round + 1) * GROUPS);
        for (unsigned i = 0; i < NODES; i++)
            for (unsigned group = 0; group < GROUPS; group++)
                assert_in_range(applied_bytes_in_memory(cluster->nodes[i].groups[group].group), 0,
                                BATCH_HEADER_SIZE);
    }
}

/* These batches fit a Raft group's own budget but not its share, and the node alternates between the two. */
TEST(test_entries_in_memory_are_counted_while_budget_alternates)
{
    for (unsigned i = 0; i < 5 * GROUPS; i++) {
        cluster_propose(cluster, cluster_leader(cluster, i % GROUPS), i % GROUPS, OWN_BYTES * 2 / 5);
        sim_run_for(simulated.sim, 300ull * MS);
        for (unsigned group = 0; group < GROUPS; group++) {
            const struct raft_group *g = cluster->nodes[0].groups[group].group;
            assert_in_range(applied_bytes_in_memory(g), 0, g->libraft->entry_bytes + PAYLOAD);
        }
    }
}

TEST(test_entry_memory_stays_within_node_limit_under_load)
{
    uint64_t peak_bytes = load_all(300);
    assert_true(peak_bytes > TOTAL_BYTES / 2);
    assert_true(peak_bytes <= TOTAL_BYTES);
    /* The counter matches the entries that are really in memory. */
    simulated_settle(&simulated);
    for (unsigned i = 0; i < NODES; i++) {
        uint64_t sum = 0;
        for (unsigned group = 0; group < GROUPS; group++)
            sum += applied_bytes_in_memory(cluster->nodes[i].groups[group].group);
        assert_in_range(cluster->nodes[i].consensus->entry_bytes, sum - sum / 10, sum + sum / 10);
    }
}

/* Entries that are loaded at startup count towards the limit too. */
TEST(test_entry_memory_stays_within_node_limit_after_restart)
{
    load_all(300);
    simulated_settle(&simulated);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    simulated_settle(&simulated);
    assert_in_range(max_entry_bytes(), 1, TOTAL_BYTES);
    assert_true(load_all(300) <= TOTAL_BYTES);
}

/* ---- expiry ---- */

enum { SMALL_PAYLOAD = 1000 };

/* The limits are never reached, so only expiry frees entries. */
static int set_up_roomy(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, GROUPS);
    cluster->entry_memory_bytes = 1 << 20;
    simulated_bring_up(&simulated);
    return 0;
}

static uint64_t sweep_ms(void)
{
    return 2 * cluster->nodes[0].consensus->options.election_timeout_ms;
}

/* Returns the bytes that a node has applied per sweep. */
static uint64_t load_steadily(unsigned sweeps)
{
    const uint64_t rounds = 60;
    for (unsigned i = 0; i < sweeps * rounds; i++) {
        for (unsigned group = 0; group < GROUPS; group++)
            if (cluster_leader(cluster, group))
                cluster_propose(cluster, cluster_leader(cluster, group), group, SMALL_PAYLOAD);
        sim_run_for(simulated.sim, sweep_ms() * MS / rounds);
    }
    return rounds * GROUPS * entry_memory_cost(SMALL_PAYLOAD + BATCH_HEADER_SIZE);
}

static uint64_t catchups(void)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < NODES; i++)
        count += cluster->nodes[i].consensus->counts.catchups_done;
    return count;
}

TEST_WITH(test_entries_that_all_followers_have_expire_under_load, set_up_roomy, simulated_tear_down)
{
    uint64_t bytes_per_sweep = load_steadily(6);
    assert_in_range(max_entry_bytes(), bytes_per_sweep / 2, bytes_per_sweep * 5 / 2);
    assert_int_equal(catchups(), 0);
}

TEST_WITH(test_idle_groups_free_their_entries_without_appending_and_resume, set_up_roomy, simulated_tear_down)
{
    load_steadily(2);
    simulated_settle(&simulated);
    uint64_t last_index = libraft_last_index(cluster->nodes[0].groups[0].group->libraft);
    assert_true(max_entry_bytes() > cluster->entry_memory_bytes);
    sim_run_for(simulated.sim, (6 * sweep_ms() + 2000) * MS); /* The journal flushes lazily. */
    for (unsigned i = 0; i < NODES; i++) {
        const struct raft_group *g = cluster->nodes[i].groups[0].group;
        assert_int_equal(cluster->nodes[i].consensus->entry_bytes, 0);
        assert_int_equal(applied_bytes_in_memory(g), BATCH_HEADER_SIZE);
        assert_int_equal(libraft_last_index(g->libraft), last_index);
        assert_int_equal(libraft_durable_snapshot_index(g->libraft), last_index);
    }
    load_steadily(2);
    simulated_settle(&simulated);
    sim_run_for(simulated.sim, 6 * sweep_ms() * MS);
    assert_int_equal(cluster->lost + cluster->rejected + catchups(), 0);
    /* An election, and a start from these snapshots, work as after any other. */
    unsigned leader = simulated_leader(&simulated);
    simulated_crash(&simulated, leader);
    simulated_start(&simulated, leader);
    simulated_settle(&simulated);
    simulated_propose(&simulated, 10, SMALL_PAYLOAD);
    simulated_settle(&simulated);
}

TEST_WITH(test_leader_keeps_the_entries_that_a_stopped_follower_lacks, set_up_roomy, simulated_tear_down)
{
    unsigned follower = simulated_follower(&simulated), leader = simulated_leader(&simulated);
    const struct libraft *lr = cluster->nodes[leader].groups[0].group->libraft;
    uint64_t last_index = libraft_last_index(lr);
    simulated_kill(&simulated, follower);
    load_steadily(5);
    sim_run_for(simulated.sim, 6 * sweep_ms() * MS);
    assert_true(libraft_last_index(lr) > last_index + 200);
    assert_true(libraft_compacted_index(lr) < last_index);
}

/* On a slow disk, a trickle of entries keeps one in flight, and takes long to fill the budget. */
TEST_WITH(test_group_that_is_never_idle_takes_a_requested_snapshot, set_up_roomy, simulated_tear_down)
{
    struct test_node *leader = &cluster->nodes[simulated_leader(&simulated)];
    struct raft_group *g = leader->groups[0].group;
    simulated_propose(&simulated, 1, SMALL_PAYLOAD);
    simulated_settle(&simulated);
    const uint64_t index = raft_group_applied_index(g);
    assert_true(raft_group_snapshot_index(g) < index);

    bool is_secured = false;
    for (unsigned polls = 0; polls < 5 && !is_secured; polls++) {
        cluster_propose(cluster, leader, 0, SMALL_PAYLOAD);
        sim_run_for(simulated.sim, 1);
        is_secured = raft_group_secure_snapshot(g, index);
        sim_run_for(simulated.sim, 50 * MS);
    }
    assert_true(is_secured);
}

/* The first entry counts as stored before it is durable. If a power loss took it and left a snapshot of it,
 * the replica would be corrupt. */
TEST_WITH(test_group_without_a_first_leader_takes_no_snapshot, NULL, simulated_tear_down)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, GROUPS);
    cluster->entry_memory_bytes = 1024;
    simulated_start(&simulated, 0);
    sim_run_for(simulated.sim, 100 * MS);
    sim_run_for(simulated.sim, 8 * sweep_ms() * MS);
    const struct libraft *lr = cluster->nodes[0].groups[0].group->libraft;
    assert_int_equal(libraft_last_index(lr), 1);
    assert_int_equal(lr->snapshot_index, 0);
}
