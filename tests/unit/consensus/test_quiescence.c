/* Idle Raft groups become quiescent, and every event that concerns them wakes them. These tests run on
 * simulated hosts, with the default timeouts. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, HEARTBEAT_MS = 100, TIMEOUT_MS = 500, FAILOVER_MS = 2000, PATIENCE_MS = 20000 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
/* Node indexes, for the first Raft group at the start of the test. */
static unsigned leader, follower, other_follower;

static struct raft_group *replica(unsigned node)
{
    return cluster->nodes[node].groups[0].group;
}

static void run_ms(uint64_t ms)
{
    sim_run_for(simulated.sim, ms * MS);
}

static bool all_quiescent(void *data)
{
    (void)data;
    for (unsigned i = 0; i < cluster->n; i++)
        if (cluster->nodes[i].up &&
            (!node_is_open(&cluster->nodes[i]) || cluster->nodes[i].consensus->ticks.count > 0))
            return false;
    return true;
}

static void await_quiescence(void)
{
    assert_true(simulated_run_until(&simulated, PATIENCE_MS, all_quiescent, NULL));
}

static void start_cluster(unsigned nodes, unsigned groups)
{
    simulated_init(&simulated, nodes, groups);
    cluster->heartbeat_ms = HEARTBEAT_MS;
    cluster->election_timeout_ms = TIMEOUT_MS;
    simulated_bring_up(&simulated);
    simulated_propose(&simulated, 10, 100);
    simulated_settle(&simulated);
    leader = simulated_leader(&simulated);
    follower = (leader + 1) % nodes;
    other_follower = (leader + 2) % nodes;
}

static void start_quiescent_cluster(unsigned nodes, unsigned groups)
{
    start_cluster(nodes, groups);
    await_quiescence();
}

static int set_up(void **state)
{
    *state = &simulated;
    start_quiescent_cluster(NODES, 1);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static int set_up_nothing(void **state)
{
    *state = &simulated;
    return 0;
}

#define SUM(counter) sum_counter(offsetof(struct consensus, counter))

static uint64_t sum_counter(size_t offset)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < cluster->n; i++)
        if (cluster->nodes[i].up)
            sum += *(const uint64_t *)((const char *)cluster->nodes[i].consensus + offset);
    return sum;
}

static bool has_new_leader(void *data)
{
    (void)data;
    return raft_group_is_ready_leader(replica(follower)) ||
           raft_group_is_ready_leader(replica(other_follower));
}

static void assert_leader_is_replaced(void)
{
    assert_true(simulated_run_until(&simulated, FAILOVER_MS, has_new_leader, NULL));
}

static bool is_in_sync(unsigned node)
{
    return consensus_in_sync(cluster->nodes[leader].consensus, raft_group_id(replica(leader)), node + 1);
}

/* ---- an idle cluster ---- */

/* Returns the number of messages that an idle cluster sends in ten seconds. */
static uint64_t idle_messages(unsigned groups)
{
    start_quiescent_cluster(NODES, groups);
    uint64_t before = SUM(peers.counts.messages_sent);
    run_ms(10000);
    assert_true(all_quiescent(NULL));
    return SUM(peers.counts.messages_sent) - before;
}

TEST_WITH(test_idle_cluster_with_more_groups_sends_no_more_messages, set_up_nothing, simulated_tear_down)
{
    const uint64_t links = NODES * (NODES - 1), node_heartbeats = links * 10000 / HEARTBEAT_MS;
    assert_in_range(idle_messages(1), node_heartbeats - links, node_heartbeats + links);
    simulated_close(&simulated);
    assert_in_range(idle_messages(300), node_heartbeats - links, node_heartbeats + links);
}

TEST_WITH(test_single_replica_becomes_quiescent_and_accepts_proposals, set_up_nothing, simulated_tear_down)
{
    start_quiescent_cluster(1, 1);
    simulated_propose(&simulated, 1, 100);
    await_quiescence();
}

TEST(test_quiescent_followers_stay_in_sync_and_readable)
{
    run_ms(PATIENCE_MS);
    assert_int_equal(raft_group_in_sync_count(replica(leader)), NODES);
    assert_true(raft_group_is_readable_follower(replica(follower)));
    raft_group_note_reader(replica(follower));
    run_ms(PATIENCE_MS);
    assert_true(all_quiescent(NULL) && raft_group_is_ready_leader(replica(leader)));
}

