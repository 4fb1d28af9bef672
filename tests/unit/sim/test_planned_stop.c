/* Tests how long a producer waits for an acknowledgement while the leader's node stops gracefully. In virtual
 * time, the delay depends only on the disk syncs that are on the critical path. Also tests that the checkers
 * follow the time of such a node. */
#include "node/cluster/cluster.h"
#include "tests/sim/clients/producer.h"
#include "tests/sim/clocks/time_checks.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/sim/cluster_fixture.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { MS = FIXTURE_MS, SYNC_MS = 10, SLOW_SYNC_MS = 200 };

static struct cluster_fixture fixture;

/* ---- the producer's partition ---- */

struct leader_search {
    struct sim_node *leader;
    unsigned in_sync;
};

static void match_leader(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct leader_search *s = data;
    if (p == NULL || strcmp(partition_topic(p), "topic0") != 0 || partition_index(p) != 0 ||
        !raft_group_is_ready_leader(g))
        return;
    s->leader = n;
    s->in_sync = raft_group_in_sync_count(g);
}

static struct leader_search find_leader(struct cluster_fixture *g)
{
    struct leader_search s = {0};
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        if (cluster_node_is_up(&g->cluster.nodes[i]))
            cluster_each_group(&g->cluster.nodes[i], match_leader, &s);
    return s;
}

static bool is_settled(struct cluster_fixture *g)
{
    return find_leader(g).in_sync == FIXTURE_NODES;
}

static void begin(uint64_t seed)
{
    static const struct sim_producer_options options = {
        .acks = -1, .idempotent = true, .partitions = 1, .pause_ns = MS, .burst = 1, .value_bytes = 10};
    fixture_start(&fixture, seed, 0, 0);
    struct sim_host *host = sim_host_create(fixture.sim, "producer");
    producer_create(client_create(fixture.sim, host, FIXTURE_NODES, NULL), &fixture.history, &options);
}

static struct sim_node *settled_leader(void)
{
    assert_true(fixture_run_until(&fixture, 10000, is_settled));
    fixture_run(&fixture, 200);
    return find_leader(&fixture).leader;
}

static void set_sync_ms(struct sim_node *n, uint64_t ms)
{
    sim_disk_latency(n->host, ms * MS, ms * MS);
}

/* Stops the node gracefully. Returns the longest gap between acknowledgements until it is down, in
 * milliseconds. */
static unsigned stop(struct sim_node *n)
{
    unsigned longest_ms = 0, gap_ms = 0;
    uint64_t acked = fixture.history.acked;
    cluster_stop(n);
    for (unsigned ms = 0; n->node != NULL; ms++) {
        assert_true(ms < 5000);
        fixture_step(&fixture);
        gap_ms = fixture.history.acked == acked ? gap_ms + 1 : 0;
        longest_ms = gap_ms > longest_ms ? gap_ms : longest_ms;
        acked = fixture.history.acked;
    }
    return longest_ms;
}

/* ---- the tests ---- */

/* Checks that one slow follower does not delay the leadership transfer. The stopping node and the other
 * follower form a majority that can elect that follower and commit. */
static void check_with_one_slow_disk(uint64_t seed, unsigned which)
{
    begin(seed);
    struct sim_node *leader = settled_leader();
    set_sync_ms(&fixture.cluster.nodes[(leader->id - 1 + which) % FIXTURE_NODES], SLOW_SYNC_MS);
    fixture_run(&fixture, 20);
    assert_in_range(stop(leader), 0, 20);
    assert_non_null(find_leader(&fixture).leader);
}

TEST(test_graceful_stop_does_not_stall_producer_if_first_follower_is_slow)
{
    for (uint64_t seed = 1; seed <= 5; seed++)
        check_with_one_slow_disk(seed, 1);
}

TEST(test_graceful_stop_does_not_stall_producer_if_second_follower_is_slow)
{
    for (uint64_t seed = 1; seed <= 5; seed++)
        check_with_one_slow_disk(seed, 2);
}

/* The producer waits for four consecutive syncs: the candidate's vote, the voter's vote, the new leader's
 * first entry, and the producer's batch. It waits longer if other Raft groups hold elections at the same
 * time, which depends on the seed. */
TEST(test_graceful_stop_of_leader_delays_producer_by_four_syncs)
{
    unsigned shortest_ms = UINT32_MAX;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        begin(seed);
        for (unsigned i = 0; i < FIXTURE_NODES; i++)
            set_sync_ms(&fixture.cluster.nodes[i], SYNC_MS);
        unsigned ms = stop(settled_leader());
        shortest_ms = ms < shortest_ms ? ms : shortest_ms;
    }
    assert_in_range(shortest_ms, 0, 4 * SYNC_MS + SYNC_MS / 2);
}

/* It would pass the leadership on immediately, and such a sequence can strand a partition in librdkafka. */
TEST(test_stopping_node_receives_no_leadership)
{
    begin(1);
    struct sim_node *preferred = settled_leader();
    stop(preferred);
    preferred->restart_ns = 0;
    struct sim_node *leader = settled_leader();
    assert_ptr_not_equal(leader, preferred);
    rpc_announce_stop(preferred->node->rpc);
    fixture_run(&fixture, 5);
    assert_true(rpc_peer_status(leader->node->rpc, preferred->id).is_stopping);
    fixture_run(&fixture, 4000 + (unsigned)leader->config.leader_return_delay_ms);
    assert_ptr_equal(find_leader(&fixture).leader, leader);
    stop(leader);
    assert_non_null(find_leader(&fixture).leader);
    assert_ptr_not_equal(find_leader(&fixture).leader, preferred);
}

/* A stopping node still ends leases by its time, so the checkers of deadlines must know its error. */
TEST(test_time_checks_include_the_drift_of_a_stopping_node)
{
    struct time_checks checks;
    begin(1);
    struct sim_node *n = settled_leader();
    time_checks_init(&checks, &fixture.cluster, &fixture.history);
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        set_sync_ms(&fixture.cluster.nodes[i], SLOW_SYNC_MS);
    sim_host_drift(n->host, 100000);
    cluster_stop(n);
    int64_t ahead_ms = 0;
    while (ahead_ms < 10 || !n->has_run) {
        fixture_step(&fixture);
        time_checks_step(&checks);
        assert_true(n->node != NULL && n->node->cluster != NULL);
        ahead_ms = cluster_time_ms(n->node->cluster) - sim_wall_ms(fixture.sim);
    }
    assert_true(fixture.cluster.time_ahead_ms >= ahead_ms);
    assert_string_equal(fixture.history.violation, "");
}
