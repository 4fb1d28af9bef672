/* Tests simulated nodes with two listeners per protocol. Every response must contain the addresses of the
 * listener that the client connected to. */
#include "node/app/node_internal.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, SETTLE_S = 3 };

/* Node N advertises `host` followed by N, and the advertised ports plus N. */
struct network {
    const char *name;
    const char *host;
    uint16_t native_bind, kafka_bind;
    uint16_t native_advertised, kafka_advertised;
};

static const struct network inside = {"inside", "pod-", 9192, 9092, 9200, 9100};
static const struct network outside = {"outside", "2001:db8::", 19192, 19092, 31200, 31100};
static const struct network *const networks[] = {&inside, &outside};

static const char topic_name[] = "orders";
static struct local_nodes cluster;
static uint8_t topic_id[16];

/* ---- setup ---- */

static void add_listener(struct node_config *config, const struct network *network, const char *protocol)
{
    char text[200];
    struct error error;
    bool native = strcmp(protocol, PROTOCOL_NATIVE) == 0;
    snprintf(text, sizeof(text), "%s=%s://:%u?advertise=[%s%u]:%u", network->name, protocol,
             native ? network->native_bind : network->kafka_bind, network->host, config->node_id,
             (native ? network->native_advertised : network->kafka_advertised) + config->node_id);
    if (listener_list_parse(&config->listeners, config->protocols, text, &error) != 0)
        fail_msg("%s", error.message);
}

static void inside_only(struct node_config *config)
{
    config->listeners.count = 0;
    add_listener(config, &inside, PROTOCOL_NATIVE);
    add_listener(config, &inside, "kafka");
}

static void both_networks(struct node_config *config)
{
    inside_only(config);
    add_listener(config, &outside, "kafka");
    add_listener(config, &outside, PROTOCOL_NATIVE);
}

static void settle(void)
{
    sim_run_for(cluster.sim, SETTLE_S * NS_PER_S);
}

/* Creates a topic in which every node leads one partition. */
static void open_cluster(void (*adjust)(struct node_config *config))
{
    struct client c;
    local_nodes_open_simulated(&cluster, 1, NODES, adjust);
    settle();
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, topic_name, NODES, NODES, topic_id);
    client_close(&c);
    settle();
}

static int close_cluster(void **)
{
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(NULL, close_cluster);

static void open_kafka(struct kafka_client *c, uint32_t node, const struct network *network)
{
    kafka_client_open(c, local_nodes_env(&cluster, node - 1), network->kafka_bind);
}

static void open_native(struct client *c, uint32_t node, const struct network *network)
{
    client_start(c, local_nodes_env(&cluster, node - 1), network->native_bind);
}

/* ---- checks ---- */

static void assert_kafka_address(const struct network *network, int32_t node, struct kafka_string host,
                                 int32_t port)
{
    char expected[64];
    assert_in_range(node, 1, NODES);
    snprintf(expected, sizeof(expected), "%s%d", network->host, node);
    assert_kafka_string(host, expected);
    assert_int_equal(port, network->kafka_advertised + node);
}

static void assert_node_info(const struct network *network, const Flotilla__NodeInfo *info)
{
    char host[64];
    snprintf(host, sizeof(host), "%s%u", network->host, info->id);
    assert_string_equal(info->host, host);
    assert_int_equal(info->port, network->native_advertised + info->id);
}

/* Checks the address of every listed broker, and that the controller is one of them. */
static void kafka_metadata(struct kafka_client *c, const struct network *network,
                           struct kafka_metadata_response *response)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of(topic_name)};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    bool lists_controller = false;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_METADATA, 12, &request, response);
    for (int32_t i = 0; i < response->brokers.count; i++) {
        const struct kafka_metadata_response_broker *b = &response->brokers.items[i];
        assert_kafka_address(network, b->node_id, b->host, b->port);
        lists_controller |= b->node_id == response->controller_id;
    }
    assert_true(lists_controller);
}

static int32_t broker_count(uint32_t node, const struct network *network)
{
    struct kafka_metadata_response response;
    struct kafka_client c;
    open_kafka(&c, node, network);
    kafka_metadata(&c, network, &response);
    kafka_client_close(&c);
    return response.brokers.count;
}

static void check_describe_cluster(struct kafka_client *c, const struct network *network, int32_t brokers)
{
    struct kafka_describe_cluster_request request = kafka_describe_cluster_request_default;
    struct kafka_describe_cluster_response response;
    kafka_client_call(c, KAFKA_API_DESCRIBE_CLUSTER, 1, &request, &response);
    assert_int_equal(response.brokers.count, brokers);
    for (int32_t i = 0; i < brokers; i++) {
        const struct kafka_describe_cluster_response_broker *b = &response.brokers.items[i];
        assert_kafka_address(network, b->broker_id, b->host, b->port);
    }
}

