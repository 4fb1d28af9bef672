/* A replica dies during a catch-up. The fetched entries far exceed its memory budget, and libraft does not
 * know them yet. These tests use simulated disks. */
#include "node/consensus/libraft_instance.h"
#include "node/storage/log/log_internal.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <inttypes.h>
#include <stdint.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, GROUP_ID = 1, BUDGET = 64 * 1024, PAYLOAD = 20000, BATCHES = 400 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;
static unsigned behind; /* Index of the node that catches up. */

static struct test_node *third(void)
{
    return &cluster->nodes[(behind + 1) % NODES];
}

/* The third node keeps its entire log in memory. */
static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = BUDGET;
    simulated_bring_up(&simulated);
    simulated_propose(&simulated, 20, 1000);
    simulated_settle(&simulated);
    behind = cluster_leader(cluster, 0)->id % NODES;
    third()->groups[0].group->entry_memory_bytes = 1 << 30;
    simulated_kill(&simulated, behind);
    simulated_propose(&simulated, BATCHES, PAYLOAD);
    simulated_start(&simulated, behind);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static struct raft_group *group(void)
{
    return cluster->nodes[behind].groups[0].group;
}

static size_t bytes_in_memory(void)
{
    const struct raft_group *g = group();
    size_t bytes = 0;
    for (uint64_t index = libraft_compacted_index(g->libraft) + 1; instance_entry(g->libraft, index); index++)
        bytes += entry_size(instance_entry(g->libraft, index));
    return bytes;
}

static bool has_fetched(void *data)
{
    return node_is_open(&cluster->nodes[behind]) &&
           log_durable_index(raft_group_log(group())) >
               libraft_last_index(group()->libraft) + *(unsigned *)data;
}

static bool is_open(void *data)
{
    (void)data;
    return node_is_open(&cluster->nodes[behind]);
}

static void restart(void)
{
    simulated_kill(&simulated, behind);
    simulated_start(&simulated, behind);
    assert_true(simulated_run_until(&simulated, 5000, is_open, NULL));
}

static void fetch_more_than(unsigned entries)
{
    assert_true(simulated_run_until(&simulated, 20000, has_fetched, &entries));
}

TEST(test_fetched_entries_are_not_loaded_after_restart)
{
    fetch_more_than(BATCHES / 2);
    restart();
    assert_true(bytes_in_memory() < BUDGET);
    simulated_settle(&simulated);
    assert_int_equal(libraft_applied_index(group()->libraft), cluster->committed);
}

/* The catch-up resumes after the fetched entries, and does not fetch them again. */
TEST(test_catchup_resumes_after_restart_without_refetching)
{
    uint64_t twice = 0;
    for (unsigned round = 1; round <= 3; round++) {
        fetch_more_than(round * BATCHES / 5);
        uint64_t had = log_durable_index(raft_group_log(group()));
        restart();
        assert_true(bytes_in_memory() < BUDGET);
        assert_true(log_last_index(raft_group_log(group())) >= had);
        twice += group()->consensus->counts.catchup_bytes;
    }
    simulated_settle(&simulated);
    assert_true(group()->consensus->counts.catchup_bytes < (uint64_t)BATCHES * PAYLOAD * 3 / 4);
    assert_int_equal(twice, 0);
}

static uint64_t fetched_from(void)
{
    struct journal_group state;
    journal_get(cluster->nodes[behind].journal, GROUP_ID, &state);
    return state.fetched_from;
}

static void check_entries_survive_restart(void)
{
    simulated_propose(&simulated, 5, 1000);
    sim_run_for(simulated.sim, 500ull * MS);
    assert_int_equal(fetched_from(), 0);
    uint64_t last = libraft_last_index(group()->libraft);
    assert_int_equal(last, libraft_last_index(cluster_leader(cluster, 0)->groups[0].group->libraft));
    simulated_kill_all(&simulated);
    simulated_start_all(&simulated);
    assert_true(simulated_run_until(&simulated, 5000, is_open, NULL));
    assert_true(libraft_last_index(group()->libraft) >= last);
    simulated_settle(&simulated);
}

TEST(test_fetched_entries_survive_restart_once_snapshot_is_installed)
{
    fetch_more_than(BATCHES / 2);
    assert_true(fetched_from() != 0);
    simulated_settle(&simulated);
    check_entries_survive_restart();
}

TEST(test_entries_that_replace_fetched_entries_survive_restart)
{
    fetch_more_than(BATCHES / 2);
    uint64_t had = log_last_index(raft_group_log(group()));
    struct test_node *leader = cluster_leader(cluster, 0);
    assert_ptr_not_equal(leader, third());
    simulated_kill(&simulated, leader->id - 1);
    simulated_propose(&simulated, 5, 1000);
    assert_ptr_equal(cluster_leader(cluster, 0), third());
    assert_true(libraft_last_index(group()->libraft) > had);
    assert_int_equal(group()->consensus->counts.catchups_done, 0);
    check_entries_survive_restart();
}

