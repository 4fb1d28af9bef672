/* Tests that the metrics show what an acknowledgement waited for. All times are simulated. */
#include "node/app/node_internal.h"
#include "node/base/metrics_read.h"
#include "node/partition/metrics.h"
#include "proto/util/units.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 5, NODES = 3, ROUNDS = 10, SLOW_MS = 10, FAULT_MS = 40 };

static struct router_fixture f;
static struct test_publisher *const publisher = &f.publishers[0];
static bool uses_topic;

static int with_queue(void **state)
{
    router_fixture_open(&f, SEED, false);
    router_fixture_declare(&f, "");
    uses_topic = false;
    *state = &f;
    return 0;
}

static int with_topic(void **state)
{
    struct client client;
    uint8_t id[16];
    with_queue(state);
    local_nodes_connect(&f.cluster, 0, &client);
    create_topic(&client, "t", 1, NODES, id);
    f.leader = find_leader(&client, "t", 0, 0) - 1;
    client_close(&client);
    uses_topic = true;
    return 0;
}

static void send_one(void)
{
    if (uses_topic)
        test_publish_to_topic(publisher, "t", 1);
    else
        test_publish(publisher, "q", 1);
}

static void send_and_confirm(void)
{
    send_one();
    test_publisher_confirm(publisher);
}

static const struct histogram *stage(enum produce_stage which)
{
    return &broker_metrics_of(f.cluster.nodes[f.leader]->service.broker)->stages[which];
}

static const struct histogram *loop_lag(void)
{
    return metrics_read_histogram(&f.cluster.nodes[f.leader]->metrics, "flotilla_event_loop_lag_seconds");
}

static uint64_t count_above(const struct histogram *h, uint64_t ms)
{
    uint64_t count = 0;
    for (unsigned i = histogram_bucket_of(ms * NS_PER_MS); i < HISTOGRAM_BUCKETS; i++)
        count += h->counts[i];
    return count;
}

/* Checks the number of slow samples in each of the leader's histograms. */
static void expect_slow(uint64_t loop, uint64_t sync, uint64_t followers)
{
    assert_int_equal(count_above(loop_lag(), SLOW_MS), loop);
    assert_int_equal(count_above(stage(STAGE_STORE), SLOW_MS), sync);
    assert_int_equal(count_above(stage(STAGE_REPLICATE), SLOW_MS), followers);
    assert_int_equal(count_above(stage(STAGE_ACK), SLOW_MS), sync + followers);
}

/* The first append precedes the fault, because it also writes to the journal. */
static void slow_down_disks(uint64_t leader_ms, uint64_t follower_ms)
{
    send_and_confirm();
    router_fixture_run(&f, 100);
    for (unsigned i = 0; i < NODES; i++) {
        uint64_t ns = (i == f.leader ? leader_ms : follower_ms) * NS_PER_MS;
        sim_disk_latency(f.cluster.hosts[i], ns, ns);
    }
}

/* The leader is slightly slower, so the followers commit each batch before it has stored it. */
TEST_FUNCTION(test_slow_disks_count_as_local_sync)
{
    slow_down_disks(FAULT_MS + 2, FAULT_MS);
    for (unsigned i = 0; i < ROUNDS; i++)
        send_and_confirm();
    expect_slow(0, ROUNDS, 0);
}

TEST_CASE("test_slow_disks_count_as_local_sync with_topic", test_slow_disks_count_as_local_sync, with_topic,
          router_fixture_tear_down, NULL);
TEST_CASE("test_slow_disks_count_as_local_sync with_queue", test_slow_disks_count_as_local_sync, with_queue,
          router_fixture_tear_down, NULL);

TEST_FUNCTION(test_local_sync_includes_the_running_one)
{
    slow_down_disks(FAULT_MS, FAULT_MS);
    test_publisher_open(&f.publishers[1], &f.at[f.leader], (struct publisher_options){0});
    test_publish(&f.publishers[1], "q", 1);
    test_publisher_confirm(&f.publishers[1]);
    router_fixture_run(&f, 4 * FAULT_MS);
    uint64_t before = count_above(stage(STAGE_STORE), FAULT_MS * 3 / 2);
    test_publish(&f.publishers[1], "q", 1);
    router_fixture_run(&f, 5);
    send_and_confirm();
    assert_int_equal(count_above(stage(STAGE_STORE), FAULT_MS * 3 / 2), before + 1);
}

TEST_CASE("test_local_sync_includes_the_running_one with_queue", test_local_sync_includes_the_running_one,
          with_queue, router_fixture_tear_down, NULL);

TEST_FUNCTION(test_slow_followers_count_as_replication)
{
    slow_down_disks(1, FAULT_MS);
    for (unsigned i = 0; i < ROUNDS; i++)
        send_and_confirm();
    expect_slow(0, 0, ROUNDS);
}

TEST_CASE("test_slow_followers_count_as_replication with_topic", test_slow_followers_count_as_replication,
          with_topic, router_fixture_tear_down, NULL);
TEST_CASE("test_slow_followers_count_as_replication with_queue", test_slow_followers_count_as_replication,
          with_queue, router_fixture_tear_down, NULL);

/* The request waits in its socket, so no stage includes the stall. */
TEST_FUNCTION(test_busy_loop_counts_as_lag_for_its_duration)
{
    send_and_confirm();
    sim_loop_freeze(local_nodes_env(&f.cluster, f.leader));
    send_one();
    router_fixture_run(&f, 2 * FAULT_MS);
    sim_host_thaw(f.cluster.hosts[f.leader]);
    test_publisher_confirm(publisher);
    expect_slow(4, 0, 0);
}

TEST_CASE("test_busy_loop_counts_as_lag_for_its_duration with_topic",
          test_busy_loop_counts_as_lag_for_its_duration, with_topic, router_fixture_tear_down, NULL);
TEST_CASE("test_busy_loop_counts_as_lag_for_its_duration with_queue",
          test_busy_loop_counts_as_lag_for_its_duration, with_queue, router_fixture_tear_down, NULL);

TEST_FUNCTION(test_idle_loop_is_not_sampled)
{
    send_and_confirm();
    router_fixture_run(&f, 1000);
    uint64_t samples = loop_lag()->count;
    router_fixture_run(&f, 1000);
    assert_true(samples > 0);
    assert_int_equal(loop_lag()->count, samples);
}

TEST_CASE("test_idle_loop_is_not_sampled with_queue", test_idle_loop_is_not_sampled, with_queue,
          router_fixture_tear_down, NULL);

static uint64_t syncs(const char *labels)
{
    double value = 0;
    assert_true(
        metrics_read(&f.cluster.nodes[f.leader]->metrics, "flotilla_disk_syncs_total", labels, &value));
    return (uint64_t)value;
}

TEST_FUNCTION(test_syncs_by_kind_add_up_to_those_of_the_disk)
{
    for (unsigned i = 0; i < ROUNDS; i++)
        send_and_confirm();
    router_fixture_run(&f, 100);
    uint64_t frames = wal_stats(f.cluster.nodes[f.leader]->wal)->sync_ns.count;
    assert_true(frames >= ROUNDS);
    assert_int_equal(syncs("kind=\"frame\""), frames);
    assert_int_equal(syncs("kind=\"other\""), sim_disk_sync_count(f.cluster.hosts[f.leader]) - frames);
}

TEST_CASE("test_syncs_by_kind_add_up_to_those_of_the_disk with_queue",
          test_syncs_by_kind_add_up_to_those_of_the_disk, with_queue, router_fixture_tear_down, NULL);
