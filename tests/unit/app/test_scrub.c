/* Tests that the scrubber of a complete node covers every log that the node stores. */
#include "node/app/node_internal.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum { INTERVAL_MS = 2000, FIRST_ENTRY_POSITION = 70 };

static struct local_nodes cluster;

static void scrub_often(struct node_config *config)
{
    config->scrub_interval_ms = INTERVAL_MS;
    config->wal_checkpoint_ms = 100; /* The scrubber reads the segment files. */
}

static void await_two_passes(void)
{
    sim_run_for(cluster.sim, 3 * INTERVAL_MS * NS_PER_MS);
}

static void open_cluster(unsigned nodes)
{
    struct client client;
    uint8_t id[16];
    local_nodes_open_simulated(&cluster, unit_seed(), nodes, scrub_often);
    local_nodes_connect(&cluster, 0, &client);
    create_topic(&client, "t", 2, nodes, id);
    client_close(&client);
    await_two_passes();
}

static void corrupt_first_entry(const struct raft_group *g)
{
    char path[512];
    snprintf(path, sizeof path, "%s/%020" PRIu64 ".log", g->life.directory, log_first_index(g->log));
    assert_int_equal(sim_disk_flip(cluster.hosts[0], path, FIRST_ENTRY_POSITION), 0);
}

static void test_scrub_repairs_the_log_of_every_raft_group(void **state)
{
    unsigned corrupted = 0;
    (void)state;
    open_cluster(3);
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

static void test_scrub_on_a_single_node_keeps_the_metadata_after_a_corrupt_entry(void **state)
{
    (void)state;
    open_cluster(1);
    corrupt_first_entry(consensus_group(cluster.nodes[0]->consensus, METADATA_GROUP_ID));
    await_two_passes();
    assert_non_null(metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "t"));
    assert_false(local_nodes_has_logged(&cluster, 0, "corrupt"));
    local_nodes_close(&cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_scrub_repairs_the_log_of_every_raft_group),
        cmocka_unit_test(test_scrub_on_a_single_node_keeps_the_metadata_after_a_corrupt_entry),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
