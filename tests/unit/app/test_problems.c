/* Tests the problems that a node reports in CLUSTER_STATUS for each kind of fault. */
#include "node/env/env_ops.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, MIB = 1 << 20 };

static struct local_nodes cluster;
static uint8_t topic_id[16];
static unsigned leader, victim; /* Node indexes. The victim is a follower. */

static void slow_catchup(struct node_config *config)
{
    config->entry_memory_bytes = 256 << 10;
    config->throttle_max_bytes_per_s = 128 << 10;
}

static void run_seconds(unsigned seconds)
{
    sim_run_for(cluster.sim, seconds * NS_PER_S);
}

/* Returns the node's problems as lines of "code: message". The text is valid until the next call. */
static const char *problems_of(unsigned index)
{
    static char text[4096];
    Flotilla__ClusterStatusRequest request = FLOTILLA__CLUSTER_STATUS_REQUEST__INIT;
    struct client c;
    size_t used = 0;
    local_nodes_connect(&cluster, index, &c);
    Flotilla__ClusterStatusResponse *response = client_call(&c, FRAME_CLUSTER_STATUS, &request.base, NULL, 0,
                                                            &flotilla__cluster_status_response__descriptor);
    text[0] = '\0';
    for (size_t i = 0; i < response->n_problems; i++) {
        const Flotilla__NodeProblem *p = response->problems[i];
        assert_true(p->advice[0] != '\0');
        used += (size_t)snprintf(text + used, sizeof(text) - used, "%s%s: %s\n", p->code,
                                 p->warning ? " (warning)" : "", p->message);
    }
    flotilla__cluster_status_response__free_unpacked(response, NULL);
    client_close(&c);
    return text;
}

/* Checks that the node's problems contain `expected`, and returns the text that follows it. */
static const char *assert_reports(unsigned index, const char *expected)
{
    const char *text = problems_of(index), *found = strstr(text, expected);
    if (found == NULL)
        fail_msg("node %u does not report \"%s\", but: %s", index + 1, expected, text);
    return found + strlen(expected);
}

static void assert_healthy(void)
{
    for (unsigned i = 0; i < NODES; i++)
        assert_string_equal(problems_of(i), "");
}

static void produce_batches(unsigned count, unsigned records)
{
    struct client c;
    local_nodes_connect(&cluster, leader, &c);
    for (unsigned i = 0; i < count; i++)
        assert_int_equal(produce(&c, topic_id, 0, "order", records, -1, NULL), 0);
    client_close(&c);
}

static int set_up(void **state)
{
    struct client c;
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, NODES, slow_catchup);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "orders", 1, NODES, topic_id);
    leader = find_leader(&c, "orders", 0, 0) - 1;
    victim = (leader + 1) % NODES;
    client_close(&c);
    run_seconds(2);
    assert_healthy();
    return 0;
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

static uint64_t used_bytes(void)
{
    struct env_disk_usage disk;
    assert_int_equal(env_disk_usage(local_nodes_env(&cluster, victim), "/", &disk), 0);
    return disk.size_bytes - disk.free_bytes;
}

TEST(test_full_disk_is_reported_with_or_without_load_until_space_is_free)
{
    sim_disk_capacity(cluster.hosts[victim], used_bytes());
    run_seconds(1);
    assert_reports(victim, "disk_full: the disk is full: only the reserve");
    sim_disk_capacity(cluster.hosts[victim], used_bytes()); /* The node has released its reserve file. */
    produce_batches(20, 1000);
    assert_reports(victim, "disk_full: the disk is full: 1 replica cannot write");
    sim_disk_capacity(cluster.hosts[victim], UINT64_C(1) << 40);
    run_seconds(30);
    assert_healthy();
}

TEST(test_nearly_full_disk_is_a_warning)
{
    struct env_file *file;
    assert_int_equal(
        env_file_open(local_nodes_env(&cluster, victim), "/filler", ENV_CREATE | ENV_WRITE, &file), 0);
    assert_int_equal(env_file_allocate(file, 0, 100 * MIB), 0);
    env_file_close(local_nodes_env(&cluster, victim), file);
    sim_disk_capacity(cluster.hosts[victim], used_bytes() + 2 * MIB);
    run_seconds(1);
    assert_reports(victim, "disk_low (warning): only 2 of");
}

