/* Tests replica placement: balance, rack awareness and node capacities. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/base/prng.h"
#include "node/cluster/controller/placement.h"
#include "proto/error.h"
#include "tests/unit/seed.h"
#include <stdio.h>
#include <string.h>

enum { NODES_MAX = 12, PARTITIONS_MAX = 300 };

static struct prng prng;
static struct placement_node nodes[CLUSTER_HOSTS_MAX];
static struct partition_meta partitions[PARTITIONS_MAX];

static void make_nodes(unsigned count, unsigned racks)
{
    static const char *const names[] = {"a", "b", "c", "d", "e"};
    for (unsigned i = 0; i < count; i++) {
        nodes[i] = (struct placement_node){.id = 100 + i * 7, .rack = racks == 0 ? "" : names[i % racks]};
    }
}

static struct placement_node *node_by_id(uint32_t id)
{
    return &nodes[(id - 100) / 7];
}

static unsigned distinct_racks(const struct partition_meta *p)
{
    unsigned distinct = 0;
    for (unsigned i = 0; i < p->replica_count; i++) {
        bool seen = false;
        for (unsigned j = 0; j < i; j++) {
            seen = seen || strcmp(node_by_id(p->replicas[i])->rack, node_by_id(p->replicas[j])->rack) == 0;
        }
        distinct += seen ? 0 : 1;
    }
    return distinct;
}

static void assert_distinct_replicas(const struct partition_meta *p)
{
    for (unsigned i = 0; i < p->replica_count; i++) {
        for (unsigned j = 0; j < i; j++) {
            assert_int_not_equal(p->replicas[i], p->replicas[j]);
        }
    }
}

struct spread {
    unsigned replicas;
    unsigned leaders;
};

static struct spread spread_of(unsigned count)
{
    unsigned min[2] = {UINT32_MAX, UINT32_MAX};
    unsigned max[2] = {0, 0};
    for (unsigned i = 0; i < count; i++) {
        unsigned values[2] = {nodes[i].replicas, nodes[i].leaders};
        for (int k = 0; k < 2; k++) {
            min[k] = values[k] < min[k] ? values[k] : min[k];
            max[k] = values[k] > max[k] ? values[k] : max[k];
        }
    }
    return (struct spread){max[0] - min[0], max[1] - min[1]};
}

/* After each of several topics of random size, the replica counts of any two nodes differ by at most one. */
TEST(test_placement_balances_replicas_and_leaders)
{
    for (int round = 0; round < 300; round++) {
        unsigned count = 1 + (unsigned)prng_below(&prng, NODES_MAX);
        make_nodes(count, 0);
        for (int topic = 0; topic < 5; topic++) {
            unsigned most = count < PARTITION_REPLICAS_MAX ? count : PARTITION_REPLICAS_MAX;
            unsigned replicas = 1 + (unsigned)prng_below(&prng, most);
            uint32_t n = 1 + (uint32_t)prng_below(&prng, PARTITIONS_MAX);
            assert_int_equal(placement_assign(nodes, count, replicas, partitions, n), 0);
            for (uint32_t i = 0; i < n; i++) {
                assert_int_equal(partitions[i].replica_count, replicas);
                assert_distinct_replicas(&partitions[i]);
            }
            struct spread spread = spread_of(count);
            assert_true(spread.replicas <= 1);
            /* Replica sets are chosen before leaders, so the leader balance may be slightly off. */
            assert_true(spread.leaders <= (topic == 0 && replicas == count ? 1 : 4));
        }
    }
}

TEST(test_placement_uses_as_many_racks_as_possible)
{
    for (int round = 0; round < 300; round++) {
        unsigned racks = 1 + (unsigned)prng_below(&prng, 5);
        unsigned count = racks + (unsigned)prng_below(&prng, NODES_MAX - racks + 1);
        make_nodes(count, racks);
        unsigned most = count < PARTITION_REPLICAS_MAX ? count : PARTITION_REPLICAS_MAX;
        unsigned replicas = 1 + (unsigned)prng_below(&prng, most);
        assert_int_equal(placement_assign(nodes, count, replicas, partitions, 60), 0);
        for (uint32_t i = 0; i < 60; i++) {
            assert_distinct_replicas(&partitions[i]);
            assert_int_equal(distinct_racks(&partitions[i]), replicas < racks ? replicas : racks);
        }
    }
}

/* Returns the maximum number of partitions that fit. It always picks the nodes with the most free capacity,
 * which is optimal and serves as the reference. */
static uint32_t most_that_fit(unsigned count, unsigned replicas)
{
    unsigned free_replicas[NODES_MAX];
    for (unsigned i = 0; i < count; i++) {
        free_replicas[i] = nodes[i].capacity > nodes[i].replicas ? nodes[i].capacity - nodes[i].replicas : 0;
    }
    for (uint32_t placed = 0;; placed++) {
        bool is_taken[NODES_MAX] = {false};
        for (unsigned k = 0; k < replicas; k++) {
            unsigned best = count;
            for (unsigned i = 0; i < count; i++) {
                best = !is_taken[i] && (best == count || free_replicas[i] > free_replicas[best]) ? i : best;
            }
            if (free_replicas[best] == 0) {
                return placed;
            }
            free_replicas[best]--;
            is_taken[best] = true;
        }
    }
}

