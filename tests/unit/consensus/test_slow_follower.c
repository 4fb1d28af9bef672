/* A follower's disk is stalled or full. The leader continues without it, and the entries that it receives
 * meanwhile do not accumulate in its memory. These tests use simulated disks. */
#include "helper_simulated.h"
#include "node/consensus/raft_group_internal.h"
#include "node/storage/log/log_internal.h"
#include <inttypes.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, FAST_NS = MS / 10, PAYLOAD = 100 * 1000, MEMORY_BYTES = 8 << 20 };

static const uint64_t stalled_ns = 60000ull * MS;
static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static struct test_node *leader;
static unsigned victim; /* Index of the slow follower. */

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 2);
    cluster->entry_memory_total_bytes = MEMORY_BYTES;
    simulated_bring_up(&simulated);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(simulated.hosts[i], FAST_NS, FAST_NS);
    leader = cluster_leader(cluster, 0);
    for (victim = 0; victim == leader->id - 1 || victim == cluster_leader(cluster, 1)->id - 1;)
        victim++;
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static uint64_t waiting_bytes(void)
{
    const struct log *log = raft_group_log(cluster->nodes[victim].groups[0].group);
    return (log_last_index(log) - log_durable_index(log)) * PAYLOAD;
}

/* Commits several times as much data as the follower may keep in memory, and checks its memory use. */
static void outrun_follower(void)
{
    uint64_t before = cluster->acked, peak_bytes = 0;
    for (unsigned i = 0; i < 300; i++) {
        assert_true(cluster_propose(cluster, leader, 0, PAYLOAD));
        sim_run_for(simulated.sim, 2 * MS);
        peak_bytes = waiting_bytes() > peak_bytes ? waiting_bytes() : peak_bytes;
    }
    assert_in_range(cluster->acked - before, 295, 300);
    assert_in_range(peak_bytes, MEMORY_BYTES / 4, MEMORY_BYTES);
    assert_ptr_equal(cluster_leader(cluster, 0), leader);
}

static void check_catches_up(void)
{
    simulated_settle(&simulated);
    assert_int_equal(waiting_bytes(), 0);
    for (unsigned i = 0; i < NODES; i++)
        assert_int_equal(cluster->nodes[i].consensus->unstored_bytes, 0);
}

TEST(test_follower_limits_memory_during_disk_stall_and_then_catches_up)
{
    sim_disk_latency(simulated.hosts[victim], stalled_ns, stalled_ns);
    outrun_follower();
    sim_disk_latency(simulated.hosts[victim], FAST_NS, FAST_NS);
    /* Syncs that have already started still take the long time. */
    sim_run_for(simulated.sim, 2 * stalled_ns);
    check_catches_up();
}

static bool has_all_of(unsigned group)
{
    const struct raft_group *g = cluster_leader(cluster, group)->groups[group].group;
    return log_durable_index(raft_group_log(cluster->nodes[victim].groups[group].group)) ==
           log_last_index(raft_group_log(g));
}

static bool has_all_of_the_other_group(void *data)
{
    (void)data;
    return has_all_of(1);
}

static bool has_everything(void *data)
{
    (void)data;
    unsigned group = 0;
    while (group < cluster->n_groups && has_all_of(group))
        group++;
    return group == cluster->n_groups;
}

/* Other Raft groups may have preallocated space left, and must continue: one of them may deliver the command
 * that frees disk space. */
TEST(test_follower_with_full_disk_still_replicates_other_groups)
{
    sim_disk_capacity(simulated.hosts[victim], 0);
    outrun_follower();
    for (unsigned i = 0; i < 5; i++) {
        assert_true(cluster_propose(cluster, cluster_leader(cluster, 1), 1, 100));
        sim_run_for(simulated.sim, MS);
        assert_true(simulated_run_until(&simulated, 1000, has_all_of_the_other_group, NULL));
    }
    sim_disk_capacity(simulated.hosts[victim], UINT64_C(1) << 40);
    check_catches_up();
}

static bool is_acknowledged(void *count)
{
    return cluster->acked >= *(uint64_t *)count;
}

