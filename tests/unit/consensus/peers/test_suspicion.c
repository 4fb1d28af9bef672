/* A silent node is replaced before the election timeout, and a node that is only delayed is not. These tests
 * run on simulated hosts, with the default timeouts. */
#include "node/consensus/raft_group_internal.h"
#include "node/env/env_ops.h"
#include "node/env/sabotage.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { GROUPS = 20, HEARTBEAT_MS = 100, TIMEOUT_MS = 500, FAILOVER_MS = 350, STEP_MS = 10 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static unsigned leader; /* Of the first Raft group, which is busy. The others are quiescent. */
static uint64_t terms;

static uint64_t sum_terms(void)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < cluster->n; i++)
        for (unsigned group = 0; group < GROUPS; group++)
            sum += raft_group_term(cluster->nodes[i].groups[group].group);
    return sum;
}

static bool has_held_election(void)
{
    return sum_terms() != terms;
}

static void run_busy(uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i += STEP_MS) {
        struct test_node *node = cluster_leader(cluster, 0);
        if (node != NULL)
            cluster_propose(cluster, node, 0, 100);
        sim_run_for(simulated.sim, STEP_MS * MS);
    }
}

static void start_cluster(unsigned nodes, enum sabotage sabotage)
{
    simulated_init(&simulated, nodes, GROUPS);
    cluster->heartbeat_ms = HEARTBEAT_MS;
    cluster->election_timeout_ms = TIMEOUT_MS;
    simulated_bring_up(&simulated);
    for (unsigned i = 0; i < nodes; i++)
        cluster->nodes[i].env->sabotage = sabotage;
    run_busy(3000);
    leader = simulated_leader(&simulated);
    terms = sum_terms();
}

