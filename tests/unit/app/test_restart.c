/* One node's start: what is in its way, and what it finds again. */
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static void a_node_says_which_directory_or_port_is_taken(void **state)
{
    struct fleet *f = *state;
    struct node *second;
    char message[1024];
    struct node_config config = f->configs[0];
    assert_int_equal(node_start(f->env, &config, &second, message, sizeof(message)), ERR_LOCKED);
    snprintf(config.data_dir, sizeof(config.data_dir), "%s/second", f->directory);
    config.client_port = node_client_port(f->nodes[0]);
    assert_int_equal(node_start(f->env, &config, &second, message, sizeof(message)), ERR_ADDRESS_IN_USE);
    assert_non_null(strstr(message, "client-port"));
    config.client_port = 0;
    config.http_port = node_http_port(f->nodes[0]);
    assert_int_equal(node_start(f->env, &config, &second, message, sizeof(message)), ERR_ADDRESS_IN_USE);
    assert_non_null(strstr(message, "http-port"));
    config.http_port = 0;
    config.peer_port = node_peer_port(f->nodes[0]);
    assert_int_equal(node_start(f->env, &config, &second, message, sizeof(message)), ERR_ADDRESS_IN_USE);
    assert_non_null(strstr(message, "peer-port"));
}

static void records_outlive_a_restart(void **state)
{
    struct fleet *f = *state;
    struct client c;
    uint8_t id[16];
    fleet_connect(f, 0, &c);
    create_topic(&c, "kept", 2, 1, id);
    assert_int_equal(produce(&c, id, 1, "k", 500, -1, NULL), 0);
    client_close(&c);
    for (int planned = 0; planned <= 1; planned++) {
        fleet_stop_node(f, 0, planned);
        fleet_start_node(f, 0);
        fleet_connect(f, 0, &c);
        assert_int_equal(find_leader(&c, "kept", 1, 0), 1);
        assert_int_equal(read_back(&c, id, 1, 0, "k"), 500);
        client_close(&c);
    }
}

static void note_reason(void *data, const char *message)
{
    snprintf(data, 1024, "%s", message);
}

static bool is_text(void *data)
{
    return *(const char *)data != '\0';
}

/* The other two would found a cluster without this one's topics: whoever reads what is wrong must not be led
 * to that, and with the same cluster id the node still refuses. */
static void a_cluster_of_one_does_not_become_one_of_three(void **state)
{
    struct fleet *f = *state;
    struct client c;
    uint8_t id[16];
    char reason[1024] = "";
    const struct node_config alone = f->configs[0];
    struct node_config own = alone;
    assert_int_equal(config_complete(&own, reason, sizeof(reason)), 0); /* its cluster id */
    fleet_connect(f, 0, &c);
    create_topic(&c, "alone", 1, 1, id);
    client_close(&c);
    fleet_stop_node(f, 0, true);
    for (unsigned i = 0; i < 3; i++)
        f->configs[0].peers[i] = (struct config_peer){.id = i + 1, .host = "127.0.0.1", .port = 1};
    f->configs[0].peer_count = 3;
    assert_int_equal(node_start(f->env, &f->configs[0], &f->nodes[0], reason, sizeof(reason)),
                     ERR_CLUSTER_MISMATCH);
    assert_non_null(strstr(reason, "has run without peers"));
    assert_null(strstr(reason, "cluster-id"));
    reason[0] = '\0';
    memcpy(f->configs[0].cluster_id, own.cluster_id, sizeof(own.cluster_id));
    fleet_start_node(f, 0);
    node_on_fatal(f->nodes[0], note_reason, reason);
    run_until(f->env, is_text, reason, 5000);
    assert_non_null(strstr(reason, "metadata/0 belongs to node 1, "));
    assert_non_null(strstr(reason, "(known: 1)"));
    fleet_stop_node(f, 0, false);
    f->configs[0] = alone;
    fleet_start_node(f, 0);
    fleet_connect(f, 0, &c);
    assert_int_equal(find_leader(&c, "alone", 0, 0), 1);
    client_close(&c);
}

/* Each has a node of its own. */
#define TEST(name) cmocka_unit_test_setup_teardown(name, fleet_set_up_one, fleet_tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_node_says_which_directory_or_port_is_taken),
        TEST(records_outlive_a_restart),
        TEST(a_cluster_of_one_does_not_become_one_of_three),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
