/* Tests with three real nodes in one process, using loopback TCP and real files. */
#include "helper_cluster.h"
#include "node/env/linux/production.h"
#include "proto/frame.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { WAIT_MS = 20000 }; /* This is far longer than any step takes, even on a slow machine. */

/* The election timeout of tests that assume a stable leader, but also wait for this timeout. */
enum { STABLE_MS = 2500 };

static struct test_cluster cluster;
static struct env *env;

static bool is_down(struct test_cluster *c, void *data)
{
    struct test_node *node = data;
    (void)c;
    return !node->up;
}

static bool acked_enough(struct test_cluster *c, void *data)
{
    return c->acked >= *(uint64_t *)data;
}

static void start_all(void)
{
    for (unsigned i = 0; i < cluster.n; i++)
        node_start(&cluster.nodes[i]);
    assert_true(run_until(&cluster, all_open, NULL, WAIT_MS));
    assert_true(run_until(&cluster, has_leader, NULL, WAIT_MS));
}

static void stop(struct test_node *node, bool clean)
{
    node_stop(node, clean);
    assert_true(run_until(&cluster, is_down, node, WAIT_MS));
}

static int set_up(void **)
{
    env = env_uv_create(0);
    cluster_init(&cluster, 3, 1, env);
    return 0;
}