TEST(test_placement_fits_as_many_partitions_as_possible_on_unequal_nodes)
{
    for (int round = 0; round < 2000; round++) {
        unsigned count = 1 + (unsigned)prng_below(&prng, PARTITION_REPLICAS_MAX);
        unsigned replicas = 1 + (unsigned)prng_below(&prng, count);
        unsigned allowed[NODES_MAX];
        make_nodes(count, (unsigned)prng_below(&prng, 4));
        for (unsigned i = 0; i < count; i++) {
            nodes[i].capacity = 1 + (unsigned)prng_below(&prng, 40);
            nodes[i].replicas = (unsigned)prng_below(&prng, 10);
            nodes[i].reserve = prng_below(&prng, 5) == 0;
            allowed[i] = nodes[i].capacity > nodes[i].replicas ? nodes[i].capacity : nodes[i].replicas;
        }
        uint32_t most = most_that_fit(count, replicas);
        assert_int_equal(placement_count_fitting(nodes, count, replicas, PARTITIONS_MAX), most);
        assert_int_equal(placement_assign(nodes, count, replicas, partitions, most + 1),
                         ERR_INVALID_PARTITIONS);
        assert_int_equal(placement_assign(nodes, count, replicas, partitions, most), 0);
        for (uint32_t i = 0; i < most; i++) {
            assert_distinct_replicas(&partitions[i]);
        }
        for (unsigned i = 0; i < count; i++) {
            assert_true(nodes[i].replicas <= allowed[i]);
        }
    }
}

TEST(test_placement_prefers_least_loaded_node)
{
    make_nodes(4, 0);
    nodes[0].replicas = nodes[1].replicas = nodes[2].replicas = 30;
    nodes[0].leaders = nodes[1].leaders = nodes[2].leaders = 10;
    assert_int_equal(placement_assign(nodes, 4, 3, partitions, 10), 0);
    for (uint32_t i = 0; i < 10; i++) {
        assert_int_equal(partitions[i].replicas[0], nodes[3].id);
    }
}

/* If a node fails, its leaderships must move to all other nodes and not to a single neighbor. */
TEST(test_placement_spreads_failover_over_all_other_nodes)
{
    enum { COUNT = 5, PARTITIONS = 200 };
    make_nodes(COUNT, 0);
    assert_int_equal(placement_assign(nodes, COUNT, 3, partitions, PARTITIONS), 0);
    for (unsigned dead = 0; dead < COUNT; dead++) {
        unsigned successors[COUNT] = {0};
        for (uint32_t i = 0; i < PARTITIONS; i++) {
            if (partitions[i].replicas[0] == nodes[dead].id) {
                successors[(partitions[i].replicas[1] - 100) / 7]++;
            }
        }
        for (unsigned i = 0; i < COUNT; i++) {
            assert_true(i == dead || successors[i] > 0);
        }
    }
}

TEST(test_placement_uses_unavailable_nodes_last_and_not_as_leaders)
{
    make_nodes(3, 0);
    nodes[1].reserve = true;
    assert_int_equal(placement_assign(nodes, 3, 2, partitions, 20), 0);
    for (uint32_t i = 0; i < 20; i++) {
        assert_int_not_equal(partitions[i].replicas[0], nodes[1].id);
        assert_int_not_equal(partitions[i].replicas[1], nodes[1].id);
    }
    assert_int_equal(placement_assign(nodes, 3, 3, partitions, 20), 0);
    for (uint32_t i = 0; i < 20; i++) {
        assert_int_not_equal(partitions[i].replicas[0], nodes[1].id);
    }
}

TEST(test_placement_with_invalid_replication_factor_is_rejected)
{
    make_nodes(10, 0);
    assert_int_equal(placement_assign(nodes, 3, 0, partitions, 1), ERR_INVALID_REPLICATION);
    assert_int_equal(placement_assign(nodes, 3, 4, partitions, 1), ERR_INVALID_REPLICATION);
    assert_int_equal(placement_assign(nodes, 10, 8, partitions, 1), ERR_INVALID_REPLICATION);
}

/* Node 1 is not among the nodes, like a retired one. */
TEST(test_extension_prefers_new_rack_then_low_load_within_capacity)
{
    make_nodes(5, 2); /* The racks are a, b, a, b, a. */
    nodes[1].replicas = 9;
    nodes[2].replicas = 5;
    nodes[3].replicas = nodes[3].capacity = 1;
    struct node_set target = {{1, nodes[0].id}, 2};
    assert_true(placement_extend(nodes, 5, &target, 5));
    const uint32_t expected[] = {1, nodes[0].id, nodes[1].id, nodes[4].id, nodes[2].id};
    assert_memory_equal(target.ids, expected, sizeof expected);
    assert_false(placement_extend(nodes, 5, &target, 6));
}

TEST(test_placement_on_largest_cluster_is_even)
{
    make_nodes(CLUSTER_HOSTS_MAX, 0);
    assert_int_equal(placement_assign(nodes, CLUSTER_HOSTS_MAX, 3, partitions, 2 * CLUSTER_HOSTS_MAX), 0);
    for (unsigned i = 0; i < CLUSTER_HOSTS_MAX; i++) {
        assert_int_equal(nodes[i].replicas, 6);
        assert_in_range(nodes[i].leaders, 1, 3);
    }
}

int main(int argc, char **argv)
{
    prng_init(&prng, unit_seed());
    return test_main(argc, argv);
}
