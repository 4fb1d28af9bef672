/* Tests the speed and the order of catch-ups, in simulated time. */
#include "node/consensus/consensus_internal.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { LIVE, OLD, GROUPS };
enum {
    MIB = 1 << 20,
    PAYLOAD = 64 * 1024,
    BATCHES = 256,
    FILL_BYTES = BATCHES * PAYLOAD,
    TIMEOUT_MS = 60000
};
enum { FAST_NS = MS / 10, SLOW_NS = 20 * MS };
enum { BEHIND = 0, OTHER = 1 }; /* These are node indexes. */

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static int set_up(void **state)
{
    *state = &simulated;
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static void set_disks(uint64_t sync_ns)
{
    for (unsigned i = 0; i < cluster->n; i++)
        sim_disk_latency(simulated.hosts[i], sync_ns, sync_ns);
}

static void open_cluster(unsigned nodes)
{
    simulated_init(&simulated, nodes, GROUPS);
    cluster->entry_memory_bytes = MIB;
    cluster->segment_bytes = 16 * MIB;
    simulated_bring_up(&simulated);
    set_disks(FAST_NS);
}

static void fill(unsigned group)
{
    for (unsigned proposed = 0; proposed < BATCHES; sim_run_for(simulated.sim, MS)) {
        struct test_node *leader = cluster_leader(cluster, group);
        proposed += leader != NULL && cluster_propose(cluster, leader, group, PAYLOAD);
    }
}

/* Runs for 10 ms. If `has_producer` is true, a producer writes 100 small records per second meanwhile. */
static void step(bool has_producer)
{
    struct test_node *leader = cluster_leader(cluster, LIVE);
    if (has_producer && leader != NULL)
        cluster_propose(cluster, leader, LIVE, 100);
    sim_run_for(simulated.sim, 10 * MS);
}

static uint64_t fetched_bytes(void)
{
    return cluster->nodes[BEHIND].consensus->counts.catchup_bytes;
}

/* Returns the simulated milliseconds until the node has fetched `bytes` since its start. */
static unsigned fetch_until(uint64_t bytes, bool has_producer)
{
    unsigned ms = 0;
    for (; fetched_bytes() < bytes; ms += 10) {
        assert_true(ms < TIMEOUT_MS);
        step(has_producer);
    }
    return ms;
}

static void start_with_limits(unsigned node, uint64_t min, uint64_t max)
{
    simulated_start(&simulated, node);
    throttle_set_limits(&cluster->nodes[node].throttle, (struct throttle_limits){min, max});
}

static void replace_disk(void)
{
    simulated_kill(&simulated, BEHIND);
    simulated_wipe(&simulated, BEHIND);
    cluster->corrupt_node_id = BEHIND + 1;
    simulated_start(&simulated, BEHIND);
}

static unsigned refill_ms(bool has_producer)
{
    replace_disk();
    fetch_until(1, has_producer); /* Exclude the elections and reconnects, which take a random time. */
    unsigned ms = fetch_until(FILL_BYTES - MIB, has_producer);
    simulated_settle(&simulated);
    return ms;
}

TEST(test_light_load_at_most_doubles_catchup_time_of_wiped_replica)
{
    open_cluster(3);
    set_disks(MS);
    fill(OLD);
    unsigned idle_ms = refill_ms(false);
    assert_in_range(refill_ms(true), 1, 2 * idle_ms);
}

/* The leader backs off while it probes an unresponsive follower. That backoff must not delay the catch-up
 * after the follower restarts. */
TEST(test_catchup_of_idle_partition_is_not_delayed_after_repeated_wipes)
{
    open_cluster(3);
    fill(LIVE);
    simulated_propose(&simulated, 3, 100);
    for (unsigned i = 0; i < 4; i++) {
        sim_run_for(simulated.sim, (i < 2 ? 20000ull : 1000ull) * MS);
        replace_disk();
        assert_true(simulated_run_until(&simulated, 4000, simulated_is_settled, &simulated));
    }
}

/* Returns how long the second half of a catch-up takes while the node's appends are congested. */
static unsigned congested_half_ms(unsigned nodes)
{
    open_cluster(nodes);
    simulated_kill(&simulated, BEHIND);
    fill(OLD);
    start_with_limits(BEHIND, MIB, 8 * MIB);
    fetch_until(1, true);
    set_disks(SLOW_NS);
    fetch_until(FILL_BYTES / 2, true);
    unsigned ms = fetch_until(FILL_BYTES - MIB, true);
    simulated_settle(&simulated);
    return ms;
}

TEST(test_catchup_ignores_congestion_if_partition_has_no_spare_replica)
{
    assert_in_range(congested_half_ms(3), 700, 1100);
}

TEST(test_catchup_slows_under_congestion_if_partition_has_spare_replica)
{
    assert_in_range(congested_half_ms(5), 5000, 8500);
}

static bool has_caught_up(unsigned group)
{
    return cluster->nodes[BEHIND].groups[group].next_offset > 0;
}

/* Both Raft groups have five replicas. The group LIVE has four in sync, and the group OLD only three. */
TEST(test_partition_with_fewest_in_sync_replicas_catches_up_first)
{
    open_cluster(5);
    simulated_kill(&simulated, BEHIND);
    fill(LIVE);
    sim_run_for(simulated.sim, 2000ull * MS);
    simulated_kill(&simulated, OTHER);
    fill(OLD);
    start_with_limits(OTHER, 1, 1);
    sim_run_for(simulated.sim, 2000ull * MS);
    start_with_limits(BEHIND, 8 * MIB, 8 * MIB);
    for (unsigned ms = 0; !has_caught_up(OLD); ms += 10) {
        assert_true(ms < TIMEOUT_MS);
        step(false);
    }
    assert_in_range(fetched_bytes(), FILL_BYTES - MIB, FILL_BYTES * 3 / 2);
    throttle_set_limits(&cluster->nodes[OTHER].throttle, THROTTLE_DEFAULT_LIMITS);
    simulated_settle(&simulated);
}
