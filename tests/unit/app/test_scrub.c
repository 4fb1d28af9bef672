/* Tests that the scrubber of a complete node covers every log that the node stores, and what a single node
 * does about corruption in its metadata log. */
#include "node/app/node_internal.h"
#include "node/app/repair_command.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { INTERVAL_MS = 2000, FIRST_ENTRY_POSITION = 70 };

static struct local_nodes cluster;
static unsigned cores;

static void scrub_often(struct node_config *config)
{
    config->cores = cores;
    config->scrub_interval_ms = INTERVAL_MS;
    config->wal_checkpoint_ms = 100; /* The scrubber reads the segment files. */
}

static void await_two_passes(void)
{
    sim_run_for(cluster.sim, 3 * INTERVAL_MS * NS_PER_MS);
}

static void open_cluster(unsigned nodes, unsigned cores_of_node)
{
    struct client client;
    uint8_t id[16];
    cores = cores_of_node;
    local_nodes_open_simulated(&cluster, unit_seed(), nodes, scrub_often);
    local_nodes_connect(&cluster, 0, &client);
    create_topic(&client, "t", 2, nodes, id);
    client_close(&client);
    await_two_passes();
}

static void first_segment_path(const struct raft_group *g, char *path, size_t size)
{
    snprintf(path, size, "%s/%020" PRIu64 ".log", g->life.directory, log_first_index(g->log));
}

static void corrupt_first_entry(const struct raft_group *g)
{
    char path[512];
    first_segment_path(g, path, sizeof path);
    assert_int_equal(sim_disk_flip(cluster.hosts[0], path, FIRST_ENTRY_POSITION), 0);
}

TEST(test_scrub_repairs_the_log_of_every_raft_group)
{
    unsigned corrupted = 0;
    open_cluster(3, 1);
    struct consensus *c = cluster.nodes[0]->consensus;
    LIST_FOR_EACH (node, &c->groups) {
        corrupt_first_entry(LIST_ITEM(node, struct raft_group, node));
        corrupted++;
    }
    await_two_passes();
    assert_true(corrupted >= 3);
    assert_int_equal(c->counts.patches, corrupted);
    local_nodes_close(&cluster);
}

/* ---- the only voter of the metadata log ---- */

static const struct raft_group *metadata_group(void)
{
    return consensus_group(cluster.nodes[0]->consensus, METADATA_GROUP_ID);
}

static const struct topic_meta *topic(const char *name)
{
    return metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), name);
}

static void create_another_topic(void)
{
    struct client client;
    uint8_t id[16];
    local_nodes_connect(&cluster, 0, &client);
    create_topic(&client, "u", 1, 1, id);
    client_close(&client);
}

static void restart(void)
{
    local_nodes_stop_node(&cluster, 0, true);
    local_nodes_start_node(&cluster, 0);
    await_two_passes();
}

static void check_repair(void)
{
    corrupt_first_entry(metadata_group());
    await_two_passes();
    assert_int_equal(cluster.nodes[0]->consensus->counts.patches, 1);
    create_another_topic();
    restart();
    assert_true(topic("t") != NULL && topic("u") != NULL);
}

TEST(test_single_node_repairs_its_corrupt_metadata_log_from_memory)
{
    for (unsigned restarts = 0; restarts < 2; restarts++) {
        open_cluster(1, 1);
        if (restarts > 0)
            restart();
        check_repair();
        local_nodes_close(&cluster);
    }
}

static void on_fatal(void *names_remedy, int status, const char *message)
{
    *(bool *)names_remedy = status == ERR_CORRUPT && strstr(message, "--force-recover") != NULL;
}

static void stop_and_corrupt_metadata(void)
{
    char path[512];
    first_segment_path(metadata_group(), path, sizeof path);
    local_nodes_stop_node(&cluster, 0, true);
    assert_int_equal(sim_disk_flip(cluster.hosts[0], path, FIRST_ENTRY_POSITION), 0);
}

static void force_recovery(void)
{
    struct error error;
    assert_int_equal(repair_command_run(cluster.env, &cluster.configs[0], REPAIR_FORCE_RECOVER, NULL, &error),
                     0);
    local_nodes_start_node(&cluster, 0);
    await_two_passes();
    create_another_topic();
}

TEST(test_single_node_that_has_lost_metadata_waits_for_forced_recovery)
{
    open_cluster(1, 1);
    uint64_t lost_group_id = topic("t")->partitions[1].raft_group_id;
    stop_and_corrupt_metadata();
    /* The second start finds a log that is already truncated. */
    for (unsigned i = 0; i < 2; i++) {
        bool names_remedy = false;
        local_nodes_start_node(&cluster, 0);
        node_on_fatal(cluster.nodes[0], on_fatal, &names_remedy);
        await_two_passes();
        assert_true(names_remedy);
        local_nodes_stop_node(&cluster, 0, false);
    }
    force_recovery();
    /* A new topic must not inherit the files of a lost one. */
    assert_true(topic("u")->partitions[0].raft_group_id > lost_group_id);
    local_nodes_close(&cluster);
}

TEST(test_forced_recovery_takes_the_lost_metadata_from_another_core)
{
    open_cluster(1, 2);
    stop_and_corrupt_metadata();
    force_recovery();
    assert_non_null(topic("t"));
    local_nodes_close(&cluster);
}