/* ---- requests ---- */

TEST(test_proposal_to_quiescent_group_commits_without_waiting_for_tick)
{
    uint64_t acked = cluster->acked, elections = SUM(counts.elections_begun);
    run_ms(PATIENCE_MS);
    assert_true(cluster_propose(cluster, &cluster->nodes[leader], 0, 100));
    run_ms(HEARTBEAT_MS / 10);
    assert_int_equal(cluster->acked, acked + 1);
    for (unsigned i = 0; i < NODES; i++)
        assert_false(raft_group_is_quiescent(replica(i)));
    assert_int_equal(raft_group_in_sync_count(replica(leader)), NODES);
    await_quiescence();
    assert_true(simulated_is_settled(&simulated));
    assert_int_equal(SUM(counts.elections_begun), elections);
}

static void on_read(struct read_index_req *req, int status)
{
    *(int *)req->data = status;
}

static int read_index(void)
{
    int status = 1;
    struct read_index_req req = {.data = &status};
    assert_int_equal(raft_group_read_index(replica(leader), &req, on_read), 0);
    run_ms(TIMEOUT_MS + 1);
    return status;
}

TEST(test_read_index_of_quiescent_leader_needs_majority_but_no_wake_up)
{
    assert_int_equal(read_index(), 0);
    assert_true(all_quiescent(NULL));
    sim_host_isolate(simulated.hosts[leader]);
    assert_int_equal(read_index(), ERR_NOT_LEADER);
}

TEST(test_transfer_of_quiescent_group_succeeds)
{
    run_ms(PATIENCE_MS);
    assert_int_equal(raft_group_transfer(replica(leader), 0, NULL, NULL), 0);
    assert_true(simulated_run_until(&simulated, HEARTBEAT_MS, has_new_leader, NULL));
    await_quiescence();
}

static bool leader_is_quiescent_without_follower(void *data)
{
    (void)data;
    return raft_group_is_quiescent(replica(leader)) && !is_in_sync(follower);
}

/* The follower runs just long enough to respond to an old message, and sends no node heartbeat. */
TEST(test_absent_follower_that_responds_once_does_not_stay_in_sync)
{
    sim_host_freeze(simulated.hosts[follower]);
    assert_true(simulated_run_until(&simulated, PATIENCE_MS, leader_is_quiescent_without_follower, NULL));
    struct raft_group *g = replica(leader);
    struct message result = {.type = MESSAGE_APPEND_ENTRIES_RESULT,
                             .peer = follower + 1,
                             .raft_group_id = g->id,
                             .term = raft_group_term(g),
                             .append_entries_result.last_log_index = raft_group_commit_index(g)};
    raft_inbox_receive(g, &result);
    assert_true(is_in_sync(follower));
    run_ms(PATIENCE_MS);
    assert_false(is_in_sync(follower));
}

/* ---- the leader fails ---- */

TEST(test_frozen_leader_is_replaced_and_follows_after_thaw)
{
    sim_host_freeze(simulated.hosts[leader]);
    assert_leader_is_replaced();
    run_ms(PATIENCE_MS);
    assert_true(raft_group_is_quiescent(replica(follower)));
    sim_host_thaw(simulated.hosts[leader]);
    run_ms(FAILOVER_MS);
    assert_int_equal(raft_group_role(replica(leader)), RAFT_GROUP_FOLLOWER);
    await_quiescence();
}

TEST(test_killed_leader_is_replaced_immediately)
{
    simulated_kill(&simulated, leader);
    assert_true(simulated_run_until(&simulated, HEARTBEAT_MS, has_new_leader, NULL));
}

/* The new process has sent no wake-ups, like the old one, so only its session differs. */
TEST(test_leader_restart_within_timeout_wakes_followers)
{
    simulated_kill(&simulated, leader);
    simulated_start(&simulated, leader);
    run_ms(TIMEOUT_MS - HEARTBEAT_MS - 1);
    assert_false(raft_group_is_quiescent(replica(follower)));
    assert_true(simulated_run_until(&simulated, FAILOVER_MS, simulated_has_leader, &simulated));
}

TEST(test_failed_leader_replica_is_replaced)
{
    raft_group_fail(replica(leader), ERR_IO, "injected");
    assert_leader_is_replaced();
}

