/* Tests of the limit on the entries that all Raft groups of a node keep in memory, on simulated hosts. */
#include "node/consensus/libraft/entry_memory.h"
#include "node/consensus/libraft/instance.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

enum { NODES = 3, GROUPS = 12, OWN_BYTES = 256 << 10, TOTAL_BYTES = 2 << 20, PAYLOAD = 4000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

/* Once more than half of the node's limit is in use, each Raft group's budget is an equal share of the other
 * half, however much the other groups use. */
static void test_groups_get_equal_memory_budgets_once_half_of_total_is_used(void **state)
{
    struct consensus consensus;
    struct raft_group group = {.entry_memory_bytes = OWN_BYTES};
    struct libraft groups[GROUPS];
    (void)state;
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
static void test_large_snapshot_postpones_next_snapshot(void **state)
{
    struct consensus consensus;
    struct raft_group owner = {.entry_memory_bytes = OWN_BYTES};
    struct libraft group;
    (void)state;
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
static void test_batches_larger_than_budget_are_released_after_commit(void **state)
{
    (void)state;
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
static void test_entries_in_memory_are_counted_while_budget_alternates(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 5 * GROUPS; i++) {
        cluster_propose(cluster, cluster_leader(cluster, i % GROUPS), i % GROUPS, OWN_BYTES * 2 / 5);
        sim_run_for(simulated.sim, 300ull * MS);
        for (unsigned group = 0; group < GROUPS; group++) {
            const struct raft_group *g = cluster->nodes[0].groups[group].group;
            assert_in_range(applied_bytes_in_memory(g), 0, g->libraft->entry_bytes + PAYLOAD);
        }
    }
}

static void test_entry_memory_stays_within_node_limit_under_load(void **state)
{
    (void)state;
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
static void test_entry_memory_stays_within_node_limit_after_restart(void **state)
{
    (void)state;
    load_all(300);
    simulated_settle(&simulated);
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    simulated_settle(&simulated);
    assert_in_range(max_entry_bytes(), 1, TOTAL_BYTES);
    assert_true(load_all(300) <= TOTAL_BYTES);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, simulated_tear_down)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_groups_get_equal_memory_budgets_once_half_of_total_is_used),
        cmocka_unit_test(test_large_snapshot_postpones_next_snapshot),
        TEST(test_batches_larger_than_budget_are_released_after_commit),
        TEST(test_entries_in_memory_are_counted_while_budget_alternates),
        TEST(test_entry_memory_stays_within_node_limit_under_load),
        TEST(test_entry_memory_stays_within_node_limit_after_restart),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
