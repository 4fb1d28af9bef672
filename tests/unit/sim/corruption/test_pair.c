/* Tests that the nemesis (the fault injector) corrupts two of three replicas only while the third has all
 * entries, and that the cluster repairs them. */
#include "tests/sim/checkers/probe.h"
#include "tests/sim/env/env_sim.h"
#include "tests/sim/faults/nemesis_pair.h"
#include "tests/unit/sim/cluster_fixture.h"

#include "tests/runner/c_test.h"

static struct cluster_fixture fixture;
static unsigned seen_corrupt; /* Mask of the nodes that were seen with a corrupt replica. */

static void find_corrupt_replica(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)p;
    if (probe_is_corrupt(g))
        *(unsigned *)data |= 1u << (n->id - 1);
}

static unsigned corrupt_nodes(struct cluster_fixture *g)
{
    unsigned now = 0;
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        if (cluster_node_is_up(&g->cluster.nodes[i]))
            cluster_each_group(&g->cluster.nodes[i], find_corrupt_replica, &now);
    seen_corrupt |= now;
    return now;
}

static unsigned count_down(const struct cluster_fixture *g)
{
    unsigned down = 0;
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        down += g->cluster.nodes[i].node == NULL;
    return down;
}

static bool try_corrupt_pair(struct cluster_fixture *g)
{
    struct sim_node *first = &g->cluster.nodes[sim_random(g->sim, FIXTURE_NODES)];
    return cluster_node_is_up(first) && nemesis_corrupt_pair(&g->cluster, first);
}

static bool both_corruptions_detected(struct cluster_fixture *g)
{
    corrupt_nodes(g);
    return __builtin_popcount(seen_corrupt) == 2;
}

static bool is_repaired(struct cluster_fixture *g)
{
    return corrupt_nodes(g) == 0 && count_down(g) == 0;
}

/* No records are produced, so no segment is sealed. */
TEST(test_nemesis_does_not_corrupt_two_replicas_without_sealed_segment)
{
    fixture_start(&fixture, 5, 0, 0);
    fixture_run(&fixture, 200);
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        assert_false(nemesis_corrupt_pair(&fixture.cluster, &fixture.cluster.nodes[i]));
    assert_int_equal(count_down(&fixture), 0);
}

TEST(test_two_corrupt_replicas_are_repaired_from_the_third)
{
    fixture_start(&fixture, 5, 0, 0);
    fixture.workload.value_bytes = 4000; /* Large records fill segments quickly. */
    workload_start(&fixture.workload);
    assert_true(fixture_run_until(&fixture, 20000, try_corrupt_pair));
    assert_int_equal(counters_get(&fixture.counters, "pairs_corrupted"), 1);
    assert_int_equal(count_down(&fixture), 2);
    unsigned victims = 0;
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        victims |= (unsigned)(fixture.cluster.nodes[i].node == NULL) << i;
    seen_corrupt = 0;
    assert_true(fixture_run_until(&fixture, 10000, both_corruptions_detected));
    assert_int_equal(seen_corrupt, victims);
    /* The producers can be faster than a catch-up under the simulator's low throttle. */
    workload_end(&fixture.workload);
    assert_true(fixture_run_until(&fixture, 20000, is_repaired));
    assert_int_equal(seen_corrupt, victims);
    assert_string_equal(fixture.history.violation, "");
}

/* With one node down, the third replica might be incomplete. */
TEST(test_nemesis_does_not_corrupt_two_replicas_while_a_node_is_down)
{
    fixture_start(&fixture, 5, 0, 0);
    fixture.workload.value_bytes = 4000; /* Large records fill segments quickly. */
    workload_start(&fixture.workload);
    fixture_run(&fixture, 12000);
    cluster_kill(&fixture.cluster.nodes[2], 60000 * (uint64_t)FIXTURE_MS);
    for (unsigned ms = 0; ms < 1000; ms++) {
        fixture_step(&fixture);
        for (unsigned i = 0; i < 2; i++)
            assert_false(nemesis_corrupt_pair(&fixture.cluster, &fixture.cluster.nodes[i]));
    }
}