/* The disk is full, but this Raft group's files have preallocated space left, so the follower still counts
 * toward its majority. */
TEST(test_follower_with_full_disk_counts_toward_majority_of_other_group)
{
    sim_disk_capacity(simulated.hosts[victim], 0);
    outrun_follower();
    struct test_node *other = cluster_leader(cluster, 1);
    for (unsigned i = 0; i < NODES; i++)
        if (i != victim && i != other->id - 1)
            simulated_kill(&simulated, i);
    /* The follower drops entries that arrive during a sync. */
    sim_disk_latency(simulated.hosts[victim], 5 * MS, 5 * MS);
    uint64_t expected = cluster->acked;
    for (unsigned i = 0; i < 50; i++, sim_run_for(simulated.sim, MS))
        expected += cluster_propose(cluster, other, 1, 1000);
    assert_true(simulated_run_until(&simulated, 500, is_acknowledged, &expected));
}

/* The follower drops entries while its disk is stalled. The leader must resend them at increasing
 * intervals. */
TEST(test_resends_to_stalled_follower_back_off)
{
    enum { BATCH = 500 * 1000 };
    sim_disk_latency(simulated.hosts[victim], stalled_ns, stalled_ns);
    outrun_follower();
    for (unsigned i = 0; i < 3; i++) {
        assert_true(cluster_propose(cluster, cluster_leader(cluster, 1), 1, BATCH));
        sim_run_for(simulated.sim, MS);
    }
    uint64_t before = sim_host_received_bytes(simulated.hosts[victim]);
    sim_run_for(simulated.sim, stalled_ns / 2);
    uint64_t received = sim_host_received_bytes(simulated.hosts[victim]) - before;
    assert_in_range(received, 3 * BATCH, 15 * BATCH);
}

/* Each Raft group may accept some entries after the others have filled the node's memory, but the total stays
 * limited. */
TEST_WITH(test_follower_with_full_disk_limits_memory_across_many_groups, NULL, simulated_tear_down)
{
    enum { GROUPS = 60, LARGE = 1000 * 1000 };
    *state = &simulated;
    simulated_init(&simulated, NODES, GROUPS);
    cluster->entry_memory_total_bytes = MEMORY_BYTES;
    simulated_bring_up(&simulated);
    victim = 0;
    sim_disk_capacity(simulated.hosts[victim], 0);
    for (unsigned i = 0; i < GROUPS; i++) {
        struct test_node *node = cluster_leader(cluster, i);
        if (node->id != victim + 1)
            assert_true(cluster_propose(cluster, node, i, LARGE));
        sim_run_for(simulated.sim, 10 * MS);
    }
    assert_in_range(cluster->nodes[victim].consensus->unstored_bytes, MEMORY_BYTES / 2, MEMORY_BYTES + LARGE);
    sim_disk_capacity(simulated.hosts[victim], UINT64_C(1) << 40);
    assert_true(simulated_run_until(&simulated, 5000, has_everything, NULL));
}

/* After a long time the leader resends very rarely, but the follower must still catch up promptly once it has
 * space. */
TEST(test_follower_catches_up_promptly_after_disk_was_full_for_long)
{
    sim_disk_capacity(simulated.hosts[victim], 0);
    outrun_follower();
    for (unsigned i = 0; i < 3; i++) {
        assert_true(cluster_propose(cluster, cluster_leader(cluster, 1), 1, 500 * 1000));
        sim_run_for(simulated.sim, MS);
    }
    sim_run_for(simulated.sim, 200000ull * MS);
    assert_false(has_all_of(0));
    assert_false(has_all_of(1));
    sim_disk_capacity(simulated.hosts[victim], UINT64_C(1) << 40);
    assert_true(simulated_run_until(&simulated, 4000, has_everything, NULL));
}

static uint64_t held_bytes(const struct raft_group *g)
{
    uint64_t bytes = 0;
    LIST_FOR_EACH (node, &g->inbox.held) {
        const struct message *m = LIST_ITEM(node, struct message, node);
        for (unsigned i = 0; m->type == MESSAGE_APPEND_ENTRIES && i < m->append_entries.n_entries; i++)
            bytes += m->append_entries.entries[i].bytes.size;
    }
    return bytes;
}