static int tear_down(void **)
{
    for (unsigned i = 0; i < cluster.n; i++)
        if (cluster.nodes[i].up)
            stop(&cluster.nodes[i], true);
    assert_string_equal(cluster.violation, "");
    cluster_close(&cluster);
    env_destroy(env);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Proposes to the current leader until `count` more records are acknowledged. */
static void propose_acked(uint64_t count, size_t payload)
{
    uint64_t target = cluster.acked + count;
    uint64_t deadline = env_clock_ns(env) + 20ull * 1000000000u;
    while (cluster.acked < target && env_clock_ns(env) < deadline) {
        struct test_node *leader = cluster_leader(&cluster, 0);
        for (int i = 0; leader && i < 16; i++)
            cluster_propose(&cluster, leader, 0, payload);
        run_for(&cluster, 1);
    }
    assert_true(cluster.acked >= target);
    run_until(&cluster, nothing_in_flight, NULL, WAIT_MS);
}

TEST(test_new_group_elects_preferred_leader_and_commits)
{
    cluster.election_timeout_ms = 5000; /* This prevents another election, even on a busy machine. */
    start_all();
    /* The preferred leader campaigned immediately. */
    assert_int_equal(cluster_leader(&cluster, 0)->id, 1);
    propose_acked(2000, 100);
    assert_true(run_until(&cluster, all_applied, NULL, WAIT_MS));
    assert_int_equal(cluster.lost, 0);
}

TEST(test_restarts_keep_committed_entries)
{
    start_all();
    for (int round = 0; round < 3; round++) {
        propose_acked(100, 100);
        struct test_node *node = &cluster.nodes[round];
        stop(node, round == 1);
        propose_acked(100, 100);
        node_start(node);
        assert_true(run_until(&cluster, all_open, NULL, WAIT_MS));
        assert_true(run_until(&cluster, all_applied, NULL, WAIT_MS));
    }
    uint64_t before = cluster.acked;
    for (unsigned i = 0; i < cluster.n; i++)
        stop(&cluster.nodes[i], false);
    start_all();
    propose_acked(10, 10);
    assert_true(run_until(&cluster, all_applied, NULL, WAIT_MS));
    assert_true(cluster.acked >= before + 10);
}

TEST(test_leader_stop_triggers_early_election)
{
    /* An election by timeout would miss the test's deadline. */
    cluster.election_timeout_ms = 2 * WAIT_MS;
    cluster.heartbeat_ms = 100;
    start_all();
    for (int round = 0; round < 2; round++) {
        propose_acked(50, 100);
        struct test_node *leader = cluster_leader(&cluster, 0);
        uint64_t began = env_clock_ns(env);
        stop(leader, false);
        assert_true(run_until(&cluster, has_leader, NULL, WAIT_MS));
        printf("failover after %.1f ms\n", (double)(env_clock_ns(env) - began) / 1e6);
        propose_acked(50, 100);
        node_start(leader);
        assert_true(run_until(&cluster, all_open, NULL, WAIT_MS));
        assert_true(run_until(&cluster, all_applied, NULL, WAIT_MS));
    }
}

static bool two_in_sync(struct test_cluster *c, void *data)
{
    (void)c;
    return raft_group_in_sync_count(data) == 2;
}

static bool three_in_sync(struct test_cluster *c, void *data)
{
    (void)c;
    return raft_group_in_sync_count(data) == 3;
}

TEST(test_dead_follower_is_not_in_sync)
{
    /* The long timeout ensures that the follower is not removed from the in-sync set merely because it is
     * silent. */
    cluster.election_timeout_ms = 2 * WAIT_MS;
    cluster.heartbeat_ms = 100;
    start_all();
    propose_acked(10, 100);
    struct test_node *leader = cluster_leader(&cluster, 0);
    unsigned follower = leader->id % 3;
    assert_true(run_until(&cluster, three_in_sync, leader->groups[0].group, WAIT_MS));
    stop(&cluster.nodes[follower], false);
    assert_true(run_until(&cluster, two_in_sync, leader->groups[0].group, WAIT_MS));
    assert_false(raft_group_replica_in_sync(leader->groups[0].group, cluster.nodes[follower].id));
    node_start(&cluster.nodes[follower]);
    assert_true(run_until(&cluster, all_open, NULL, WAIT_MS));
}

TEST(test_follower_catches_up_through_append_entries)
{
    start_all();
    propose_acked(10, 100);
    stop(&cluster.nodes[2], false);
    propose_acked(500, 1000);
    node_start(&cluster.nodes[2]);
    assert_true(run_until(&cluster, all_open, NULL, WAIT_MS));
    assert_true(run_until(&cluster, all_applied, NULL, WAIT_MS));
}

TEST(test_follower_catches_up_by_fetching_segment_files)
{
    cluster.entry_memory_bytes = 256 * 1024;
    cluster.election_timeout_ms = STABLE_MS;
    start_all();
    propose_acked(10, 100);
    stop(&cluster.nodes[2], false);
    propose_acked(2000, 4000);
    struct test_node *leader = cluster_leader(&cluster, 0);
    assert_true(raft_group_snapshot_index(leader->groups[0].group) > 100);
    node_start(&cluster.nodes[2]);
    assert_true(run_until(&cluster, all_open, NULL, WAIT_MS));
    assert_true(run_until(&cluster, all_applied, NULL, WAIT_MS));
    assert_true(raft_group_snapshot_index(cluster.nodes[2].groups[0].group) > 100);
    propose_acked(100, 4000);
    assert_true(run_until(&cluster, all_applied, NULL, WAIT_MS));
}

struct transfer {
    bool done;
    int status;
};

static void on_transferred(void *data, int status)
{
    struct transfer *t = data;
    t->done = true;
    t->status = status;
}

static bool transfer_done(struct test_cluster *c, void *data)
{
    (void)c;
    return ((struct transfer *)data)->done;
}

TEST(test_leadership_transfer_loses_nothing_under_load)
{
    cluster.election_timeout_ms = WAIT_MS; /* The election timeout also limits the transfer. */
    start_all();
    for (uint32_t target = 2; target <= 4; target++) {
        propose_acked(50, 100);
        struct test_node *leader = cluster_leader(&cluster, 0);
        struct transfer t = {.done = false};
        uint32_t to = (target - 1) % 3 + 1;
        for (int i = 0; i < 20; i++)
            cluster_propose(&cluster, leader, 0, 100);
        assert_int_equal(raft_group_transfer(leader->groups[0].group, to, on_transferred, &t), 0);
        assert_true(run_until(&cluster, transfer_done, &t, WAIT_MS));
        assert_int_equal(t.status, 0);
        assert_true(run_until(&cluster, has_leader, NULL, WAIT_MS));
        assert_int_equal(cluster_leader(&cluster, 0)->id, to);
    }
    assert_int_equal(cluster.lost, 0);
}

static bool other_leads(struct test_cluster *c, void *data)
{
    struct test_node *leader = cluster_leader(c, 0);
    return leader && leader != data;
}

TEST(test_minority_commits_nothing)
{
    cluster.election_timeout_ms = STABLE_MS;
    start_all();
    propose_acked(50, 100);
    struct test_node *leader = cluster_leader(&cluster, 0);
    uint32_t all[] = {1, 2, 3};
    uint64_t acked = cluster.acked;
    rpc_block_peers(leader->rpc, all, 3);
    for (int i = 0; i < 10; i++)
        cluster_propose(&cluster, leader, 0, 100);
    assert_true(run_until(&cluster, other_leads, leader, WAIT_MS));
    assert_int_equal(cluster.acked, acked);
    propose_acked(50, 100);
    rpc_block_peers(leader->rpc, NULL, 0);
    assert_true(run_until(&cluster, all_applied, NULL, WAIT_MS));
    assert_true(run_until(&cluster, nothing_in_flight, NULL, WAIT_MS));
    assert_int_equal(cluster.lost, 10);
    assert_true(acked_enough(&cluster, &(uint64_t){acked + 50}));
}

struct reading {
    struct read_index_req req;
    bool done;
    int status;
};

static void on_read(struct read_index_req *req, int status)
{
    struct reading *r = req->data;
    r->done = true;
    r->status = status;
}

static bool read_done(struct test_cluster *c, void *data)
{
    (void)c;
    return ((struct reading *)data)->done;
}

TEST(test_read_index_succeeds_only_with_majority)
{
    cluster.election_timeout_ms = STABLE_MS;
    start_all();
    struct test_node *leader = cluster_leader(&cluster, 0);
    struct reading first = {.req = {.data = &first}}, second = {.req = {.data = &second}};
    assert_int_equal(raft_group_read_index(leader->groups[0].group, &first.req, on_read), 0);
    assert_int_equal(raft_group_read_index(leader->groups[0].group, &second.req, on_read), 0);
    assert_true(run_until(&cluster, read_done, &first, WAIT_MS));
    assert_true(run_until(&cluster, read_done, &second, WAIT_MS));
    assert_int_equal(first.status, 0);
    assert_int_equal(second.status, 0);
    /* An isolated leader cannot confirm its leadership. */
    uint32_t all[] = {1, 2, 3};
    rpc_block_peers(leader->rpc, all, 3);
    struct reading cut = {.req = {.data = &cut}};
    assert_int_equal(raft_group_read_index(leader->groups[0].group, &cut.req, on_read), 0);
    assert_true(run_until(&cluster, read_done, &cut, WAIT_MS));
    assert_int_equal(cut.status, ERR_NOT_LEADER);
}

TEST(test_single_node_starts_new_term_after_each_restart)
{
    cluster_close(&cluster);
    cluster_init(&cluster, 1, 1, env);
    cluster.entry_memory_bytes = 64 * 1024;
    uint64_t term = 0;
    for (int round = 0; round < 3; round++) {
        start_all();
        assert_true(cluster.nodes[0].groups[0].term > term); /* Each restart begins a new term. */
        term = cluster.nodes[0].groups[0].term;
        propose_acked(300, 500);
        struct reading r = {.req = {.data = &r}};
        assert_int_equal(raft_group_read_index(cluster.nodes[0].groups[0].group, &r.req, on_read), 0);
        assert_true(run_until(&cluster, read_done, &r, WAIT_MS));
        assert_int_equal(r.status, 0);
        stop(&cluster.nodes[0], round == 1);
    }
    assert_int_equal(cluster.lost, 0);
}

static bool all_know_leaders(struct test_cluster *c, void *data)
{
    (void)data;
    for (unsigned g = 0; g < c->n_groups; g++) {
        struct test_node *leader = cluster_leader(c, g);
        for (unsigned i = 0; i < c->n; i++)
            if (c->nodes[i].up &&
                (!leader || consensus_leader_of(c->nodes[i].consensus, g + 1, NULL) != leader->id))
                return false;
    }
    return true;
}

TEST(test_many_groups_elect_commit_and_fail_over)
{
    cluster_close(&cluster);
    cluster_init(&cluster, 3, 60, env);
    cluster.election_timeout_ms = 2 * WAIT_MS;
    cluster.heartbeat_ms = 100;
    start_all();
    assert_true(run_until(&cluster, all_know_leaders, NULL, WAIT_MS));
    for (unsigned g = 0; g < cluster.n_groups; g++) {
        /* Each Raft group elects its preferred leader. */
        assert_int_equal(cluster_leader(&cluster, g)->id, g % 3 + 1);
        for (int i = 0; i < 5; i++)
            assert_true(cluster_propose(&cluster, cluster_leader(&cluster, g), g, 100));
    }
    assert_true(run_until(&cluster, nothing_in_flight, NULL, WAIT_MS));
    assert_int_equal(cluster.acked, 60 * 5);
    uint64_t began = env_clock_ns(env);
    stop(&cluster.nodes[1], false);
    assert_true(run_until(&cluster, has_leader, NULL, WAIT_MS));
    printf("20 groups failed over after %.1f ms\n", (double)(env_clock_ns(env) - began) / 1e6);
    assert_true(run_until(&cluster, all_know_leaders, NULL, WAIT_MS));
}