static int set_up(void **state)
{
    *state = &simulated;
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static struct sim_host *host(unsigned after_leader)
{
    return simulated.hosts[(leader + after_leader) % cluster->n];
}

static void stall(struct sim_host *stalled, uint64_t ms)
{
    sim_host_freeze(stalled);
    sim_run_for(simulated.sim, ms * MS);
    sim_host_thaw(stalled);
}

/* ---- silent nodes ---- */

static bool others_lead_all_groups(void *data)
{
    (void)data;
    for (unsigned group = 0; group < GROUPS; group++) {
        bool is_led = false;
        for (unsigned i = 0; i < cluster->n; i++)
            is_led |= i != leader && raft_group_is_ready_leader(cluster->nodes[i].groups[group].group);
        if (!is_led)
            return false;
    }
    return true;
}

static bool is_replaced_early(void (*silence)(struct sim_host *host))
{
    silence(host(0));
    return simulated_run_until(&simulated, FAILOVER_MS, others_lead_all_groups, NULL);
}

TEST(test_frozen_node_is_replaced_early_each_time)
{
    start_cluster(3, SABOTAGE_NONE);
    for (unsigned round = 0; round < 6; round++) {
        assert_true(is_replaced_early(sim_host_freeze));
        sim_run_for(simulated.sim, 2000ull * MS);
        sim_host_thaw(host(0));
        run_busy(2000 + round * STEP_MS);
        leader = simulated_leader(&simulated);
    }
}

TEST(test_isolated_node_of_five_is_replaced_early)
{
    start_cluster(5, SABOTAGE_NONE);
    assert_true(is_replaced_early(sim_host_isolate));
}

TEST(test_frozen_node_with_sabotage_is_replaced_late)
{
    start_cluster(3, SABOTAGE_FROZEN_UNNOTICED);
    assert_false(is_replaced_early(sim_host_freeze));
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    (void)response;
    *(int *)req->data = status;
}

TEST(test_only_requests_for_leader_fail_when_node_is_silent)
{
    static int for_leader = 1, for_node = 1; /* The last request outlives this function. */
    static struct rpc_request requests[] = {{.data = &for_leader}, {.data = &for_node}, {0}};
    const struct rpc_body body = {0};
    start_cluster(3, SABOTAGE_NONE);
    struct rpc *rpc = cluster->nodes[(leader + 1) % 3].rpc;
    sim_host_freeze(host(0));
    assert_int_equal(
        rpc_request_send(rpc, &requests[0], leader + 1, RPC_REQUEST_CONTROLLER, &body, 2000, on_response), 0);
    assert_int_equal(
        rpc_request_send(rpc, &requests[1], leader + 1, RPC_REQUEST_REPORT, &body, 2000, on_response), 0);
    sim_run_for(simulated.sim, FAILOVER_MS * MS);
    assert_int_equal(for_leader, ERR_TIMED_OUT);
    assert_int_equal(for_node, 1);
    assert_int_equal(
        rpc_request_send(rpc, &requests[2], leader + 1, RPC_REQUEST_CONTROLLER, &body, 2000, on_response),
        ERR_UNREACHABLE);
    sim_host_thaw(host(0));
    sim_run_for(simulated.sim, HEARTBEAT_MS * MS);
    assert_int_equal(for_node, ERR_SHUTTING_DOWN); /* The test's nodes have no handler. */
    assert_int_equal(
        rpc_request_send(rpc, &requests[0], leader + 1, RPC_REQUEST_CONTROLLER, &body, 2000, on_response), 0);
}

/* ---- false elections ---- */

TEST(test_minority_that_cannot_hear_leader_holds_no_election)
{
    start_cluster(5, SABOTAGE_NONE);
    sim_link_cut(host(0), host(1));
    sim_link_cut(host(0), host(2));
    run_busy(5000);
    assert_true(cluster->nodes[(leader + 1) % 5].consensus->peers.counts.verdicts > 0);
    assert_false(has_held_election());
}

TEST(test_stalled_followers_do_not_suspect_leader)
{
    start_cluster(3, SABOTAGE_NONE);
    /* The leader is stalled as well, and continues last. */
    sim_host_freeze(host(0));
    sim_host_freeze(host(1));
    stall(host(2), 2000);
    sim_host_thaw(host(1));
    sim_run_for(simulated.sim, 30 * MS);
    sim_host_thaw(host(0));
    run_busy(2000);
    assert_false(has_held_election());
}

TEST(test_reports_delayed_by_network_outage_start_no_election)
{
    start_cluster(3, SABOTAGE_NONE);
    sim_host_isolate(host(0));
    sim_host_isolate(host(1));
    sim_run_for(simulated.sim, 320 * MS);
    sim_link_heal(host(1), host(2));
    sim_link_heal(host(2), host(1));
    sim_run_for(simulated.sim, 60 * MS);
    sim_heal_all(simulated.sim);
    run_busy(2000);
    assert_false(has_held_election());
}

/* The stalls grow beyond the minimum of the limit, and stay below the election timeout. */
static bool stalls_cause_election(enum sabotage sabotage)
{
    start_cluster(3, sabotage);
    for (uint64_t ms = 140; ms <= 380; ms += 20) {
        stall(host(0), ms);
        run_busy(500);
    }
    return has_held_election();
}

TEST(test_leader_with_growing_stalls_is_kept)
{
    assert_false(stalls_cause_election(SABOTAGE_NONE));
}

TEST(test_leader_with_growing_stalls_and_sabotage_is_deposed)
{
    assert_true(stalls_cause_election(SABOTAGE_FALSE_VERDICT));
}

static void run_loaded(uint64_t ms, size_t entry_bytes)
{
    for (uint64_t i = 0; i < ms; i += STEP_MS) {
        for (unsigned group = 0; group < GROUPS; group++) {
            struct test_node *node = cluster_leader(cluster, group);
            if (node != NULL && env_random(node->env) % 8 == 0)
                cluster_propose(cluster, node, group, entry_bytes);
        }
        sim_run_for(simulated.sim, STEP_MS * MS);
    }
}

/* Nodes that share a storage system stall together. No other leader would do better. */
TEST(test_stall_of_all_disks_under_load_starts_no_election)
{
    start_cluster(3, SABOTAGE_NONE);
    for (uint64_t ms = 300; ms <= 3000; ms += ms / 2) {
        size_t entry_bytes = ms % 2 == 0 ? 100 : 70000;
        for (unsigned i = 0; i < cluster->n; i++)
            sim_disk_latency(host(i), ms * MS, ms * MS);
        run_loaded(ms, entry_bytes);
        for (unsigned i = 0; i < cluster->n; i++)
            sim_disk_latency(host(i), MS, MS);
        run_loaded(1500, entry_bytes);
        for (unsigned group = 0; group < GROUPS; group++)
            assert_non_null(cluster_leader(cluster, group));
    }
    assert_false(has_held_election());
}

TEST(test_distant_nodes_with_jitter_hold_no_election)
{
    start_cluster(3, SABOTAGE_NONE);
    sim_network_latency(simulated.sim, 20 * MS, 100 * MS);
    run_busy(2000);
    sim_network_latency(simulated.sim, 20 * MS, 230 * MS);
    run_busy(1000);
    sim_run_for(simulated.sim, 120000ull * MS);
    assert_false(has_held_election());
}

/* The simulated window and this latency limit a link to 10 MB/s, so the frame takes about 400 ms. */
TEST(test_heartbeats_behind_large_frame_are_no_silence)
{
    start_cluster(3, SABOTAGE_NONE);
    sim_network_latency(simulated.sim, 12 * MS, 12 * MS);
    assert_true(cluster_propose(cluster, &cluster->nodes[leader], 0, 4 << 20));
    sim_run_for(simulated.sim, 2000ull * MS);
    for (unsigned i = 0; i < cluster->n; i++)
        assert_int_equal(cluster->nodes[i].consensus->peers.counts.suspicions, 0);
}