static uint64_t free_inodes;

static struct env_inodes report_inodes(struct env *env, const char *path)
{
    (void)env, (void)path;
    return (struct env_inodes){free_inodes, 1000};
}

TEST(test_lack_of_inodes_is_a_warning_and_then_an_error)
{
    static struct env_ops ops;
    struct env *env = local_nodes_env(&cluster, victim);
    const struct env_ops *real = env->ops;
    ops = *real;
    ops.inodes = report_inodes;
    env->ops = &ops;

    free_inodes = 250;
    run_seconds(1);
    assert_healthy();

    free_inodes = 249;
    run_seconds(1);
    assert_reports(victim, "disk_low (warning): only 249 of 1000 inodes");

    free_inodes = 0;
    run_seconds(1);
    assert_reports(victim, "disk_full: only 0 of 1000 inodes");
    env->ops = real;
}

TEST(test_failed_sync_is_reported_with_the_partition)
{
    sim_disk_fail_syncs(cluster.hosts[victim], 1000000);
    produce_batches(1, 1);
    run_seconds(1);
    sim_disk_fail_syncs(cluster.hosts[victim], 0);
    assert_reports(victim, "disk_failed: 1 of 3 replicas failed after a disk error; orders/0: ");
}

TEST(test_hung_disk_is_reported_as_slow)
{
    sim_disk_latency(cluster.hosts[victim], 10 * NS_PER_S, 10 * NS_PER_S);
    produce_batches(1, 1);
    run_seconds(7);
    assert_reports(victim, "disk_slow: the disk is far slower than the other nodes'");
    sim_disk_latency(cluster.hosts[victim], NS_PER_MS, NS_PER_MS);
    run_seconds(60);
    assert_healthy();
}

/* Only the sync of the batch stalls, so the disk does not count as slow. */
TEST(test_stalled_append_is_reported_as_out_of_sync)
{
    run_seconds(1);
    sim_disk_latency(cluster.hosts[victim], 10 * NS_PER_S, 10 * NS_PER_S);
    produce_batches(1, 1);
    sim_disk_latency(cluster.hosts[victim], NS_PER_MS, NS_PER_MS);
    run_seconds(7);
    assert_reports(victim, "out_of_sync: 1 replica is not in sync");
    run_seconds(60);
    assert_healthy();
}

TEST(test_wrong_clock_is_reported_by_that_node_only)
{
    sim_host_step_wall_clock(cluster.hosts[victim], 3600 * 1000 + 500);
    run_seconds(10);
    assert_reports(victim, "clock_skewed: the clock is 3600 s ahead");
    assert_string_equal(problems_of(leader), "");
}

TEST(test_isolated_node_reports_no_majority)
{
    sim_host_isolate(cluster.hosts[victim]);
    run_seconds(10);
    assert_reports(victim, "no_majority: ");
    sim_heal_all(cluster.sim);
    run_seconds(10);
    assert_healthy();
}

TEST(test_relayed_link_is_reported_until_it_is_repaired)
{
    char expected[200];
    sim_link_cut(cluster.hosts[victim], cluster.hosts[leader]);
    run_seconds(2);
    produce_batches(10, 1);
    run_seconds(10);
    snprintf(expected, sizeof expected,
             "link_relayed (warning): 1 direct link has failed: traffic from node %u to node %u goes through "
             "node %u\n",
             victim + 1, leader + 1, NODES - victim - leader + 1);
    assert_string_equal(problems_of(victim), expected);
    assert_int_equal(local_nodes_metric(&cluster, victim, "flotilla_rpc_links_relayed"), 1);
    sim_heal_all(cluster.sim);
    run_seconds(10);
    assert_healthy();
}

TEST(test_catch_up_reports_growing_progress)
{
    static const char prefix[] = "replicas are catching up: ";
    local_nodes_kill_node(&cluster, victim);
    produce_batches(300, 1000);
    sim_host_restart(cluster.hosts[victim]);
    local_nodes_start_node(&cluster, victim);
    run_seconds(3);
    long before = strtol(assert_reports(victim, prefix), NULL, 10);
    run_seconds(12);
    assert_in_range(strtol(assert_reports(victim, prefix), NULL, 10), before + 1, 99);
    run_seconds(60);
    assert_healthy();
}
