/* Tests the startup of a single node: conflicts that prevent it, and data that survives a restart. */
#include "node/app/node_internal.h"
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* Each test gets a new node. */
TEST_FIXTURE(local_nodes_set_up_one, local_nodes_tear_down);

TEST(test_start_reports_conflict_when_directory_or_port_is_in_use)
{
    struct local_nodes *cluster = *state;
    struct node *second;
    struct error error;
    struct node_config config = cluster->configs[0];
    assert_int_equal(node_start(cluster->env, &config, &second, &error), ERR_LOCKED);
    snprintf(config.data_dir, sizeof(config.data_dir), "%s/second", cluster->directory);
    *config_port(&config, "native") = node_client_port(cluster->nodes[0]);
    assert_int_equal(node_start(cluster->env, &config, &second, &error), ERR_ADDRESS_IN_USE);
    assert_non_null(strstr(error.message, "client-port"));
    *config_port(&config, "native") = 0;
    *config_port(&config, "http") = node_http_port(cluster->nodes[0]);
    assert_int_equal(node_start(cluster->env, &config, &second, &error), ERR_ADDRESS_IN_USE);
    assert_non_null(strstr(error.message, "http-port"));
    *config_port(&config, "http") = 0;
    config.peer_port = node_peer_port(cluster->nodes[0]);
    assert_int_equal(node_start(cluster->env, &config, &second, &error), ERR_ADDRESS_IN_USE);
    assert_non_null(strstr(error.message, "peer-port"));
}

TEST(test_records_survive_a_restart)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "kept", 2, 1, id);
    assert_int_equal(produce(&c, id, 1, "k", 500, -1, NULL), 0);
    client_close(&c);
    for (int planned = 0; planned <= 1; planned++) {
        local_nodes_stop_node(cluster, 0, planned);
        local_nodes_start_node(cluster, 0);
        local_nodes_connect(cluster, 0, &c);
        assert_int_equal(find_leader(&c, "kept", 1, 0), 1);
        assert_int_equal(read_back(&c, id, 1, 0, "k"), 500);
        client_close(&c);
    }
}

static void note_reason(void *data, int status, const char *message)
{
    (void)status;
    snprintf(data, 1024, "%s", message);
}

static bool has_reason(void *data)
{
    return *(const char *)data != '\0';
}

/* The node must refuse to start, even if the cluster id matches, because the two new peers would bootstrap a
 * cluster without its topics. The error message must not suggest setting cluster-id. */
TEST(test_single_node_fails_but_keeps_its_data_when_restarted_with_peers)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    struct error error = {0};
    const struct node_config alone = cluster->configs[0];
    const struct node_config completed = cluster->nodes[0]->config;
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "alone", 1, 1, id);
    client_close(&c);
    local_nodes_stop_node(cluster, 0, true);
    for (unsigned i = 0; i < 3; i++)
        cluster->configs[0].peers[i] = (struct config_peer){.id = i + 1, .host = "127.0.0.1", .port = 1};
    cluster->configs[0].peer_count = 3;
    assert_int_equal(node_start(cluster->env, &cluster->configs[0], &cluster->nodes[0], &error),
                     ERR_CLUSTER_MISMATCH);
    assert_non_null(strstr(error.message, "has run without peers"));
    assert_null(strstr(error.message, "cluster-id"));
    error.message[0] = '\0';
    memcpy(cluster->configs[0].cluster_id, completed.cluster_id, sizeof(completed.cluster_id));
    local_nodes_start_node(cluster, 0);
    node_on_fatal(cluster->nodes[0], note_reason, error.message);
    run_until(cluster->env, has_reason, error.message, 5000);
    assert_non_null(strstr(error.message, "metadata/0 belongs to node 1, "));
    assert_non_null(strstr(error.message, "(known: 1)"));
    local_nodes_stop_node(cluster, 0, false);
    cluster->configs[0] = alone;
    local_nodes_start_node(cluster, 0);
    local_nodes_connect(cluster, 0, &c);
    assert_int_equal(find_leader(&c, "alone", 0, 0), 1);
    client_close(&c);
}