TEST(test_failed_leader_replica_whose_wake_ups_are_lost_is_replaced)
{
    rpc_block_peers(cluster->nodes[leader].rpc, (uint32_t[]){follower + 1, other_follower + 1}, 2);
    raft_group_fail(replica(leader), ERR_IO, "injected");
    run_ms(1);
    rpc_block_peers(cluster->nodes[leader].rpc, NULL, 0);
    assert_true(raft_group_is_quiescent(replica(follower)));
    assert_leader_is_replaced();
}

static void assert_leader_steps_down(void)
{
    run_ms(2 * TIMEOUT_MS + 2 * HEARTBEAT_MS);
    assert_int_not_equal(raft_group_role(replica(leader)), RAFT_GROUP_LEADER);
    assert_leader_is_replaced();
}

TEST(test_leader_that_receives_nothing_steps_down)
{
    sim_link_cut(simulated.hosts[follower], simulated.hosts[leader]);
    sim_link_cut(simulated.hosts[other_follower], simulated.hosts[leader]);
    assert_leader_steps_down();
}

TEST(test_leader_that_cannot_send_is_replaced)
{
    sim_link_cut(simulated.hosts[leader], simulated.hosts[follower]);
    sim_link_cut(simulated.hosts[leader], simulated.hosts[other_follower]);
    assert_leader_is_replaced();
    run_ms(FAILOVER_MS);
    assert_int_not_equal(raft_group_role(replica(leader)), RAFT_GROUP_LEADER);
}

/* ---- a follower fails ---- */

TEST(test_group_with_dead_follower_is_quiescent_until_it_returns)
{
    simulated_crash(&simulated, follower);
    run_ms(2 * TIMEOUT_MS);
    assert_false(is_in_sync(follower));
    simulated_propose(&simulated, 10, 100);
    await_quiescence();
    simulated_start(&simulated, follower);
    simulated_settle(&simulated);
    await_quiescence();
    assert_true(is_in_sync(follower));
}

TEST(test_follower_wiped_within_timeout_is_refilled)
{
    simulated_kill(&simulated, follower);
    simulated_wipe(&simulated, follower);
    cluster->corrupt_node_id = follower + 1;
    simulated_start(&simulated, follower);
    simulated_await_repair(&simulated, follower);
    await_quiescence();
}

TEST(test_failed_follower_replica_leaves_in_sync_set)
{
    raft_group_fail(replica(follower), ERR_IO, "injected");
    run_ms(2 * TIMEOUT_MS);
    assert_false(is_in_sync(follower));
    node_reopen_group(&cluster->nodes[follower], 0);
    await_quiescence();
    assert_true(is_in_sync(follower) && simulated_is_settled(&simulated));
}

TEST(test_follower_cut_off_in_one_direction_deposes_no_leader)
{
    struct sim_host *ends[] = {simulated.hosts[leader], simulated.hosts[follower]};
    uint64_t term = raft_group_term(replica(leader));
    for (unsigned from = 0; from < 2; from++) {
        sim_link_cut(ends[from], ends[1 - from]);
        run_ms(FAILOVER_MS);
        assert_false(is_in_sync(follower));
        run_ms(PATIENCE_MS);
        sim_heal_all(simulated.sim);
        await_quiescence();
        assert_true(is_in_sync(follower));
        assert_int_equal(raft_group_term(replica(leader)), term);
    }
}

/* ---- many groups ---- */

TEST(test_short_freeze_of_all_nodes_wakes_no_group)
{
    uint64_t quiescences = SUM(counts.quiescences);
    for (unsigned i = 0; i < NODES; i++)
        sim_host_freeze(simulated.hosts[i]);
    run_ms(4 * TIMEOUT_MS);
    for (unsigned i = 0; i < NODES; i++)
        sim_host_thaw(simulated.hosts[i]);
    run_ms(PATIENCE_MS);
    assert_true(all_quiescent(NULL));
    assert_int_equal(SUM(counts.quiescences), quiescences);
}