/* Returns the group's coordinator after checking its address, or 0 if it is not available. */
static uint32_t find_coordinator(struct kafka_client *c, const struct network *network)
{
    struct kafka_find_coordinator_request request = kafka_find_coordinator_request_default;
    struct kafka_find_coordinator_response response;
    request.key = kafka_string_of("group");
    kafka_client_call(c, KAFKA_API_FIND_COORDINATOR, 3, &request, &response);
    if (response.error_code == KAFKA_ERR_COORDINATOR_NOT_AVAILABLE)
        return 0;
    assert_kafka_address(network, response.node_id, response.host, response.port);
    return (uint32_t)response.node_id;
}

/* Produces to partition 0 on a follower. Returns the number of leader hints, after checking their addresses.
 */
static int32_t produce_to_follower(struct kafka_client *c, const struct network *network)
{
    struct kafka_produce_response response;
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "r", 1, 0);
    kafka_client_wait(c, kafka_client_send_batch(c, 10, topic_name, &batch, -1), KAFKA_API_PRODUCE, 10,
                      &response);
    bytes_close(&batch);
    assert_int_equal(response.responses.items[0].partition_responses.items[0].error_code,
                     KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    for (int32_t i = 0; i < response.node_endpoints.count; i++)
        assert_kafka_address(network, response.node_endpoints.items[i].node_id,
                             response.node_endpoints.items[i].host, response.node_endpoints.items[i].port);
    return response.node_endpoints.count;
}

static uint32_t leader_of_partition_0(void)
{
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    uint32_t leader = find_leader(&c, topic_name, 0, 0);
    client_close(&c);
    return leader;
}

/* Returns the message of the node's problem with this code, or "". The next call overwrites it. */
static const char *problem_of(uint32_t node, const char *code)
{
    static struct problem_list list;
    cluster_problems(cluster.nodes[node - 1]->cluster, &list);
    for (unsigned i = 0; i < list.count; i++)
        if (strcmp(list.items[i].code, code) == 0)
            return list.items[i].message;
    return "";
}

/* ---- tests ---- */

TEST(test_kafka_responses_use_the_listener_of_the_connection)
{
    open_cluster(both_networks);
    uint32_t follower = leader_of_partition_0() % NODES + 1;
    for (unsigned i = 0; i < 2; i++) {
        struct kafka_client c;
        open_kafka(&c, follower, networks[i]);
        assert_int_equal(broker_count(follower, networks[i]), NODES);
        check_describe_cluster(&c, networks[i], NODES);
        assert_int_not_equal(find_coordinator(&c, networks[i]), 0);
        assert_int_equal(produce_to_follower(&c, networks[i]), 1);
        kafka_client_close(&c);
    }
}

TEST(test_describe_configs_reports_the_listener_of_the_connection)
{
    const char *const expected[] = {"PLAINTEXT://pod-1:9101", "PLAINTEXT://[2001:db8::1]:31101"};
    struct kafka_string key = kafka_string_of("advertised.listeners");
    struct kafka_describe_configs_request_resource broker = {.resource_type = 4,
                                                             .resource_name = kafka_string_of("1")};
    struct kafka_describe_configs_request request = kafka_describe_configs_request_default;
    SET_ITEMS(broker.configuration_keys, &key, 1);
    SET_ITEMS(request.resources, &broker, 1);
    open_cluster(both_networks);
    for (unsigned i = 0; i < 2; i++) {
        struct kafka_describe_configs_response response;
        struct kafka_client c;
        open_kafka(&c, 1, networks[i]);
        kafka_client_call(&c, KAFKA_API_DESCRIBE_CONFIGS, 4, &request, &response);
        assert_int_equal(response.results.items[0].configs.count, 1);
        assert_kafka_string(response.results.items[0].configs.items[0].value, expected[i]);
        kafka_client_close(&c);
    }
}

TEST(test_native_responses_use_the_listener_of_the_connection)
{
    open_cluster(both_networks);
    for (unsigned i = 0; i < 2; i++) {
        Flotilla__ClusterStatusRequest request = FLOTILLA__CLUSTER_STATUS_REQUEST__INIT;
        struct client c;
        open_native(&c, 2, networks[i]);
        Flotilla__MetadataResponse *metadata = client_metadata(&c, topic_name, 0);
        Flotilla__ClusterStatusResponse *status = client_call(
            &c, FRAME_CLUSTER_STATUS, &request.base, NULL, 0, &flotilla__cluster_status_response__descriptor);
        assert_int_equal(metadata->n_nodes, NODES);
        assert_int_equal(status->n_nodes, NODES);
        for (unsigned node = 0; node < NODES; node++) {
            assert_node_info(networks[i], metadata->nodes[node]);
            assert_node_info(networks[i], status->nodes[node]->node);
            assert_int_equal(status->nodes[node]->n_listeners, 4);
        }
        flotilla__metadata_response__free_unpacked(metadata, NULL);
        flotilla__cluster_status_response__free_unpacked(status, NULL);
        client_close(&c);
    }
}