static bool another_leads(void *data)
{
    (void)data;
    const struct test_node *now = cluster_leader(cluster, 0);
    return now != NULL && now != leader;
}

/* Messages from the new leader are held until the old leader's own writes are durable. */
TEST(test_deposed_leader_limits_queued_messages_while_its_disk_stalls)
{
    struct test_node *old = leader;
    struct raft_group *g = old->groups[0].group;
    uint64_t peak_bytes = 0;
    sim_disk_latency(simulated.hosts[old->id - 1], stalled_ns, stalled_ns);
    assert_true(cluster_propose(cluster, old, 0, PAYLOAD));
    sim_run_for(simulated.sim, 10 * MS);
    assert_int_equal(raft_group_transfer(g, victim + 1, NULL, NULL), 0);
    assert_true(simulated_run_until(&simulated, 5000, another_leads, NULL));
    leader = cluster_leader(cluster, 0);
    for (unsigned i = 0; i < 300; i++) {
        assert_true(cluster_propose(cluster, leader, 0, PAYLOAD));
        sim_run_for(simulated.sim, 20 * MS);
        peak_bytes = held_bytes(g) > peak_bytes ? held_bytes(g) : peak_bytes;
    }
    assert_in_range(peak_bytes, 1, 2 << 20);
    sim_disk_latency(simulated.hosts[old->id - 1], FAST_NS, FAST_NS);
    sim_run_for(simulated.sim, 2 * stalled_ns);
    check_catches_up();
}

/* The held messages would tell the follower how much it lacks, so its last commit index proves nothing. */
TEST(test_follower_is_not_caught_up_while_it_holds_messages_of_newer_term)
{
    const unsigned old = leader->id - 1, other = NODES - old - victim;
    const struct raft_group *g = cluster->nodes[victim].groups[0].group;
    sim_run_for(simulated.sim, 200 * MS);
    assert_true(raft_group_caught_up(g));
    sim_disk_latency(simulated.hosts[victim], stalled_ns, stalled_ns);
    sim_disk_latency(simulated.hosts[other], 5 * MS, 5 * MS);
    assert_true(cluster_propose(cluster, leader, 0, PAYLOAD));
    sim_run_for(simulated.sim, 3 * MS);
    assert_true(libraft_is_writing(g->libraft));
    simulated_kill(&simulated, old); /* It has not announced the commit of that entry. */
    simulated_start(&simulated, old);
    simulated_await_open(&simulated, old);
    assert_true(simulated_run_until(&simulated, 5000, simulated_has_leader, &simulated));
    simulated_propose(&simulated, 10, 100);
    assert_true(raft_inbox_is_holding(&g->inbox));
    assert_false(raft_group_caught_up(g));
    sim_disk_latency(simulated.hosts[victim], FAST_NS, FAST_NS);
    sim_run_for(simulated.sim, 2 * stalled_ns);
    check_catches_up();
    assert_true(raft_group_caught_up(g));
}

/* The follower answers heartbeats, but could not vote for a successor of the leader. */
TEST_WITH(test_follower_of_new_group_leaves_in_sync_set_early_if_it_stores_nothing, NULL, simulated_tear_down)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    simulated_start_all(&simulated);
    simulated_await_open(&simulated, 2);
    const struct log *log = raft_group_log(cluster->nodes[2].groups[0].group);
    char segment[512];
    snprintf(segment, sizeof segment, "%s/%020" PRIu64 ".log", log->directory,
             log_active(log)->header.base_index);
    sim_disk_stall_next_sync(simulated.hosts[2], segment, stalled_ns);
    assert_true(simulated_run_until(&simulated, 20000, simulated_has_leader, &simulated));
    const struct raft_group *g = cluster_leader(cluster, 0)->groups[0].group;
    sim_run_for(simulated.sim, 3000ull * MS);
    assert_true(raft_group_replica_in_sync(g, 3));
    assert_true(raft_group_under_replicated(g));
    sim_run_for(simulated.sim, stalled_ns);
    assert_false(raft_group_under_replicated(g));
}