TEST_WITH(test_frozen_node_causes_elections_only_in_groups_that_it_led, set_up_nothing, simulated_tear_down)
{
    enum { GROUPS = 300 };
    start_quiescent_cluster(NODES, GROUPS);
    run_ms(PATIENCE_MS);
    uint64_t won = SUM(counts.elections_won), led = 0;
    for (unsigned i = 0; i < GROUPS; i++)
        led += cluster_leader(cluster, i) == &cluster->nodes[leader];
    sim_host_freeze(simulated.hosts[leader]);
    run_ms(FAILOVER_MS);
    for (unsigned i = 0; i < GROUPS; i++)
        assert_ptr_not_equal(cluster_leader(cluster, i), &cluster->nodes[leader]);
    sim_host_thaw(simulated.hosts[leader]);
    run_ms(FAILOVER_MS);
    await_quiescence();
    assert_int_equal(SUM(counts.elections_won) - won, led);
}

/* With random timeouts, some of so many groups would split their votes several times in a row. */
TEST_WITH(test_frozen_node_on_slow_network_is_replaced_without_split_votes, set_up_nothing,
          simulated_tear_down)
{
    enum { GROUPS = 300 };
    uint64_t terms[GROUPS];
    start_quiescent_cluster(NODES, GROUPS);
    for (unsigned i = 0; i < GROUPS; i++)
        terms[i] = cluster->nodes[follower].groups[i].term;
    sim_network_latency(simulated.sim, 50 * MS, 80 * MS);
    sim_host_freeze(simulated.hosts[leader]);
    run_ms(FAILOVER_MS);
    for (unsigned i = 0; i < GROUPS; i++) {
        assert_in_range(cluster->nodes[follower].groups[i].term, terms[i], terms[i] + 1);
        assert_ptr_not_equal(cluster_leader(cluster, i), &cluster->nodes[leader]);
    }
}

/* ---- the wire format ---- */

TEST_WITH(test_message_that_is_truncated_or_of_unknown_type_is_rejected, NULL, NULL)
{
    const struct quiescence_message sent = {.type = QUIESCENCE_REQUEST,
                                            .raft_group_id = UINT64_MAX,
                                            .term = 2,
                                            .index = UINT64_MAX / 2,
                                            .round = 4};
    struct quiescence_message received;
    unsigned char encoded[QUIESCENCE_MESSAGE_MAX_SIZE];
    struct reader r;
    size_t size = quiescence_message_encode(&sent, encoded);
    for (size_t length = 0; length <= size; length++) {
        reader_init(&r, encoded, length);
        assert_int_equal(quiescence_message_decode(&r, &received), length < size ? ERR_PROTOCOL : 0);
    }
    assert_true(received.raft_group_id == sent.raft_group_id && received.term == sent.term &&
                received.index == sent.index && received.round == sent.round);
    encoded[0] = QUIESCENCE_SUSPICION + 1;
    reader_init(&r, encoded, size);
    assert_int_equal(quiescence_message_decode(&r, &received), ERR_PROTOCOL);
}

static bool follower_is_repaired(void *data)
{
    (void)data;
    return !raft_group_is_wiped(replica(follower));
}

/* The repair of a wiped replica ends after its last response, so the leader needs one more. */
TEST(test_leader_with_wiped_follower_learns_of_repair)
{
    replica_states_note_damage(&replica(follower)->states, INTEGRITY_WIPED);
    simulated_propose(&simulated, 1, 100);
    assert_true(simulated_run_until(&simulated, PATIENCE_MS, follower_is_repaired, NULL));
    assert_false(raft_group_replica_is_ready(replica(leader), follower + 1));
    await_quiescence();
    assert_true(raft_group_replica_is_ready(replica(leader), follower + 1));
}

TEST(test_leader_that_loses_follower_updates_in_sync_set_without_waking)
{
    run_ms(TIMEOUT_MS); /* The last Raft response must be older than the last node heartbeat. */
    sim_host_freeze(simulated.hosts[follower]);
    run_ms(TIMEOUT_MS + HEARTBEAT_MS);
    assert_false(is_in_sync(follower));
    assert_true(is_in_sync(other_follower) && all_quiescent(NULL));
    sim_host_thaw(simulated.hosts[follower]);
    run_ms(FAILOVER_MS);
    await_quiescence();
    assert_true(is_in_sync(follower));
    simulated_kill(&simulated, follower);
    run_ms(HEARTBEAT_MS);
    assert_false(is_in_sync(follower));
    assert_true(is_in_sync(other_follower) && all_quiescent(NULL));
}