static void restart_with(uint32_t node, void (*adjust)(struct node_config *config))
{
    local_nodes_stop_node(&cluster, node - 1, true);
    adjust(&cluster.configs[node - 1]);
    local_nodes_start_node(&cluster, node - 1);
    settle();
}

static uint32_t lacking_node;

static void one_node_inside_only(struct node_config *config)
{
    (config->node_id == lacking_node ? inside_only : both_networks)(config);
}

/* The test removes the listener from each node in turn, so it covers the leader, the coordinator and the
 * controller. */
TEST_WITH(test_node_is_hidden_from_clients_of_listener_that_it_lacks, NULL, NULL)
{
    unsigned hidden_leaders = 0, hidden_coordinators = 0;
    for (lacking_node = 1; lacking_node <= NODES; lacking_node++) {
        struct kafka_metadata_response response;
        struct kafka_client c;
        struct client native;
        uint32_t node = lacking_node % NODES + 1;
        open_cluster(one_node_inside_only);
        assert_int_equal(broker_count(node, &inside), NODES);
        open_kafka(&c, node, &outside);
        check_describe_cluster(&c, &outside, NODES - 1);
        hidden_coordinators += find_coordinator(&c, &outside) == 0;
        bool leader_is_hidden = leader_of_partition_0() == lacking_node;
        kafka_metadata(&c, &outside, &response);
        const struct kafka_metadata_response_partition *p = &response.topics.items[0].partitions.items[0];
        assert_int_equal(response.brokers.count, NODES - 1);
        assert_int_equal(p->error_code, leader_is_hidden ? KAFKA_ERR_LEADER_NOT_AVAILABLE : KAFKA_ERR_NONE);
        assert_int_equal(p->leader_id == -1, leader_is_hidden);
        if (leader_is_hidden)
            assert_int_equal(produce_to_follower(&c, &outside), 0);
        hidden_leaders += leader_is_hidden;
        kafka_client_close(&c);

        open_native(&native, node, &outside);
        Flotilla__MetadataResponse *metadata = client_metadata(&native, topic_name, 0);
        assert_string_equal(metadata->nodes[lacking_node - 1]->host, "");
        assert_int_equal(metadata->nodes[lacking_node - 1]->port, 0);
        flotilla__metadata_response__free_unpacked(metadata, NULL);
        client_close(&native);
        local_nodes_close(&cluster);
    }
    assert_true(hidden_leaders > 0 && hidden_coordinators > 0);
}

TEST(test_listener_changes_are_published_after_restart)
{
    open_cluster(inside_only);
    for (uint32_t node = 1; node <= NODES; node++) {
        restart_with(node, both_networks);
        assert_int_equal(broker_count(1, &outside), node);
        assert_int_equal(broker_count(1, &inside), NODES);
    }
    restart_with(2, inside_only);
    assert_int_equal(broker_count(1, &outside), NODES - 1);
}

/* Node 3 advertises the Kafka address of node 1 on the inside network. */
static void same_address(struct node_config *config)
{
    uint32_t id = config->node_id;
    config->node_id = id == 3 ? 1 : id;
    inside_only(config);
    config->node_id = id;
    config->listeners.items[0].advertised.address.port = (uint16_t)(inside.native_advertised + id);
}

TEST_WITH(test_nodes_that_advertise_the_same_address_report_each_other, NULL, NULL)
{
    open_cluster(same_address);
    assert_non_null(strstr(problem_of(1, "address_conflict"), "pod-1:9101, and so does node 3"));
    assert_non_null(strstr(problem_of(3, "address_conflict"), "pod-1:9101, and so does node 1"));
    assert_string_equal(problem_of(2, "address_conflict"), "");
    restart_with(3, inside_only);
    assert_string_equal(problem_of(1, "address_conflict"), "");
    local_nodes_close(&cluster);
}

static void two_connections(struct node_config *config)
{
    both_networks(config);
    config->max_connections = 2;
}

TEST(test_max_connections_applies_to_all_listeners_together)
{
    struct client first, second;
    struct kafka_client rejected, accepted;
    local_nodes_open_simulated(&cluster, 1, 1, two_connections);
    settle();
    open_native(&first, 1, &inside);
    open_native(&second, 1, &outside);
    open_kafka(&rejected, 1, &outside);
    kafka_client_wait_end(&rejected);
    assert_true(local_nodes_has_logged(&cluster, 0, "raise max-connections"));
    kafka_client_close(&rejected);
    client_close(&first);
    settle();
    open_kafka(&accepted, 1, &outside);
    check_describe_cluster(&accepted, &outside, 1);
    kafka_client_close(&accepted);
    client_close(&second);
}

static void native_only(struct node_config *config)
{
    add_listener(config, &inside, PROTOCOL_NATIVE);
}

TEST(test_protocol_without_a_listener_is_not_started)
{
    open_cluster(native_only);
    assert_int_equal(node_kafka_port(cluster.nodes[0]), 0);
    assert_null(server_slot(&cluster.nodes[0]->server, "kafka")->connection_state);
}