/* The serving replica receives the request for the next chunk while it reopens its log. */
TEST(test_catchup_completes_after_serving_replica_reopens)
{
    fetch_more_than(BATCHES / 5);
    node_reopen_group(cluster_leader(cluster, 0), 0);
    simulated_settle(&simulated);
}

static bool is_fetching(void *data)
{
    (void)data;
    return is_open(NULL) && group()->catchup != NULL;
}

/* A disk may stay full for hours while a thousand replicas wait to catch up, so they must not busy-wait. */
TEST(test_catchup_waits_for_journal_without_polling)
{
    enum { SECONDS = 3, ITERATIONS_PER_S = 500 }; /* This allows for heartbeats and other timers. */
    assert_true(simulated_run_until(&simulated, 5000, is_fetching, NULL));
    group()->fetched.sequence = UINT64_MAX; /* The record never becomes durable. */
    uint64_t iterations = sim_host_iterations(simulated.hosts[behind]);
    sim_run_for(simulated.sim, SECONDS * 1000ull * MS);
    assert_true(sim_host_iterations(simulated.hosts[behind]) - iterations < SECONDS * ITERATIONS_PER_S);
    assert_non_null(group()->catchup);
    group()->fetched.sequence = 0;
    journal_put_durable_index(cluster->nodes[behind].journal, GROUP_ID, 0);
    simulated_settle(&simulated);
}

static bool has_rolled_back(void *data)
{
    (void)data;
    return is_open(NULL) && group()->reload.count > 0;
}

/* After the crash, the entries that the truncation did not remove must not count as fetched and committed. */
TEST(test_conflicting_entries_stay_removed_after_crash_in_next_catchup)
{
    simulated_settle(&simulated);
    struct test_node *deposed = cluster_leader(cluster, 0);
    behind = deposed->id - 1;
    for (unsigned i = 1; i < NODES; i++)
        simulated_kill(&simulated, (behind + i) % NODES);
    for (unsigned i = 0; i < 30; i++)
        assert_true(cluster_propose(cluster, deposed, 0, 100));
    sim_run_for(simulated.sim, 100ull * MS);
    simulated_kill(&simulated, behind);
    simulated_start_all_but(&simulated, behind);
    for (unsigned i = 1; i < NODES; i++)
        simulated_await_open(&simulated, (behind + i) % NODES);
    simulated_propose(&simulated, BATCHES, PAYLOAD);

    simulated_start(&simulated, behind);
    assert_true(simulated_run_until(&simulated, 20000, has_rolled_back, NULL));
    const struct log *log = raft_group_log(group());
    char segment[512];
    snprintf(segment, sizeof segment, "%s/%020" PRIu64 ".log", log->directory,
             log_active(log)->header.base_index);
    sim_disk_stall_next_sync(simulated.hosts[behind], segment, 10000ull * MS);
    sim_run_for(simulated.sim, 5000ull * MS);
    simulated_crash(&simulated, behind);
    simulated_start(&simulated, behind);
    simulated_await_open(&simulated, behind);
    assert_int_equal(log_last_index(raft_group_log(group())), libraft_last_index(group()->libraft));
    simulated_settle(&simulated);
}

/* Its log may have the last intact copy of an entry, so the replica must not start over. */
TEST_WITH(test_catchup_keeps_a_log_that_overlaps_the_trimmed_log_of_the_leader, NULL, simulated_tear_down)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = BUDGET;
    cluster->segment_bytes = BUDGET;
    simulated_bring_up(&simulated);
    behind = simulated_follower(&simulated);
    group()->entry_memory_bytes = 1 << 30; /* Without a snapshot, a restart forgets the commit index. */
    simulated_propose(&simulated, 20, PAYLOAD);
    simulated_kill(&simulated, behind);
    simulated_propose(&simulated, 20, PAYLOAD);

    struct raft_group *leader = cluster_leader(cluster, 0)->groups[0].group;
    sim_run_for(simulated.sim, 2000ull * MS);
    assert_int_equal(raft_group_trim(leader, 10), 10);
    sim_run_for(simulated.sim, 2000ull * MS);
    assert_true(log_first_index(raft_group_log(leader)) > 5);

    simulated_start(&simulated, behind);
    simulated_await_open(&simulated, behind);
    simulated_settle(&simulated);
    assert_int_equal(group()->consensus->counts.catchups_done, 1);
    assert_int_equal(log_first_index(raft_group_log(group())), 1);
}
