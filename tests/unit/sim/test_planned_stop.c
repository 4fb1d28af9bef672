/* How long a producer waits for its next acknowledgement when the leader's node is stopped as planned. On the
 * simulated clock that is a matter of who waits for whose disk, and how often. */
#include "ground.h"
#include "tests/sim/clients/producer.h"
#include "tests/sim/env/env_sim.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

enum { MS = GROUND_MS, SYNC_MS = 10, SLOW_SYNC_MS = 200 };

static struct ground ground;

/* ---- the partition that is written to ---- */

struct sought {
    struct sim_node *leader;
    unsigned in_sync;
};

static void look_for_leader(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct sought *s = data;
    if (p == NULL || strcmp(partition_topic(p), "topic0") != 0 || partition_index(p) != 0 ||
        !raft_group_is_ready_leader(g))
        return;
    s->leader = n;
    s->in_sync = raft_group_in_sync_count(g);
}

static struct sought seek(struct ground *g)
{
    struct sought s = {0};
    for (unsigned i = 0; i < GROUND_NODES; i++)
        if (cluster_node_works(&g->cluster.nodes[i]))
            cluster_each_group(&g->cluster.nodes[i], look_for_leader, &s);
    return s;
}

static bool is_settled(struct ground *g)
{
    return seek(g).in_sync == GROUND_NODES;
}

static void begin(uint64_t seed)
{
    static const struct sim_producer_options options = {
        .acks = -1, .idempotent = true, .partitions = 1, .pause_ns = MS, .burst = 1, .value_bytes = 10};
    ground_begin(&ground, seed, 0, 0);
    struct sim_host *host = sim_host_create(ground.sim, "producer");
    producer_create(client_create(ground.sim, host, GROUND_NODES, NULL), &ground.history, &options);
}

static struct sim_node *settled_leader(void)
{
    assert_true(ground_run_until(&ground, 10000, is_settled));
    ground_run(&ground, 200);
    return seek(&ground).leader;
}

static void set_sync_ms(struct sim_node *n, uint64_t ms)
{
    sim_disk_latency(n->host, ms * MS, ms * MS);
}

/* The longest time without an acknowledgement until the node is down. */
static unsigned stop(struct sim_node *n)
{
    unsigned longest_ms = 0, gap_ms = 0;
    uint64_t acked = ground.history.acked;
    cluster_stop(n);
    for (unsigned ms = 0; n->node != NULL; ms++) {
        assert_true(ms < 5000);
        ground_step(&ground);
        gap_ms = ground.history.acked == acked ? gap_ms + 1 : 0;
        longest_ms = gap_ms > longest_ms ? gap_ms : longest_ms;
        acked = ground.history.acked;
    }
    return longest_ms;
}

/* ---- the tests ---- */

/* Two nodes are quick, the one that stops and another: together they can elect that one and commit. */
static void check_with_one_slow_disk(uint64_t seed, unsigned which)
{
    begin(seed);
    struct sim_node *leader = settled_leader();
    set_sync_ms(&ground.cluster.nodes[(leader->id - 1 + which) % GROUND_NODES], SLOW_SYNC_MS);
    ground_run(&ground, 20);
    assert_in_range(stop(leader), 0, 20);
    assert_non_null(seek(&ground).leader);
}

static void test_the_next_nodes_disk_is_slow(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 5; seed++)
        check_with_one_slow_disk(seed, 1);
}

static void test_the_other_nodes_disk_is_slow(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 5; seed++)
        check_with_one_slow_disk(seed, 2);
}

/* The candidate's vote, the voter's, the new leader's first entry, the producer's: one after the other. */
static void test_it_takes_four_syncs(void **state)
{
    (void)state;
    begin(1);
    for (unsigned i = 0; i < GROUND_NODES; i++)
        set_sync_ms(&ground.cluster.nodes[i], SYNC_MS);
    unsigned shortest_ms = UINT32_MAX;
    for (unsigned i = 0; i < 5; i++) {
        unsigned ms = stop(settled_leader());
        shortest_ms = ms < shortest_ms ? ms : shortest_ms;
    }
    assert_in_range(shortest_ms, 0, 4 * SYNC_MS + SYNC_MS / 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_next_nodes_disk_is_slow),
        cmocka_unit_test(test_the_other_nodes_disk_is_slow),
        cmocka_unit_test(test_it_takes_four_syncs),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
